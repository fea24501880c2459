package main

import (
	"encoding/json"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/nats-io/nats.go"

	"github.com/holdfast-mq/holdfast/cmd/holdfast/shell"
	"github.com/holdfast-mq/holdfast/ingress/jsapi"
)

func TestJobCommandsOnBatches(t *testing.T) {
	t.Parallel()
	j := newJobTest(startQueueTest(t, ""), "")
	j.add("q.encode", "Holdfast-Batch:v17")
	j.add("q.approve", "Holdfast-Batch:v17", "Holdfast-Delay:forever", "Holdfast-Id:approval")
	j.add("q.notify", "Holdfast-After:v17", "Holdfast-Batch:last", "Holdfast-Delay:1h")
	j.add("q.encode", "Holdfast-Batch:v17", "Holdfast-Tenant:acme", "Holdfast-Delay:1h")
	j.add("q.notify", "Holdfast-After:v17", "Holdfast-Batch:last", "Holdfast-Tenant:acme")

	j.job(shell.ExitOK, "info Q --batch v17", "State closed", "2 pending, 0 done, 0 failed", "Waiting 1 job")
	j.job(shell.ExitOK, "info Q 5", "State waiting", "waits for the members of v17", "job ls Q --batch v17 --tenant acme",
		"Batches last", "After v17")
	j.job(shell.ExitOK, "info Q approval", "holdfast job finish Q 2")
	j.job(shell.ExitOK, "ls Q --state waiting", "waits for v17, batch last")
	j.want(shell.ExitOK, "info Q", "Waiting 2 jobs for batches")
	j.want(shell.ExitOK, "ls --json", `"waiting": 2`)
	j.job(7, "wait Q --batch v17 --timeout 50ms", "did not end within --timeout")

	running := j.take()
	j.job(shell.ExitFailed, "finish Q 1", "Job 1 was not finished", "running")
	j.reply(running, "+ACK")
	j.wantSeqs("--batch v17", 1, 2)
	j.wantSeqs("--batch v17 --state done", 1)
	j.wantSeqs("--batch v17 --state done,delayed", 1, 2)
	j.wantSeqs("--batch v17 --tenant acme", 4)
	j.wantSeqs("--after v17", 3)
	j.job(shell.ExitOK, "ls Q --batch v17 --limit 1", "--from 2")

	waited := make(chan int, 1)
	go func() {
		code, _, _ := try(t, "job", "wait", "Q", "--batch", "v17", "--server", j.url)
		waited <- code
	}()
	for range 2 {
		j.job(shell.ExitOK, "finish Q approval --result yes", "Job 2 is done.")
	}
	j.job(shell.ExitFailed, "finish Q approval --result no", `already done, with the result "yes"`)
	if code, result := <-waited, j.job(shell.ExitOK, "wait Q approval --result"); code != shell.ExitOK || result != "yes" {
		t.Errorf("the batch's wait exited with %d, and the result is %q", code, result)
	}

	var batch jsapi.BatchInfo
	j.must(json.Unmarshal([]byte(j.job(shell.ExitOK, "cancel Q --batch v17 --tenant acme --json")), &batch))
	if !batch.Cancelled || batch.Tenant != "acme" {
		t.Errorf("the cancelled batch is %+v", batch)
	}
	j.job(6, "wait Q --batch v17 --tenant acme", "was cancelled")
	j.job(5, "wait Q --batch last --tenant acme", "1 job of batch last failed")
	j.job(5, "wait Q 5", "A job that it waited for was not done")

	for _, verb := range []string{"info", "wait", "cancel", "ls"} {
		j.job(shell.ExitFailed, verb+" Q --batch typo", `Q has no batch "typo"`)
	}
	for _, verb := range []string{"info", "wait", "cancel"} {
		j.job(shell.ExitUsage, verb+" Q", "or --batch NAME")
		j.job(shell.ExitUsage, verb+" Q 1 --batch v17", "not both")
	}
}

func TestCommandsExplainAnIncompleteWorkflow(t *testing.T) {
	t.Parallel()
	j := newJobTest(startQueueTest(t, ""), "")
	j.add("q.a", "Holdfast-Batch:a")
	j.reply(j.take(), "+ACK")
	bad := &nats.Msg{Subject: "q.b", Header: nats.Header{"Holdfast-Batch": {"a"}, "Holdfast-Priority": {"high"}}}
	_, err := j.js.Conn().RequestMsg(bad, time.Minute)
	j.must(err)
	j.job(shell.ExitOK, "info Q --batch a", "Rejected 1 job")
	j.job(5, "wait Q --batch a", "rejected 1 job of batch a")

	j.add("q.a", "Holdfast-Batch:b")
	j.reply(j.take(), "+TERM")
	j.job(5, "wait Q --batch b")
	j.want(shell.ExitOK, "purge Q --force --everything --permanent")
	for _, flags := range []string{"", " --seq 1"} {
		j.want(shell.ExitOK, "redrive Q"+flags, "Skipped and kept 1: their batch was forgotten", "publish them again")
	}
}

func TestJobSkipAndCancelWithChildren(t *testing.T) {
	t.Parallel()
	j := newJobTest(startQueueTest(t, ""), "")
	j.add("q.parent")
	parent := j.take()
	j.add("q.child", "Holdfast-Batch:b", "Holdfast-Position:0", "Holdfast-Parent:"+parent)
	j.add("q.child", "Holdfast-Batch:b", "Holdfast-Position:1", "Holdfast-Parent:"+parent, "Holdfast-Delay:1h")
	j.job(shell.ExitFailed, "skip Q 2", "only a dead job can be skipped")
	j.reply(j.take(), "+TERM")
	j.job(5, "wait Q 2")
	for range 2 {
		j.job(shell.ExitOK, "skip Q 2 --result none", "Job 2 counts as done")
	}
	j.job(shell.ExitFailed, "skip Q 2", `already done, with the result "none"`)
	j.job(shell.ExitOK, "info Q 2", "State done", "Position 0", "Parent job 1")
	j.job(shell.ExitOK, "cancel Q 1 --children", "Job 1 is cancelled", "descendants")
	j.job(6, "wait Q 3")
	j.job(shell.ExitOK, "cancel Q 2 --children", "already ended as done")
	j.job(shell.ExitOK, "cancel Q --batch b --children", "State cancelled")
}

// turnOff stores "false" in a setting of the queue Q, as the commands of 0.9.0 could.
func (q queueTest) turnOff(setting string) {
	q.t.Helper()
	body := fmt.Appendf(nil, `{"queue":{%q:"false"}}`, setting)
	reply, err := q.dial().RequestWithContext(q.t.Context(), "$JS.API.JOB.CONFIGURE.Q", body)
	q.must(err)
	if strings.Contains(string(reply.Data), `"error"`) {
		q.t.Fatalf("turning off %s: %s", setting, reply.Data)
	}
}

func TestQueueOnlyTurnsOnKeyPriorityAndLargeResults(t *testing.T) {
	t.Parallel()
	q := startQueueTest(t, "")
	q.want(shell.ExitOK, "add Q")
	for name, setting := range map[string]string{"key-priority": jsapi.MetaKeyPriority, "large-results": jsapi.MetaLargeResults} {
		flag := "--" + name
		q.want(shell.ExitUsage, "edit Q --no-"+name, "unknown flag")
		q.want(shell.ExitUsage, "edit Q "+flag+"=false", flag+" only turns the setting on")
		q.turnOff(setting)
		q.want(shell.ExitOK, "add Q")
		q.want(shell.ExitFailed, "add Q "+flag, "exists with "+flag+" false, not true", "edit Q "+flag)
		q.want(shell.ExitOK, "edit Q "+flag, "false -> true")
		q.want(shell.ExitOK, "add Q "+flag)
	}
	q.want(shell.ExitOK, "info Q", "Key priority")
}

func TestQueueSetsTheLimitsOfWorkflows(t *testing.T) {
	t.Parallel()
	q := startQueueTest(t, "")
	q.want(shell.ExitOK, "add Q --tenant-rate 10/s --batch-keep 2d --max-batches 5")
	q.want(shell.ExitOK, "info Q", "Batches at most 5, kept for 2d", "Tenant rate 10/1s")
	q.want(shell.ExitFailed, "add Q --max-batches 6", "exists with --max-batches 5, not 6")
	q.want(shell.ExitOK, "edit Q --tenant-rate unlimited --batch-keep 1h", "2d -> 1h", "10/1s -> unlimited")
	q.want(shell.ExitOK, "info Q", "kept for 1h")
	for flag, key := range map[string]string{
		"--batch-keep 1s": jsapi.MetaBatchKeep, "--max-batches 0": jsapi.MetaMaxBatches, "--tenant-rate 7": jsapi.MetaTenantRate,
	} {
		q.want(shell.ExitUsage, "add R "+flag, key)
	}
}

func TestWorkWaitsForBatches(t *testing.T) {
	t.Parallel()
	w := startWorkTest(t, "--max-deliver 2")
	w.publish("", nats.Header{"Holdfast-Batch": {"a"}, "Holdfast-Delay": {"forever"}, "Holdfast-Tenant": {"acme"}})
	for _, payload := range []string{"a", "unknown", "crash", "both"} {
		w.publish(payload, nats.Header{"Holdfast-Tenant": {"acme"}})
	}
	p := w.work("", `
		job=$(cat)
		if [ "$JOB_PROGRESS" = second ]; then echo "resumed $JOB_TENANT $JOB_ATTEMPT"; exit; fi
		echo "wait $job" >&3
		echo "progress second" >&3
		case $job in
		crash) exit 1 ;;
		both) echo snooze 1s >&3 ;;
		esac`)
	// The step is saved only with a wait that took effect, so these never reach it.
	w.wantOf("job", 5, "wait Q 3", `cannot wait for "unknown"`, "-ERR bad batch")
	w.wantOf("job", 5, "wait Q 4", "exit status 1")
	w.wantOf("job", 5, "wait Q 5", "give only one of")
	p.awaitLog("waiting for a", 1)
	w.wantOf("job", shell.ExitOK, "info Q 2", "State waiting", "Step waits for a", "Progress second")
	w.wantOf("job", shell.ExitOK, "cancel Q 1")
	w.wantOf("job", shell.ExitOK, "wait Q 2 --result", "resumed acme 1")
}

// killFamily lets the job 1 die after its child 2. Its child 3 is delayed.
func (j jobTest) killFamily(options string) {
	j.add("q.parent")
	parent := j.take()
	j.add("q.child", "Holdfast-Batch:b", "Holdfast-Position:0", "Holdfast-Parent:"+parent)
	j.add("q.child", "Holdfast-Batch:b", "Holdfast-Position:1", "Holdfast-Parent:"+parent, "Holdfast-Delay:1h")
	j.reply(j.take(), "+TERM")
	j.await("Q", "1 in Q_DEAD")
	j.reply(parent, `+JOURNAL {"at":0,"count":1`+options+"}\n"+chargeDone+"\n+TERM")
	j.await("Q", "2 in Q_DEAD")
}

func TestCommandsSayThatARedriveContinuesACancelledChild(t *testing.T) {
	t.Parallel()
	j := newJobTest(startQueueTest(t, ""), "")
	j.killFamily(`,"children":"cancel"`)
	j.job(6, "wait Q 3")
	j.job(shell.ExitOK, "info Q 3", "The death of job 1 has cancelled it")
	j.job(shell.ExitFailed, "forget Q 3 charge", "Redrive job 1 first")
	j.job(shell.ExitFailed, "rerun Q 3", "a redrive of job 1 would continue job 3", "cancel job 3 first")
	j.job(shell.ExitOK, "cancel Q 3")
	j.job(shell.ExitOK, "rerun Q 3", "runs again as job 4")
	j.want(shell.ExitOK, "redrive Q", "job 3 was cancelled")
}

func TestEachCommandRedrivesAJobWithItsRelatives(t *testing.T) {
	t.Parallel()
	for name, redrive := range map[string]func(jobTest){
		"by sequence": func(j jobTest) {
			j.want(shell.ExitOK, "redrive Q --seq 2", "Moved 2 dead letters", "1 dead relative", "Resumed 1 descendant",
				"Dead letter 2 is now job 6")
		},
		"with a step to forget": func(j jobTest) {
			j.want(shell.ExitOK, "redrive Q --forget charge", "Moved 2 dead letters", "Dead letter 1 had already come back")
		},
		"by filter": func(j jobTest) {
			j.want(shell.ExitOK, "redrive Q --filter q.parent", "Moved 2 dead letters", "1 dead relative")
		},
		"rerun": func(j jobTest) { j.job(shell.ExitOK, "rerun Q 1", "Job 1 runs again as job 6") },
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			j := newJobTest(startQueueTest(t, ""), "")
			j.killFamily(`,"children":"cancel"`)
			redrive(j)
			j.want(shell.ExitOK, "redrive Q --seq 1", "Dead letter 1 had already come back")
			j.job(shell.ExitOK, "rerun Q 2", "has already come back with the redrive of job 1", "Job 2 was left alone")
			j.job(shell.ExitOK, "info Q 3", "Redriven as job 5")
			j.wantSeqs("", 4, 5, 6)
		})
	}
}

func TestCommandsCanLeaveTheRelativesDead(t *testing.T) {
	t.Parallel()
	for flag, letters := range map[string]string{"--no-relatives": "1 dead letter", "": "0 dead letters"} {
		for group, command := range map[string]string{"queue": "redrive Q --filter q.parent", "job": "rerun Q 1"} {
			j := newJobTest(startQueueTest(t, ""), "")
			j.killFamily("")
			j.wantOf(group, shell.ExitOK, command+" "+flag)
			j.want(shell.ExitOK, "redrive Q", "Q_DEAD holds "+letters)
		}
	}
}

func TestCommandsNameAndApplyTheRemedyForAReplayedMap(t *testing.T) {
	t.Parallel()
	j := newJobTest(startQueueTest(t, ""), "")
	j.add("q.parent")
	parent := j.take()
	j.add("q.child", "Holdfast-Batch:b", "Holdfast-Position:0", "Holdfast-Parent:"+parent)
	j.reply(j.take(), "+TERM")
	j.await("Q", "1 in Q_DEAD")
	j.reply(parent, `+JOURNAL {"at":0,"count":3,"acted":[{"batch":"b","failed":1}]}
{"kind":"map","name":"parcels","state":"failed","batch":"b","count":1,"failed":1}
{"kind":"acted","names":["parcels"]}
`+chargeDone+`
+TERM step "parcels" failed`)
	j.await("Q", "2 in Q_DEAD")
	j.job(shell.ExitOK, "info Q 1", `Saved after the failure: step "charge"`, "--retry-failed", "--restart")
	j.want(shell.ExitUsage, "redrive Q --retry-failed --restart", "--retry-failed")
	j.want(shell.ExitOK, "redrive Q --seq 1,2 --retry-failed", "Moved 2 dead letters", "Dead letter 1 had already come back")
	j.job(shell.ExitFailed, "rerun Q 1 --retry-failed", "needs a dead letter")
}

func TestCommandsWarnOfTheRelativesThatTheyLeave(t *testing.T) {
	t.Parallel()
	j := newJobTest(startQueueTest(t, ""), "")
	j.killFamily("")
	j.want(shell.ExitOK, "redrive Q --seq 1", "Warning: job 1, an ancestor of a redriven job, is still dead")
	j.want(shell.ExitOK, "redrive Q --seq 2", "Dead letter 2 is now job 5")
	j.job(shell.ExitOK, "cancel Q 5 --no-children")
	j.job(shell.ExitOK, "cancel Q 5")
	j.job(6, "wait Q 3")
}

func TestEachCancelOfAWorkflowEndsItsChildren(t *testing.T) {
	t.Parallel()
	for _, command := range []string{
		"job cancel Q 1",
		"job cancel Q --batch orders",
		"job cancel Q --all -f --subject q.parent",
		"queue cancel Q -f --seq 1",
		"queue cancel Q -f --filter q.parent",
		"queue purge Q -f --filter q.parent",
	} {
		t.Run(command, func(t *testing.T) {
			t.Parallel()
			j := newJobTest(startQueueTest(t, ""), "")
			j.add("q.parent", "Holdfast-Batch:orders")
			parent := j.take()
			j.add("q.child", "Holdfast-Batch:b", "Holdfast-Position:0", "Holdfast-Parent:"+parent, "Holdfast-Delay:1h")
			j.reply(parent, `+JOURNAL {"at":0,"count":1,"children":"cancel"}`+"\n"+chargeDone+"\n+WAIT b")

			code, stdout, stderr := try(t, strings.Fields(command+" --server "+j.url)...)
			if code != shell.ExitOK || stderr != "" {
				t.Fatalf("exit code %d, output %q, errors %q", code, stdout, stderr)
			}
			j.job(6, "wait Q 2 --timeout 30s")
		})
	}
}
