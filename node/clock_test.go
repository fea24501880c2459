package node

import (
	"context"
	"encoding/json"
	"net/http"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"
	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"
	"go.uber.org/zap"
	"go.uber.org/zap/zaptest/observer"

	"github.com/holdfast-mq/holdfast/node/admin"
	"github.com/holdfast-mq/holdfast/node/cluster"
	"github.com/holdfast-mq/holdfast/testenv/poll"
)

// TestAgesWaitForTheClock: while the group's clock says that nothing may be deleted by age,
// nothing is, and then it is.
func TestAgesWaitForTheClock(t *testing.T) {
	t.Parallel()
	n := startNode(t, func(*Config) {})
	nc, err := nats.Connect(n.ClientURL())
	if err != nil {
		t.Fatal(err)
	}
	defer nc.Close()
	js, err := jetstream.New(nc)
	if err != nil {
		t.Fatal(err)
	}
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	age := time.Second
	s, err := js.CreateStream(ctx, jetstream.StreamConfig{
		Name: "S", Subjects: []string{"s"}, MaxAge: age, Duplicates: age,
	})
	if err != nil {
		t.Fatal(err)
	}
	c := n.host.Group(1).Clock()
	now, runs := c.Now()
	if shared := n.clocks.Now(); !runs || time.Duration(shared-now).Abs() > time.Second || !n.clocks.AgesTrusted(1) {
		t.Fatalf("runs: %t, group 0 is %v ahead, trusted: %t", runs, time.Duration(shared-now), n.clocks.AgesTrusted(1))
	}
	if n.clocks.AgesTrusted(99) {
		t.Error("a group that is not there has a clock")
	}
	c.Observe(now, time.Hour) // what a leader says whose clock was corrected
	if _, err := js.Publish(ctx, "s", nil); err != nil {
		t.Fatal(err)
	}
	<-time.After(3 * age)
	if info, err := s.Info(ctx); err != nil || info.State.Msgs != 1 || n.clocks.AgesTrusted(1) {
		t.Fatalf("%v, %v: want the message kept", info, err)
	}
	c.Accept()
	for {
		info, err := s.Info(ctx)
		if err != nil {
			t.Fatal(err)
		}
		if info.State.Msgs == 0 {
			return
		}
		<-time.After(age / 10)
	}
}

var aDuration = regexp.MustCompile(`\b(\d+h)?\d+m\d+s\b`)

// TestAcceptClock: an operator hears of a wait before messages are deleted by age, and ends it.
func TestAcceptClock(t *testing.T) {
	t.Parallel()
	n := startNode(t, nil)
	health := func() (h admin.Health) {
		t.Helper()
		status, body := ask(t, n, http.MethodGet, "/healthz")
		if err := json.Unmarshal([]byte(body), &h); err != nil || status != http.StatusOK || !h.OK {
			t.Fatalf("/healthz: %d %s", status, body)
		}
		return h
	}
	if h := health(); len(h.Notes) > 0 {
		t.Fatalf("notes of a new node: %q", h.Notes)
	}
	now, _ := n.host.Group(1).Clock().Now()
	n.host.Group(1).Clock().Observe(now-int64(2*time.Hour), time.Hour) // what a restored clock that is behind looks like
	want := []string{
		"group 1: its clock is … behind the wall clocks; it will be corrected in …, or now by holdfast cluster accept-clock",
		"group 1: expiry by age is paused for …, or until holdfast cluster accept-clock confirms the wall clocks",
	}
	var notes []string
	var left []time.Duration // the last two go on while the test does
	for _, note := range health().Notes {
		notes = append(notes, aDuration.ReplaceAllStringFunc(note, func(s string) string {
			d, err := time.ParseDuration(s)
			if err != nil {
				t.Error(err)
			}
			left = append(left, d.Round(time.Minute))
			return "…"
		}))
	}
	if diff := cmp.Diff(want, notes); diff != "" {
		t.Errorf("notes (-want +got):\n%s", diff)
	}
	if diff := cmp.Diff([]time.Duration{2 * time.Hour, 10 * time.Minute, time.Hour}, left); diff != "" {
		t.Errorf("times in the notes (-want +got):\n%s", diff)
	}
	status, body := ask(t, n, http.MethodPost, "/accept-clock")
	var accepted []cluster.AcceptedClock
	if err := json.Unmarshal([]byte(body), &accepted); err != nil || status != http.StatusOK || len(accepted) != 2 {
		t.Fatalf("/accept-clock: %d %s", status, body)
	}
	if by := time.Duration(accepted[1].CorrectedNS); accepted[1].Group != 1 || by.Round(time.Minute) != 2*time.Hour {
		t.Errorf("group %d corrected by %v, want group 1 by 2h", accepted[1].Group, by)
	}
	if h := health(); len(h.Notes) > 0 || !n.clocks.AgesTrusted(1) {
		t.Errorf("afterwards: notes %q, trusted %t", h.Notes, n.clocks.AgesTrusted(1))
	}
}

func TestAClockThatIsAheadIsReportedUntilItIsRewound(t *testing.T) {
	t.Parallel()
	core, logs := observer.New(zap.WarnLevel)
	n := startNode(t, func(cfg *Config) { cfg.Logger = zap.New(core) })
	now, _ := n.host.Group(1).Clock().Now()
	n.host.Group(1).Clock().Observe(now+int64(time.Hour), 0)
	const warning = "group 1: its clock is 1h0m0s ahead of the wall clocks"
	reports := func() (count int) {
		for path, text := range map[string]string{
			"/healthz": warning, "/availability": warning, "/metrics": "\nholdfast_clock_warnings 1\n",
		} {
			if _, body := ask(t, n, http.MethodGet, path); strings.Contains(body, text) {
				count++
			}
		}
		return count
	}
	if got := reports(); got != 3 {
		t.Errorf("%d of 3 routes report the clock", got)
	}
	poll.For(t, "a warning in the log", func() bool { return logs.FilterMessage("a clock is wrong").Len() == 1 })

	status, body := ask(t, n, http.MethodPost, "/accept-clock/backwards")
	var accepted []cluster.AcceptedClock
	if err := json.Unmarshal([]byte(body), &accepted); err != nil || status != http.StatusOK || len(accepted) != 2 {
		t.Fatalf("/accept-clock/backwards: %d %s", status, body)
	}
	if accepted[0].OffsetNS != 0 || time.Duration(accepted[1].OffsetNS).Round(time.Minute) != time.Hour {
		t.Errorf("got %+v, want an offset of an hour for group 1 alone", accepted)
	}
	if got := reports(); got != 0 {
		t.Errorf("%d routes still report the clock", got)
	}
}
