package main

import (
	"encoding/base64"
	"strings"
	"testing"

	"github.com/nats-io/nats.go"

	"github.com/holdfast-mq/holdfast/cmd/holdfast/shell"
)

// replyAsVersion2 takes the next job as a worker with version 2 of the workflow order, and sends one reply.
func (j jobTest) replyAsVersion2(body string, header nats.Header) {
	j.t.Helper()
	pull := []byte(`{"batch":1,"holdfast_workflows":true,"holdfast_versions":{"order":2}}`)
	job, err := j.js.Conn().RequestWithContext(j.ctx, "$JS.API.CONSUMER.MSG.NEXT.Q.workers", pull)
	j.must(err)
	answer, err := j.js.Conn().RequestMsgWithContext(j.ctx, &nats.Msg{Subject: job.Reply, Header: header, Data: []byte(body)})
	j.must(err)
	if strings.HasPrefix(string(answer.Data), "-ERR") {
		j.t.Fatalf("%q got %s", body, answer.Data)
	}
}

func TestJobCommandsShowVersionsAndWhyAJobIsPutOff(t *testing.T) {
	t.Parallel()
	j := newJobTest(startQueueTest(t, ""), "")
	const await = `+AWAIT {"suspend":true,"waits":[{"name":"next","signals":["go"]}]}`
	j.add("q.order")
	j.runWorkflow(0, await, chargeDone, `{"kind":"results","name":"parcels","batch":"b"}`+"\t[]")
	j.add("q.order")
	j.replyAsVersion2(`+JOURNAL {"at":0,"count":1,"version":2}`+"\n"+chargeDone+"\n"+await, nil)
	j.job(shell.ExitOK, "ls Q --count-by version", "0 1 1 delayed", "2 1 1 delayed")
	if out := j.job(shell.ExitOK, "info Q 1", "step charge"); strings.Contains(out, "parcels") {
		t.Errorf("the timeline lists the results of a map:\n%s", out)
	}

	j.job(shell.ExitOK, "send Q 2 chat 42")
	j.job(shell.ExitOK, "run Q 2")
	j.replyAsVersion2("+SNOOZE 15s", nats.Header{"X-Holdfast-Unreadable": {`step "charge": no amount`}})
	j.job(shell.ExitOK, "info Q 2", `Put off step "charge": no amount`, "Version 2")
	j.job(shell.ExitOK, "ls Q", `put off: step "charge": no amount`)

	fields := base64.StdEncoding.EncodeToString([]byte(`{"code":7}`))
	j.replyAsVersion2("+TERM no van", nats.Header{"X-Holdfast-Error-Fields": {fields}})
	j.job(5, "wait Q 2", "job 2 is dead")
	j.job(shell.ExitOK, "info Q 2", `Error fields {"code":7}`, "on chat: 42")
	j.job(shell.ExitOK, "run Q 1")
	j.replyAsVersion2("+TERM", nil)
	j.job(5, "wait Q 1", "job 1 is dead")
	j.job(shell.ExitOK, "ls Q --state dead --count-by version", "0 1 1 dead", "2 1 1 dead")
}
