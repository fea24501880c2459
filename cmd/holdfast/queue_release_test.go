package main

import (
	"testing"

	"github.com/holdfast-mq/holdfast/cmd/holdfast/shell"
)

func TestQueueReleaseFreesTheKeyOfACancelledJob(t *testing.T) {
	t.Parallel()
	q := startQueueTest(t, "")
	q.want(shell.ExitOK, "add Q --key-from-subject --ack-wait 1h")
	q.publish("q.a", "q.a")
	ctx, js := q.connect()
	take := func() {
		t.Helper()
		_, err := js.Conn().RequestWithContext(ctx, "$JS.API.CONSUMER.MSG.NEXT.Q.workers", []byte("1"))
		q.must(err)
	}
	take()
	q.want(shell.ExitUsage, "release Q", "either --key")
	q.want(shell.ExitFailed, "release Q --key q.b", "nothing holds")
	q.want(shell.ExitFailed, "release Q --key q.a", "job 1 holds", "queue cancel Q --seq 1")
	q.want(shell.ExitOK, "cancel Q --seq 1 -f")
	q.want(shell.ExitOK, "info Q", "1 blocked")
	q.want(shell.ExitOK, "release Q --key q.a", "Ended 1 lease", "Job 2 has the key now")
	take()
	q.want(shell.ExitOK, "purge Q -f")
	q.want(shell.ExitOK, "release Q --all --json", `"released": 1`)
	q.want(shell.ExitOK, "info Q", "0 running")
}
