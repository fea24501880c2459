package main

import (
	"regexp"
	"strings"
	"testing"

	"github.com/holdfast-mq/holdfast/cmd/holdfast/shell"
	"github.com/holdfast-mq/holdfast/ingress/jsapi"
)

func TestQueueInfoWarnsOfAHistoryThatFillsEarly(t *testing.T) {
	t.Parallel()
	j := newJobTest(startQueueTest(t, ""), "--history-max-age 30d --history-max-msgs 2")
	for range 3 {
		j.add("q.a")
	}
	j.job(shell.ExitOK, "finish Q 1 2 3")
	j.want(shell.ExitOK, "info Q", "limit of 2 records", "removes a record", "holdfast queue edit Q --history-max-msgs")
	for _, flags := range []string{"--history-max-msgs 100", "--history-max-msgs 2 --history-max-age 0"} {
		j.want(shell.ExitOK, "edit Q "+flags)
		if info := j.want(shell.ExitOK, "info Q"); strings.Contains(info, "removes a record") {
			t.Errorf("with %s: %s", flags, info)
		}
	}
}

func TestWorkKeepsALargeResultIfTheQueueAllowsIt(t *testing.T) {
	t.Parallel()
	w := startWorkTest(t, "")
	p := w.work("", `head -c "$(cat)" /dev/zero`)
	for i, c := range []struct {
		size string
		kept int
	}{
		{"70000", 70_000},
		{"5000000", jsapi.MaxJobValue},
		{"70000", jsapi.MaxJobResult},
	} {
		if c.kept == jsapi.MaxJobResult {
			w.turnOff(jsapi.MetaLargeResults)
		}
		w.publish(c.size, nil)
		w.awaitStored("Q", 0)
		if job := w.job(jsapi.VerbJobInfo, i+1); len(job.Result) != c.kept || job.ResultTruncated != (i > 0) {
			t.Errorf("%v: kept %d bytes, truncated: %t", c, len(job.Result), job.ResultTruncated)
		}
	}
	p.stop()
	if len(regexp.MustCompile("large.results").FindAllString(p.log(), -1)) != 2 {
		t.Error("the log does not name the setting once for each truncation")
	}
}

func TestTenantsHaveSchedulesOfTheSameName(t *testing.T) {
	t.Parallel()
	q := startQueueTest(t, "")
	q.want(shell.ExitOK, "add Q")
	q.want(shell.ExitOK, "add R --tenant-token 2")
	for queue, flag := range map[string]string{"Q": "-H Holdfast-Tenant:", "R": "--subject r."} {
		add := "add " + queue + " sync @yearly " + flag
		q.wantOf("schedule", shell.ExitOK, add+"acme")
		q.wantOf("schedule", shell.ExitOK, add+"globex")
		q.wantOf("schedule", shell.ExitOK, "ls "+queue, "TENANT", " acme", " globex")
		q.wantOf("schedule", shell.ExitFailed, "rm "+queue+" sync", "several tenants")
		q.wantOf("schedule", shell.ExitOK, "rm "+queue+" sync --tenant acme", "is deleted")
		q.want(shell.ExitOK, "schedules "+queue, "TENANT", " globex")
	}
}
