package job

import (
	"os"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/holdfast-mq/holdfast/cmd/holdfast/natsclient"
	"github.com/holdfast-mq/holdfast/ingress/jsapi"
)

func readSource(t *testing.T, path string) string {
	t.Helper()
	text, err := os.ReadFile("../../../" + path)
	if err != nil {
		t.Fatal(err)
	}
	return string(text)
}

// The constants are read from their source, so that a new one cannot be missing from a list in this test.
func TestEveryReasonAndHoldHasAText(t *testing.T) {
	t.Parallel()
	q := &queue{Client: &natsclient.Client{Flags: &natsclient.ClientFlags{}}, name: "Q"}
	console := readSource(t, "node/admin/console/web/describe.js")
	constants := regexp.MustCompile(`(?m)^\t(HeldBy|JobReason)\w+ .*= "(\w+)"`).
		FindAllStringSubmatch(readSource(t, "ingress/jsapi/job_info.go"), -1)
	reasons := 0
	for _, c := range constants {
		value := c[2]
		job := &jsapi.JobInfo{HeldBy: jsapi.JobHold(value)}
		if c[1] == "JobReason" {
			job = &jsapi.JobInfo{State: jsapi.JobDead, Reason: value, Ended: time.Now()}
			reasons++
		}
		if text := q.explain(t.Context(), job); text == "" || strings.HasPrefix(text, "It is held by") {
			t.Errorf("holdfast job info has no text for %q", value)
		}
		if !strings.Contains(console, `["`+value+`", `) && !strings.Contains(console, `=== "`+value+`"`) {
			t.Errorf("the console has no text for %q", value)
		}
	}
	if reasons != len(jsapi.JobReasons()) || len(constants) == reasons {
		t.Errorf("found %d reasons and %d holds; JobReasons lists %q", reasons, len(constants)-reasons, jsapi.JobReasons())
	}
}

func TestReadyJobIsNotDueInTheFuture(t *testing.T) {
	t.Parallel()
	now := time.Unix(1_800_000_000, 0)
	job := &jsapi.JobInfo{State: jsapi.JobReady, Due: now.Add(time.Millisecond)}
	if got, want := summarize(job, now), "due 1s ago"; got != want {
		t.Errorf("got %q, want %q", got, want)
	}
}

func TestOnlyACurrentErrorLooksLikeAFailure(t *testing.T) {
	t.Parallel()
	journal, approval := &jsapi.JobJournal{Entries: 3}, []jsapi.JobWait{{Name: "approval", Signals: []string{"approval"}}}
	const current, earlier = "nak: declined", "earlier error nak: declined"
	for _, c := range []struct {
		want string
		job  jsapi.JobInfo
	}{
		{current, jsapi.JobInfo{State: jsapi.JobDead, Journal: journal}},
		{current, jsapi.JobInfo{State: jsapi.JobDelayed, Attempts: 1}},
		{current, jsapi.JobInfo{State: jsapi.JobReady, Attempts: 1}},
		{current, jsapi.JobInfo{State: jsapi.JobDelayed, HeldBy: jsapi.HeldByTime, Waits: []jsapi.JobWait{{Retry: true}}}},
		{"", jsapi.JobInfo{State: jsapi.JobDelayed, HeldBy: jsapi.HeldBySignal, Journal: journal, Waits: approval}},
		{earlier, jsapi.JobInfo{State: jsapi.JobDelayed, Attempts: 1, WaitingForSignal: "approval"}},
		{earlier, jsapi.JobInfo{State: jsapi.JobDelayed, Attempts: 1, Sleeping: true}},
		{earlier, jsapi.JobInfo{State: jsapi.JobReady, Journal: journal}},
		{earlier, jsapi.JobInfo{State: jsapi.JobRunning, Attempts: 2}},
		{earlier, jsapi.JobInfo{State: jsapi.JobCancelled, Journal: journal}},
	} {
		c.job.Errors = []jsapi.JobError{{Reason: jsapi.JobReasonNak, Text: "declined"}}
		if label, value := summarizeOutcome(&c.job); strings.TrimSpace(label+" "+value) != c.want {
			t.Errorf("%+v: got %q %q, want %q", c.job, label, value, c.want)
		}
		var last string
		describeErrors(&c.job, time.Now(), func(_, value string) { last += value })
		if strings.Contains(last, "earlier errors") == (c.want == current) {
			t.Errorf("%+v: job info shows %q", c.job, last)
		}
	}
}

func TestAWaitForASignalOffersToSendIt(t *testing.T) {
	t.Parallel()
	q := &queue{Client: &natsclient.Client{Flags: &natsclient.ClientFlags{}}, name: "Q"}
	waits := []jsapi.JobWait{{Name: "reminder"}, {Name: "approval", Signals: []string{"approval"}}}
	got := q.explain(t.Context(), &jsapi.JobInfo{Seq: 7, HeldBy: jsapi.HeldBySignal, Waits: waits})
	if !strings.Contains(got, "holdfast job signal Q 7 approval") {
		t.Errorf("got %q", got)
	}
}
