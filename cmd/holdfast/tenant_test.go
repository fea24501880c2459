package main

import (
	"strings"
	"testing"

	"go.uber.org/zap"
	"go.uber.org/zap/zaptest/observer"

	"github.com/holdfast-mq/holdfast/cmd/holdfast/shell"
	"github.com/holdfast-mq/holdfast/node"
	"github.com/holdfast-mq/holdfast/testenv/poll"
	"github.com/holdfast-mq/holdfast/testenv/testcluster"
)

func TestTenantCommandsChangeAndShowLimits(t *testing.T) {
	t.Parallel()
	j := newJobTest(startQueueTest(t, ""), "")
	tenant := func(code int, command string, texts ...string) {
		t.Helper()
		j.wantOf("tenant", code, command, texts...)
	}
	tenant(shell.ExitOK, "ls Q", "No tenant")
	j.want(shell.ExitOK, "edit Q --tenant-max-jobs 2", "--tenant-max-jobs unlimited -> 2")
	j.want(shell.ExitOK, "edit Q --tenant-max-running 5")
	j.want(shell.ExitOK, "info Q", "Tenant max jobs 2")
	j.want(shell.ExitOK, "service add Q gpu render")
	for range 2 {
		j.want(shell.ExitOK, "add PLANS --tenant-max-jobs 7")
	}
	j.want(shell.ExitOK, "info PLANS", "Tenant max jobs 7")
	j.want(shell.ExitFailed, "add PLANS --tenant-max-jobs 8", "exists with --tenant-max-jobs 7", "queue edit PLANS --tenant-max-jobs 8")

	tenant(shell.ExitUsage, "edit Q acme", "--reset")
	tenant(shell.ExitUsage, "edit Q acme --max-jobs 0", "above 0")
	tenant(shell.ExitUsage, "edit Q acme --service gpu --weight 2", "whole queue")
	tenant(shell.ExitFailed, "edit Q acme --rate fast", "invalid rate")
	tenant(shell.ExitFailed, "edit Q acme --service cpu --max-running 1", "no service")
	tenant(shell.ExitOK, "edit Q acme --max-running 1 --weight 5 --burst 3", "no effect without a rate", "Weight 5", "Max jobs 2 (default)")
	tenant(shell.ExitOK, "edit Q acme --service gpu --rate 1/1m", "Service gpu Max running 5 (default) Rate 1/1m")
	for _, name := range []string{"acme", "acme", "free"} {
		j.add("q.call", "Holdfast-Tenant:"+name)
	}
	j.job(shell.ExitFailed, "add Q call 1 --tenant acme", "limit of 2 stored jobs")
	j.take()
	j.job(shell.ExitOK, "info Q 2", "its own limit is 1")
	tenant(shell.ExitOK, "pause Q free", "is paused", "0 running and 1 queued")
	j.job(shell.ExitOK, "info Q 3", "holdfast tenant resume Q free")
	tenant(shell.ExitOK, "ls Q", "acme 1 1 1 unlimited 3 5 2 full, limits for gpu free 0 1 5 unlimited 1 1 2 paused")
	tenant(shell.ExitOK, "ls Q --limit 1 --json", `"partial": true`, "1 of 2 tenants")
	tenant(shell.ExitOK, "edit Q free --max-running 9", `does not apply to the service "gpu"`)
	tenant(shell.ExitOK, "edit Q free --service gpu --max-running 9")
	tenant(shell.ExitOK, "edit Q free --reset", "Paused", "Burst 1 (default) Service gpu Max running 5 (default)")
	tenant(shell.ExitOK, "resume Q free", "is not paused")
	tenant(shell.ExitOK, "edit Q acme --max-running default --max-jobs unlimited", "Max jobs unlimited Max running 5 (default)")
	tenant(shell.ExitOK, "edit Q acme --reset", "Weight 1 (default)")
}

func TestTenantEraseAsksAndLeavesATrail(t *testing.T) {
	t.Parallel()
	core, logs := observer.New(zap.InfoLevel)
	c := testcluster.Start(t, 1, testcluster.Options{Configure: func(cfg *node.Config) { cfg.Logger = zap.New(core) }})
	holdfast := func(code int, command, text string) {
		t.Helper()
		got, stdout, stderr := try(t, strings.Fields(command+" --server "+c.Nodes[0].URL())...)
		if got != code || !strings.Contains(stdout+stderr, text) {
			t.Fatalf("%s: exit code %d, want %d and %q: %s%s", command, got, code, text, stdout, stderr)
		}
	}
	holdfast(shell.ExitOK, "queue add Q", "")
	for _, name := range []string{"acme", "acme", "other"} {
		holdfast(shell.ExitOK, "job add Q call 1 --tenant "+name, "")
	}
	holdfast(shell.ExitOK, "job finish Q 1", "")
	holdfast(shell.ExitOK, "schedule add Q daily @daily -H Holdfast-Tenant:acme", "")
	holdfast(shell.ExitFailed, "tenant erase Q acme", "nothing was changed. Add --force")
	holdfast(shell.ExitOK, "tenant ls Q --paused", "No tenant")
	holdfast(shell.ExitOK, "tenant erase Q acme --force", "1 schedule, 1 job, 0 dead letters and 1 record")
	holdfast(shell.ExitOK, "tenant ls Q --paused", "No tenant")
	holdfast(shell.ExitOK, "tenant info Q other", "1 queued")
	poll.For(t, "the lines in the trail", func() bool {
		return logs.FilterField(zap.String("action", "erase jobs")).FilterField(zap.String("tenant", "acme")).Len() == 4
	})
}

func TestTenantResetClearsTheLimitsForARemovedService(t *testing.T) {
	t.Parallel()
	j := newJobTest(startQueueTest(t, ""), "")
	j.want(shell.ExitOK, "service add Q gpu render")
	j.wantOf("tenant", shell.ExitOK, "edit Q acme --service gpu --max-running 9")
	j.wantOf("tenant", shell.ExitOK, "pause Q acme")
	j.want(shell.ExitOK, "service rm Q gpu")
	j.wantOf("tenant", shell.ExitOK, "edit Q acme --reset", "Paused")
	j.wantOf("tenant", shell.ExitOK, "resume Q acme")
	j.wantOf("tenant", shell.ExitOK, "ls Q", "No tenant")
}

func TestCommandsCreateNoInvisibleTenantOrQueue(t *testing.T) {
	t.Parallel()
	j := newJobTest(startQueueTest(t, ""), "")
	const name = "\ufeffacme"
	j.want(shell.ExitFailed, "add \ufeffR", "invisible character U+FEFF")
	j.wantOf("tenant", shell.ExitFailed, "pause Q "+name, "invisible character U+FEFF")
	j.wantOf("tenant", shell.ExitFailed, "edit Q --weight 2 "+name, "invisible character U+FEFF")
	j.wantOf("tenant", shell.ExitOK, "erase Q -f "+name, "Found no schedule, job", `\ufeffacme`)

	j.add("q.a", "Holdfast-Tenant:a\u200bb")
	j.wantOf("tenant", shell.ExitOK, "pause Q a\u200bb", "1 queued")
}
