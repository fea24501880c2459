package main

import (
	"encoding/json"
	"fmt"
	"strings"
	"testing"

	"github.com/holdfast-mq/holdfast/cmd/holdfast/shell"
	"github.com/holdfast-mq/holdfast/ingress/jobclient"
)

const (
	chargeDone = `{"kind":"step","name":"charge","state":"done","tries":2,"took":1500}` + "\t9007199254740993"
	shipFailed = `{"kind":"step","name":"ship","state":"failed","tries":3}` + "\t" + `{"type":"Error","message":"no\u001b van"}`
)

// runWorkflow takes the next job as a library would, and appends entries at an index together with a reply.
func (j jobTest) runWorkflow(at int, reply string, entries ...string) {
	j.t.Helper()
	pull := []byte(`{"batch":1,"holdfast_workflows":true}`)
	m, err := j.js.Conn().RequestWithContext(j.ctx, "$JS.API.CONSUMER.MSG.NEXT.Q.workers", pull)
	j.must(err)
	j.reply(m.Reply, fmt.Sprintf("+JOURNAL {\"at\":%d,\"count\":%d}\n%s\n%s", at, len(entries), strings.Join(entries, "\n"), reply))
}

func TestJobInfoPagesATimelineAndListsAllWaits(t *testing.T) {
	t.Parallel()
	j := newJobTest(startQueueTest(t, ""), "")
	j.add("q.order")
	j.job(shell.ExitOK, "info Q 1 --from 2", "Job 1 has no timeline")
	entries := []string{chargeDone}
	for i := range 57 {
		entries = append(entries, fmt.Sprintf(`{"kind":"step","name":"item-%d","state":"done"}`, i))
	}
	j.runWorkflow(0, `+AWAIT {"suspend":true,"waits":[{"name":"next","signals":["stop"],"topics":["chat"]},`+
		`{"name":"mail","timeout":7200000,"retry":true}]}`,
		append(entries, shipFailed, `{"kind":"quarantined","name":"next","topic":"chat","error":"no text"}`+"\t\"NDI=\"")...)

	j.job(shell.ExitOK, "info Q 1", "It waits for the signal stop or a message on chat or the next try of mail",
		"Wait mail: for the next try of mail, until", "entries 11 to 60 of 60", `ship - failed for good at try 3: Error: no\x1b van`,
		"could not be decoded: no text (42)", "holdfast job send Q 1 chat 42 --by-seq",
		"The timeline has the tries of each step",
		"Earlier entries: holdfast job info Q 1 --from 1 --limit 10")
	j.job(shell.ExitOK, "info Q 1 --from 1 --limit 10", "step charge 1.5s done at try 2: 9007199254740993",
		"Later entries: holdfast job info Q 1 --from 11")
	j.job(shell.ExitOK, "ls Q", "waits for the signal stop or a message on chat")
	j.job(shell.ExitFailed, "info Q 1 --from 61", "ends at entry 60")
	j.job(shell.ExitUsage, "info Q 1 --from 0", "at least 1")
	j.job(shell.ExitUsage, "info Q --batch b --limit 5", "cannot be combined")

	var info struct{ Timeline jobclient.Timeline }
	j.must(json.Unmarshal([]byte(j.job(shell.ExitOK, "info Q 1 --json --limit unlimited", `"waits"`)), &info))
	if all := info.Timeline.Events; len(all) != 60 || all[0].Tries != 2 || string(all[0].Value) != "9007199254740993" {
		t.Errorf("got %+v", info)
	}
}

func TestJobSendSignalAndForgetReportTheirEffect(t *testing.T) {
	t.Parallel()
	j := newJobTest(startQueueTest(t, ""), "")
	const await = `+AWAIT {"suspend":true,"waits":[{"name":"next","topics":["chat"]}]}`
	j.add("q.order")
	j.job(shell.ExitFailed, "forget Q 1 charge", "it is not a workflow")
	j.runWorkflow(0, await, chargeDone)
	j.job(shell.ExitFailed, "forget Q 1 Charge", `job 1 has no step "Charge"; its newest steps are ["charge"]`)
	j.job(shell.ExitOK, "forget Q 1 charge", "has forgotten charge", "It is ready")
	j.runWorkflow(2, await, chargeDone)

	j.job(shell.ExitOK, "signal Q 1 ok yes", "Warning: the value is not JSON", "has the signal ok. It is delayed")
	j.job(shell.ExitOK, "signal Q 1 ok yes", "this repeat was ignored")
	j.job(shell.ExitOK, "send Q 1 chat 1 --message-id m1", "has the message m1. It is ready")
	j.job(shell.ExitOK, "send Q 1 chat 1 --message-id m1 --json", `"duplicate": true`)
	j.job(shell.ExitOK, "send Q 1 chat 1")
	j.job(shell.ExitOK, "cancel Q 1")
	j.job(shell.ExitOK, "info Q 1", "Unread 2 messages on chat", "forget charge - forgotten")
	j.job(shell.ExitFailed, "send Q 1 chat 1", "has ended as cancelled")
	j.job(shell.ExitFailed, "forget Q 1 charge", "holdfast job rerun Q 1")
}

func TestRedriveForgetsAStepOfTheJobsThatHaveIt(t *testing.T) {
	t.Parallel()
	j := newJobTest(startQueueTest(t, ""), "")
	for i, entry := range []string{shipFailed, chargeDone} {
		j.add("q.order")
		j.runWorkflow(0, "+TERM", entry)
		j.await("Q", fmt.Sprint(i+1, " in Q_DEAD"))
	}
	j.job(shell.ExitFailed, "forget Q 1 ship", "holdfast queue redrive Q --seq 1 --forget ship")
	j.want(shell.ExitUsage, "redrive Q --forget ship --restart")
	j.want(shell.ExitOK, "purge Q --history --force") // dead letters outlive records
	j.job(shell.ExitOK, "info Q 1", "ship - failed for good")
	j.want(shell.ExitFailed, "redrive Q --forget ship", "Dead letter 1 is now job 3", "Dead letter 2 was skipped",
		"Skipped and kept 1: the job lacks a step", `job 2 has no step "ship"`)
	j.job(shell.ExitOK, "info Q 3", "the job was redriven", "forget ship - forgotten")
}

func TestRedriveNeedsForceAfterAFailureTask(t *testing.T) {
	t.Parallel()
	j := newJobTest(startQueueTest(t, ""), "")
	j.add("q.order", "X-Holdfast-Failure-Task:true")
	j.runWorkflow(0, "+TERM", chargeDone)
	j.await("Q", "1 in Q_DEAD")
	j.job(shell.ExitOK, "info Q 1", "Failure task job 2. See: holdfast job info Q 2", "--restart")
	j.job(shell.ExitOK, "info Q 2", "Failure of job 1")
	j.want(shell.ExitOK, "redrive Q --seq 1", "Skipped and kept 1: a failure task has not ended yet", "--force to continue")
	j.want(shell.ExitOK, "redrive Q --force", "It is now job 3")
	j.job(shell.ExitOK, "info Q 3", "step charge")
}

func TestAJobWithoutStepsNeedsNoForceAfterItsFailureJob(t *testing.T) {
	t.Parallel()
	j := newJobTest(startQueueTest(t, ""), "")
	j.add("q.order", "X-Holdfast-Failure-Task:true")
	j.reply(j.take(), "+TERM")
	j.await("Q", "1 in Q_DEAD")
	j.job(shell.ExitOK, "info Q 1", "To retry the job once its failure job has ended")
	j.want(shell.ExitOK, "redrive Q --seq 1", "Skipped and kept 1")
	j.job(shell.ExitOK, "cancel Q 2")
	j.want(shell.ExitOK, "redrive Q --seq 1", "Dead letter 1 is now job 3")
}
