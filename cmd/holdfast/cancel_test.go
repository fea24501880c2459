package main

import (
	"strings"
	"testing"

	"github.com/holdfast-mq/holdfast/cmd/holdfast/natsclient"
	"github.com/holdfast-mq/holdfast/cmd/holdfast/shell"
)

// newFamily stores job 1, which has a failure task and does not end its children by itself, and its child, job 2.
func newFamily(t *testing.T) jobTest {
	t.Helper()
	j := newJobTest(startQueueTest(t, ""), "")
	_, err := j.js.Conn().RequestWithContext(j.ctx, "$JS.API.JOB.DECLARE.Q",
		[]byte(`{"failure_tasks":{"parent":{"task":"undo"}}}`))
	j.must(err)
	j.add("q.parent", "Holdfast-Batch:orders")
	parent := j.take()
	j.add("q.child", "Holdfast-Batch:b", "Holdfast-Position:0", "Holdfast-Parent:"+parent, "Holdfast-Delay:1h")
	j.reply(parent, "+WAIT b")
	return j
}

func TestEachCancelRunsTheFailureTaskAndEndsTheChildren(t *testing.T) {
	t.Parallel()
	for _, command := range []string{
		"job cancel Q 1", "job cancel Q --batch orders", "job cancel Q --all -f --filter q.parent",
		"queue cancel Q -f --seq 1", "queue cancel Q -f --filter q.parent",
	} {
		group, args, _ := strings.Cut(command, " ")
		t.Run(command, func(t *testing.T) {
			t.Parallel()
			j := newFamily(t)
			j.wantOf(group, shell.ExitOK, args)
			j.job(6, "wait Q 2 --timeout 30s")
			j.wantSeqs("--filter q.undo", 3)
		})
		t.Run(command+" --no-children", func(t *testing.T) {
			t.Parallel()
			j := newFamily(t)
			j.wantOf(group, shell.ExitOK, args+" --no-children")
			j.job(6, "wait Q 1 --timeout 30s")
			j.wantSeqs("", 2, 3)
		})
	}
}

func TestPromptsCountFailureTasksAndAPurgeStartsNone(t *testing.T) {
	t.Parallel()
	j := newFamily(t)
	const effects = "with any descendants, and start 1 failure task;"
	j.want(shell.ExitFailed, "cancel Q --seq 1,2,99", effects)
	j.want(shell.ExitFailed, "cancel Q --filter q.>", "cancel 2 jobs", effects)
	j.job(shell.ExitFailed, "cancel Q --all", effects)
	j.want(shell.ExitFailed, "purge Q --filter q.child", "purge 1 job on q.child", "fail a child of 1 other job")
	j.want(shell.ExitOK, "purge Q -f --filter q.parent")
	j.job(6, "wait Q 2 --timeout 30s")
	j.wantSeqs("")
}

func TestOneCommandUndoesARemoval(t *testing.T) {
	t.Parallel()
	j := newFamily(t)
	j.want(shell.ExitOK, "undo Q", "no purge or cancel")
	j.want(shell.ExitOK, "cancel Q -f --filter q.>", "Removed 2 jobs", "within 3d, run: holdfast queue undo Q 1")
	j.want(shell.ExitOK, "purge Q -f", "Removed 0 jobs", "Left 1 failure job")
	j.want(shell.ExitOK, "info Q", "Removal 1 cancel, filter q.>: 2 jobs, kept until")
	j.want(shell.ExitOK, "undo Q", "cancel, filter q.> 2 2 kept until")
	j.job(shell.ExitOK, "info Q 1", "To undo holdfast queue undo Q 1")
	for range 2 {
		j.want(shell.ExitOK, "undo Q 1", "had 2 jobs. Resumed 2.")
		j.wantSeqs("", 4, 5)
	}
	j.job(shell.ExitOK, "info Q 1", "Redriven as job 4")
	j.job(shell.ExitOK, "signal Q 1 go 1", "Job 1 has continued as job 4")

	j.add("q.a", "Holdfast-Id:a")
	j.job(shell.ExitOK, "cancel Q --all -f --filter q.child", "queue undo Q 2")
	j.want(shell.ExitOK, "purge Q -f --filter q.a", "queue undo Q 3")
	j.add("q.a", "Holdfast-Id:a")
	j.want(shell.ExitFailed, "undo Q --since 1h", "undo 3 removals of Q, with 1 job")
	j.want(shell.ExitOK, "undo Q --since 1h -f", "Omitted 1: another job or schedule has taken its ID", "(job 6)")
	j.want(shell.ExitFailed, "purge Q -f --filter a", "--filter takes a subject", "which are q.>")

	j.want(shell.ExitOK, "purge Q -f --permanent", "cannot be undone, because it was requested as permanent")
	j.want(shell.ExitFailed, "undo Q 4", "no removal 4")
	j.add("q.a")
	j.want(shell.ExitOK, "purge Q -f", "queue undo Q")
	j.want(shell.ExitFailed, "edit Q --keep-removed 0s", "keeps for an undo")
	j.want(shell.ExitOK, "edit Q --keep-removed 0s -f", "3d -> 0s")
	j.add("q.a")
	j.want(shell.ExitFailed, "purge Q", "This is permanent, because the queue's setting")
	j.job(shell.ExitFailed, "cancel Q --all", "This is permanent, because the queue's setting")
	j.job(shell.ExitOK, "cancel Q --all --dry-run", "This is permanent, because the queue's setting")
	j.want(shell.ExitOK, "purge Q -f", "cannot be undone, because the queue's setting")
}

func TestAResetWithAPromptAlsoDropsEarlierRemovals(t *testing.T) {
	t.Parallel()
	j := newFamily(t)
	j.want(shell.ExitOK, "purge Q -f", "queue undo Q 1")
	reset := func(meanwhile func()) error {
		_, err := j.runWith("purge Q --everything --permanent", func(p *natsclient.Process) {
			p.Terminal = readerFunc(func(answer []byte) (int, error) {
				meanwhile()
				return copy(answer, "y\n"), nil
			})
		})
		return err
	}
	if err := reset(func() { j.add("q.a") }); err == nil || !strings.Contains(err.Error(), "new jobs during the prompt") {
		t.Fatalf("a job arrived during the prompt, and the reset returned %v", err)
	}
	j.wantSeqs("", 3)
	j.must(reset(func() {}))
	j.want(shell.ExitOK, "undo Q", "no purge or cancel")
}

func TestPromptsInspectAThousandJobs(t *testing.T) {
	t.Parallel()
	j := newFamily(t)
	j.pipe(shell.ExitOK, strings.Repeat("{}\n", 999), "add", "Q", "parent", "--lines")
	j.want(shell.ExitFailed, "cancel Q --filter q.parent", "start 1000 failure tasks;")
	j.add("q.parent")
	j.want(shell.ExitFailed, "cancel Q --filter q.parent", "cancel 1001 jobs", "1000 failure tasks for the first 1000 jobs alone")
}

func TestQueueCancelRemovesOnlyTheSchedulesThatItNames(t *testing.T) {
	t.Parallel()
	j := newJobTest(startQueueTest(t, ""), "--schedules")
	for _, subject := range []string{"q.timer.a", "q.timer.b"} {
		j.add(subject, "Nats-Schedule:@daily", "Nats-Schedule-Target:q.report")
	}
	j.want(shell.ExitOK, "cancel Q -f --seq 1", "Removed 1 schedule")
	j.want(shell.ExitOK, "purge Q -f", "Removed 0 jobs")
	j.want(shell.ExitFailed, "cancel Q -f --filter q.timer.*", "no job on")
	j.want(shell.ExitOK, "cancel Q -f --filter q.timer.* --everything", "Removed 1 schedule")
	j.want(shell.ExitOK, "info Q", "Stored 0 messages")
}
