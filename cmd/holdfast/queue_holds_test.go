package main

import (
	"testing"

	"github.com/holdfast-mq/holdfast/cmd/holdfast/shell"
)

func TestQueueShowsAndLiftsHolds(t *testing.T) {
	t.Parallel()
	j := newJobTest(startQueueTest(t, ""), "")
	j.add("q.call", "Holdfast-Tenant:acme")
	j.add("q.call")
	first, second := j.take(), j.take()
	j.reply(first, "+SNOOZE 0s", "X-Holdfast-Hold:tenant 1h")
	j.reply(second, "+WPI", "X-Holdfast-Hold:tenant 1h")
	j.reply(second, "+ACK", "X-Holdfast-Hold:queue 1h")
	j.want(shell.ExitOK, "ls", "(holds: workers)")
	j.want(shell.ExitOK, "info Q", "all jobs for", `tenant "acme" for`, "the jobs without a tenant for")
	j.job(shell.ExitOK, "info Q 1", "on hold", "Held until")
	j.wantOf("tenant", shell.ExitOK, "ls Q", "on hold")
	j.wantOf("tenant", shell.ExitOK, "info Q acme", "On hold for ", "queue resume Q --tenant acme")
	j.wantOf("tenant", shell.ExitOK, "resume Q acme", "has put the tenant on hold")
	j.want(shell.ExitOK, "resume Q --tenant acme", `no longer holds tenant "acme"`, "still paused or held")
	j.want(shell.ExitOK, "resume Q --tenant acme", `has no hold on tenant "acme"`)
	j.want(shell.ExitOK, "resume Q --tenant= --json", `"lifted": true`)
	j.want(shell.ExitOK, "resume Q", "is delivering jobs")
	j.take()
}

func TestQueueSetsBursts(t *testing.T) {
	t.Parallel()
	q := startQueueTest(t, "")
	q.want(shell.ExitUsage, "add Q --burst 5", "--burst needs a rate")
	q.want(shell.ExitUsage, "add Q --rate 1/s --burst 0", "1 to 10000")
	q.want(shell.ExitOK, "add Q --rate 100/1h --burst 5")
	q.want(shell.ExitFailed, "add Q --rate 100/1h --burst 6", "exists with --burst 5, not 6")
	q.want(shell.ExitFailed, "edit Q --tenant-burst 2", "also give --tenant-rate")
	q.want(shell.ExitOK, "edit Q --rate unlimited --tenant-rate 1/s --tenant-burst 2", "1 -> 2")
	q.want(shell.ExitOK, "info Q", "Burst 5", "Tenant burst 2", "holdfast.burst has no effect")
	q.want(shell.ExitOK, "edit Q --burst 1", "5 -> 1")
}
