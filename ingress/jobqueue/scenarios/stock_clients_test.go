package scenarios_test

import (
	"strings"
	"testing"
	"time"

	"github.com/holdfast-mq/holdfast/ingress/jsapi"
	"github.com/holdfast-mq/holdfast/ingress/jsapi/declare"
)

func TestJSONAfterANakIsAnErrorUnlessItIsOnlyADelay(t *testing.T) {
	t.Parallel()
	const backoff = -1
	for argument, want := range map[string]struct {
		delay  time.Duration
		isText bool
	}{
		`{"error":"rate limited"}`:           {backoff, true},
		`{}`:                                 {backoff, true},
		`{"delay":null}`:                     {backoff, true},
		`{"delay":"soon"}`:                   {backoff, true},
		`{"delay":5000000000,"error":"429"}`: {5 * time.Second, true},
		`{"delay":5000000000}`:               {5 * time.Second, false},
		`{"Delay": 5000000000}`:              {5 * time.Second, false},
		`5s`:                                 {5 * time.Second, false},
	} {
		withHistory(t, Config{}, nil, func(t *testing.T, n *node) {
			must[jsapi.SuccessResponse](n, "JOB.CONFIGURE.S", m{"consumer": m{jsapi.MetaRetryBase: "1h", jsapi.MetaRetryMax: "1h"}})
			n.PublishJob("s.a")
			n.confirm(n.WantJobs(1)[0], "-NAK "+argument, "")
			job := n.wantHeld(1, jsapi.JobDelayed, jsapi.HeldByTime)
			delay := job.Due.Sub(job.Errors[0].Time)
			shortBackoff := want.delay == backoff && delay < time.Minute
			wrongDelay := want.delay != backoff && delay.Round(time.Second) != want.delay
			if shortBackoff || wrongDelay {
				t.Errorf("%s: delayed by %v", argument, delay)
			}
			text := job.Errors[0].Text
			lostText := want.isText && text != argument
			unexpectedText := !want.isText && text != ""
			if lostText || unexpectedText {
				t.Errorf("%s: the error is %q", argument, text)
			}
		})
	}
}

func TestSilenceAfterANonASCIIHeaderNamesTheSetting(t *testing.T) {
	t.Parallel()
	withHistory(t, Config{}, nil, func(t *testing.T, n *node) {
		const remedy = "holdfast queue edit S --consumer W --ascii-headers"
		for _, key := range []string{"müller", "miller", "köhler"} {
			n.PublishJob("s.a", jsapi.HdrJobKey, key)
		}
		n.confirm(n.WantJobs(1, 2, 3)[2], "+WPI", "") // its worker could read it
		if got := n.ConsumerInfo("W").Holdfast.Warnings; got != nil {
			t.Errorf("warnings before any lease has expired: %s", got)
		}
		<-time.After(time.Minute)
		for seq, want := range map[uint64]bool{1: true, 2: false, 3: false} {
			if text := n.jobCall("INFO", m{"seq": seq}).Errors[0].Text; strings.Contains(text, remedy) != want {
				t.Errorf("job %d has the error %q", seq, text)
			}
		}
		if got := n.ConsumerInfo("W").Holdfast.Warnings; !strings.Contains(strings.Join(got, "\n"), remedy) {
			t.Errorf("warnings %q", got)
		}
	})
}

func TestSecondsInPlaceOfNanosecondsGetAWarning(t *testing.T) {
	t.Parallel()
	withHistory(t, Config{}, nil, func(t *testing.T, n *node) {
		for ackWait, want := range map[time.Duration]string{30: "only 30ns", 30_000: "only 30µs", time.Second: ""} {
			for source, warnings := range map[string][]string{
				"configure": must[struct{ Warnings []string }](n, "JOB.CONFIGURE.S", m{"consumer": m{"ack_wait": ackWait}}).Warnings,
				"declare":   must[declare.Response](n, "JOB.DECLARE.S", nil).Warnings,
				"info":      n.ConsumerInfo("W").Holdfast.Warnings,
			} {
				if got := strings.Join(warnings, ""); !strings.Contains(got, want) || (got == "") != (want == "") {
					t.Errorf("ack_wait %d: %s warns %q", ackWait, source, got)
				}
			}
		}
	})
}
