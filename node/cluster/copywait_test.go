package cluster

import (
	"testing"
	"time"
)

func TestANewNodeWaitsThroughAMissedCensus(t *testing.T) {
	t.Parallel()
	whole, lacking, unreported := testCensus("", ""), testCensus("", "c"), testCensus("", "c")
	delete(unreported.survey.groups, 4)
	const unknown = "group 4 has no reachable leader, and may lack a copy"
	var w CopyWait
	var start time.Time
	for _, step := range []struct {
		after  time.Duration
		census *Census
		want   string
	}{
		{0, unreported, unknown},
		{time.Second, lacking, "group 4 lacks a copy"},
		{time.Minute, unreported, unknown},
		{time.Minute + leaderReportWait - 1, unreported, unknown},
		{time.Minute + leaderReportWait, unreported, ""},
		{2 * time.Minute, whole, ""},
	} {
		if got := w.Reason(step.census, "f", start.Add(step.after)); got != step.want {
			t.Errorf("after %v: got %q, want %q", step.after, got, step.want)
		}
	}
}
