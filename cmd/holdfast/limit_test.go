package main

import (
	"strings"
	"testing"

	"github.com/holdfast-mq/holdfast/cmd/holdfast/shell"
)

func TestLimitCommandsChangeAndShowLimits(t *testing.T) {
	t.Parallel()
	j := newJobTest(startQueueTest(t, ""), "")
	limit := func(code int, command string, texts ...string) {
		t.Helper()
		j.wantOf("limit", code, command, texts...)
	}
	limit(shell.ExitOK, "ls Q", "Q has no limits")
	limit(shell.ExitUsage, "edit Q sites", "give --task")
	limit(shell.ExitUsage, "edit Q sites x --by site", "whole limit")
	limit(shell.ExitFailed, "pause Q sites", "no such limit")
	limit(shell.ExitOK, "edit Q sites --task call --task fetch --by site --max-running 1 --burst 2",
		"no effect without a rate", "sites call, fetch site 0 0 1 unlimited 2")
	limit(shell.ExitFailed, "edit Q other --task call", "may have only one")
	for range 2 {
		j.job(shell.ExitOK, "add Q call 1 --label site=example.com")
	}
	j.take()
	j.job(shell.ExitOK, "info Q 2", `The value "example.com" of the limit "sites" runs as many jobs as it may, which is 1`,
		"holdfast limit edit Q sites example.com --max-running N")
	limit(shell.ExitOK, "edit Q sites example.com --rate 1/s", "example.com 1 1 1 1/s 2 own settings")
	limit(shell.ExitOK, "pause Q sites example.org", "example.org 0 0 1 unlimited 2 paused")
	limit(shell.ExitOK, "ls Q sites --limit 1 --json", `"partial": true`, "1 of 2 values")
	limit(shell.ExitOK, "pause Q sites", "paused")
	j.job(shell.ExitOK, "info Q 2", "is paused")
	j.want(shell.ExitOK, "info Q", "Limit sites 1 running,", "holdfast limit ls Q sites")
	j.job(shell.ExitOK, "add Q call 1 --label stie=example.com")
	j.job(shell.ExitOK, "info Q 3", `The job lacks the label "site"`)
	j.job(shell.ExitOK, "cancel Q 3")
	limit(shell.ExitOK, "resume Q sites")
	limit(shell.ExitOK, "rm Q sites example.com", "example.com 1 1 1 unlimited 2")
	limit(shell.ExitOK, "rm Q sites", "Removed this limit", "sites call, fetch site")
	limit(shell.ExitFailed, "rm Q sites", `no limit "sites"`)
	j.take()
}

func TestAMisspelledTaskOfALimitIsReported(t *testing.T) {
	t.Parallel()
	j := newJobTest(startQueueTest(t, ""), "")
	const warning = `The limit "sites" names the task "fech", which has had no jobs`
	j.wantOf("limit", shell.ExitOK, "edit Q sites --task fech --max-running 1")
	wantNoWarning := func() {
		t.Helper()
		if info := j.want(shell.ExitOK, "info Q --json"); strings.Contains(info, "names the task") {
			t.Errorf("the info is %s", info)
		}
	}
	wantNoWarning() // a queue without jobs proves nothing
	j.job(shell.ExitOK, "add Q fetch 1")
	j.want(shell.ExitOK, "info Q", warning)
	j.wantOf("limit", shell.ExitOK, "ls Q", warning)
	j.wantOf("limit", shell.ExitOK, "edit Q sites --max-running 2", warning)
	j.wantOf("limit", shell.ExitOK, "edit Q sites --task fetch")
	wantNoWarning()
}

func TestARestoredQueueKeepsItsCurrentLimitsOrElseThoseOfTheBackup(t *testing.T) {
	t.Parallel()
	r := startRestoreTest(t, "")
	limit := func(code int, command string, texts ...string) {
		t.Helper()
		r.wantOf("limit", code, command, texts...)
	}
	r.want(shell.ExitOK, "add SHOP")
	limit(shell.ExitOK, "edit SHOP old --task fetch --by site --max-running 2")
	limit(shell.ExitOK, "pause SHOP old x")
	r.shop.send("shop.fetch", "", `"seq":`, "Holdfast-Labels", `{"site":"x"}`)
	file := r.backUp()

	limit(shell.ExitOK, "rm SHOP old")
	limit(shell.ExitOK, "edit SHOP new --task fetch --by site --max-running 5")
	limit(shell.ExitOK, "edit SHOP new y --rate 1/s")
	r.want(shell.ExitOK, "purge SHOP --force")
	r.restore(shell.ExitOK, file+" --replace-empty")
	limit(shell.ExitOK, "ls SHOP new", "new fetch site 0 0 5", "y 0 0 5 1/s")
	limit(shell.ExitFailed, "ls SHOP old", "no limit")

	r.want(shell.ExitOK, "rm SHOP --force --permanent")
	r.restore(shell.ExitOK, file)
	limit(shell.ExitOK, "ls SHOP old", "old fetch site 0 1 2", "x 0 1 2 unlimited 1 paused")
}
