package main

import (
	"fmt"
	"strings"
	"testing"

	"github.com/nats-io/nats.go"

	"github.com/holdfast-mq/holdfast/cmd/holdfast/shell"
	"github.com/holdfast-mq/holdfast/ingress/jsapi"
)

func TestJobListUsesTheIndexes(t *testing.T) {
	t.Parallel()
	j := newJobTest(startQueueTest(t, ""), "--retry-base 1h")
	j.add("q.a", "Holdfast-Batch:b")
	j.reply(j.take(), "-NAK smtp timeout")
	j.add("q.a", "Holdfast-Delay:1h", "Holdfast-Batch:b")
	j.add("q.a")
	j.add("q.a", "Holdfast-Tenant:acme")
	j.add("q.a", "Holdfast-Priority:9")
	j.job(shell.ExitOK, "ls Q --state retrying", "1 delayed", "due in", "nak: smtp timeout")
	j.wantSeqs("--state retrying", 1)
	j.wantSeqs("--state retrying --batch b", 1)
	j.wantSeqs("--state retrying,ready", 1, 3, 4, 5)
	j.wantSeqs("--state delayed", 1, 2)
	j.wantSeqs("--next --scan 1", 5, 3, 4) // a scan would be cut
	j.wantSeqs("--next --scan 1 --tenant acme", 4)
	j.job(shell.ExitOK, "ls Q --next --limit 2", "There are more")
	j.job(shell.ExitOK, "ls Q --count-by state --scan 1", "ready 3", "delayed 2", "5 jobs in all")
}

func TestJobInfoScansForAnOldMessageIDOnlyOnRequest(t *testing.T) {
	t.Parallel()
	j := newJobTest(startQueueTest(t, ""), "")
	for i := range 1100 {
		j.must(j.js.Conn().PublishMsg(&nats.Msg{Subject: "q.a", Header: headersOf([]string{
			fmt.Sprint("Holdfast-Tenant:t", i), fmt.Sprint("Holdfast-Id:id", i),
		})}))
	}
	j.add("q.a", "Nats-Msg-Id:recent")
	j.job(shell.ExitOK, "info Q id1099", "Job 1100 in Q", "Tenant t1099")
	j.job(shell.ExitOK, "info Q recent", "Job 1101 in Q")
	j.job(shell.ExitFailed, "info Q typo", "duplicate window", "the first 1024 stored jobs", "--scan unlimited")
	j.job(shell.ExitFailed, "info Q typo --scan unlimited", `no stored job of Q has the ID "typo"`)
}

func TestRerunRejectsAJobWithCustomHeaders(t *testing.T) {
	t.Parallel()
	j := newJobTest(startQueueTest(t, ""), "")
	j.add("q.a", "X-Hub-Signature-256:abc")
	j.reply(j.take(), "+ACK")
	j.job(shell.ExitFailed, "rerun Q 1", "had custom headers", "job add --header")
	j.wantSeqs("")
	j.add("q.a", "traceparent:00", "Nats-Msg-Id:m", "Holdfast-Timeout:3M", "X-Holdfast-Keep-Meaning:true")
	j.reply(j.take(), "+ACK")
	j.job(shell.ExitOK, "rerun Q 2", "runs again as job 3")
	j.job(shell.ExitOK, "info Q 3", "Timeout 3m")
}

func TestJobRerun(t *testing.T) {
	t.Parallel()
	j := newJobTest(startQueueTest(t, ""), "")
	j.add("q.a", "Holdfast-Id:first", "Holdfast-Tenant:acme", "Holdfast-Key:k", "Holdfast-Priority:7", "Holdfast-Batch:b",
		"Holdfast-Max-Attempts:3", "Holdfast-Timeout:90s", "Holdfast-Backoff:5s,1m")
	j.job(shell.ExitFailed, "rerun Q first", "is still in the queue, as ready")
	j.reply(j.take(), "+ACK")
	j.job(shell.ExitFailed, "retry Q first", "holdfast job rerun Q 1")
	j.job(shell.ExitOK, "rerun Q first", "Job 1 runs again as job 2")
	got := j.job(shell.ExitOK, "info Q 2", "State ready", "Subject q.a", "Tenant acme", "Key k", "Priority 7", "Attempts 0/3",
		"Timeout 90s", "Backoff 5s,1m", "Payload payload")
	if strings.Contains(got, "first") || strings.Contains(got, "Batches") {
		t.Errorf("the copy has the ID or the batch of the original:\n%s", got)
	}
	j.reply(j.take(), "+ACK")

	large := &nats.Msg{Subject: "q.a", Data: make([]byte, jsapi.MaxJobData+1), Header: nats.Header{}}
	large.Header.Set(jsapi.HdrJobID, "first")
	large.Header.Set(jsapi.HdrJobTenant, "other")
	_, err := j.js.PublishMsg(j.ctx, large)
	j.must(err)
	j.reply(j.take(), "+TERM")
	j.await("Q", "1 in Q_DEAD")
	j.job(shell.ExitFailed, "rerun Q first", "several jobs have the ID")
	j.job(shell.ExitOK, "rerun Q first --tenant other", "Job 3 runs again as job 4")
	j.job(shell.ExitOK, "info Q 4", "Redriven from", "ID first")
	j.reply(j.take(), "+ACK")
	j.job(shell.ExitOK, "info Q 3", "Redriven as job 4, which is done")
	j.job(shell.ExitFailed, "rerun Q 4", "only the first 4096 of its payload's 4097 bytes")
}
