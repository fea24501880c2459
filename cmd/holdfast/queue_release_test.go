package main

import "testing"

func TestQueueReleaseFreesTheKeyOfACancelledJob(t *testing.T) {
	t.Parallel()
	q := startQueueTest(t, "")
	q.want(exitOK, "add Q --key-from-subject --ack-wait 1h")
	q.publish("q.a", "q.a")
	ctx, js := q.connect()
	take := func() {
		t.Helper()
		_, err := js.Conn().RequestWithContext(ctx, "$JS.API.CONSUMER.MSG.NEXT.Q.workers", []byte("1"))
		q.must(err)
	}
	take()
	q.want(exitUsage, "release Q", "either --key")
	q.want(exitFailed, "release Q --key q.b", "nothing holds")
	q.want(exitFailed, "release Q --key q.a", "job 1 holds", "queue cancel Q --seq 1")
	q.want(exitOK, "cancel Q --seq 1 -f")
	q.want(exitOK, "info Q", "1 blocked")
	q.want(exitOK, "release Q --key q.a", "Ended 1 lease", "Job 2 has the key now")
	take()
	q.want(exitOK, "purge Q -f")
	q.want(exitOK, "release Q --all --json", `"released": 1`)
	q.want(exitOK, "info Q", "0 running")
}
