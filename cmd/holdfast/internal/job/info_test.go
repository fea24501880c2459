package job

import (
	"os"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/holdfast-mq/holdfast/cmd/holdfast/internal/natsclient"
	"github.com/holdfast-mq/holdfast/ingress/jsapi"
)

func readSource(t *testing.T, path string) string {
	t.Helper()
	text, err := os.ReadFile("../../../../" + path)
	if err != nil {
		t.Fatal(err)
	}
	return string(text)
}

// The constants are read from their source, so that a new one cannot be missing from a list in this test.
func TestEveryReasonAndHoldHasAText(t *testing.T) {
	t.Parallel()
	q := &queue{Client: &natsclient.Client{Flags: &natsclient.ClientFlags{}}, name: "Q"}
	console := readSource(t, "cmd/node/internal/console/web/describe.js")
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
