package systemd

import (
	"context"
	"strings"
	"testing"
	"testing/synctest"
	"time"
	"unicode/utf8"
)

func TestAStartCompletesWhenReadyOrAfterLackingPeers(t *testing.T) {
	type step struct {
		after  time.Duration
		reason string
		want   string
	}
	for name, steps := range map[string][]step{
		"long catch-up": {
			{0, "alone", "STATUS=Waiting: alone"},
			{time.Second, "behind", "STATUS=Waiting: behind"},
			{time.Hour, "behind", "STATUS=Waiting: behind"},
			{time.Second, "alone", "STATUS=Waiting: alone"},
			{time.Second, "", "READY=1\nSTATUS=Ready"},
		},
		"first host": {
			{0, "alone", "STATUS=Waiting: alone"},
			{peerWait, "alone", "READY=1\nSTATUS=Waiting: alone"},
			{time.Second, "behind", "READY=1\nSTATUS=Waiting: behind"},
		},
		"stop during the start": {{time.Hour, "stopping", "STATUS=Waiting: stopping"}},
	} {
		synctest.Test(t, func(t *testing.T) {
			var current step
			r := reporter{hadPeers: time.Now(), node: Node{
				Readiness:  func() []string { return strings.Fields(current.reason) },
				LacksPeers: func(context.Context) bool { return current.reason == "alone" },
				Stopping:   func() bool { return current.reason == "stopping" },
			}}
			for _, current = range steps {
				<-time.After(current.after)
				if got := r.describeState(t.Context()); got != current.want {
					t.Errorf("%s, %+v: got %q", name, current, got)
				}
			}
		})
	}
}

func TestAStatusIsOneValidLine(t *testing.T) {
	got := toOneLine("n1\nREADY=1\x00" + strings.Repeat("é", 5000))
	if !strings.HasPrefix(got, "n1 READY=1 é") || !utf8.ValidString(got) || len(got) > 4000 {
		t.Errorf("got %q", got)
	}
}
