package scenarios_test

import (
	"context"
	"errors"
	"fmt"
	"reflect"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"
	"github.com/google/go-cmp/cmp/cmpopts"

	"github.com/holdfast-mq/holdfast/ingress/engine"
	"github.com/holdfast-mq/holdfast/ingress/jsapi"
	"github.com/holdfast-mq/holdfast/storage/record"
)

func (n *node) report(q ReportQuery) *engine.GroupReport {
	n.T.Helper()
	r, err := n.Server.Report(n.T.Context(), 1, q)
	if err != nil {
		n.T.Fatal(err)
	}
	return r
}

// wantReported compares a report of the stream S with what the API says.
func (n *node) wantReported(got *engine.StreamReport, consumers ...string) {
	n.T.Helper()
	if diff := cmp.Diff(n.StreamState(), got.State); diff != "" {
		n.T.Errorf("state (-API +report):\n%s", diff)
	}
	var want []engine.ConsumerReport
	for _, name := range consumers {
		want = append(want, engine.ConsumerReport{ConsumerInfo: *n.ConsumerInfo(name)})
	}
	if diff := cmp.Diff(want, got.Consumers, cmpopts.IgnoreFields(jsapi.ConsumerInfo{}, "TimeStamp"),
		cmpopts.IgnoreFields(jsapi.ConsumerConfig{}, "Metadata")); diff != "" {
		n.T.Errorf("consumers (-API +report):\n%s", diff)
	}
}

func TestReportMatchesTheAPIWithoutLoadingAStream(t *testing.T) {
	t.Parallel()
	inWorld(t, Config{}, func(t *testing.T, n *node) {
		n.CreateStream(nil)
		for i := range 9 {
			n.Reply(n.Publish(fmt.Sprintf("s.%d", i%3), "", "x"))
		}
		n.CreateConsumer("all", nil)
		n.CreateConsumer("filtered", m{"filter_subject": "s.1"})
		n.CreateConsumer("lasts", m{"deliver_policy": "last_per_subject", "filter_subject": "s.*"})
		n.CreateConsumer("paused", m{"pause_until": time.Now().Add(time.Hour)})
		must[jsapi.Response](n, "STREAM.MSG.DELETE.S", m{"seq": 7})
		got := n.Deliveries(n.Pull("all", `{"batch":4}`))
		n.Ack(got[0].Reply, "+ACK")
		n.Ack(got[2].Reply, "-NAK")
		n.Pull("all", `{"batch":1}`)
		n.Pull("filtered", `{"batch":1}`)
		pass(time.Second)
		n.FailOver()

		idle := n.report(ReportQuery{})
		if n.loadedStreams() != 0 {
			t.Error("the report loaded the stream")
		}
		s := &idle.Streams[0]
		if c := s.Consumers[0]; c.NumPending != 4 || c.NumAckPending != 3 || c.NumRedelivered != 1 {
			t.Errorf("consumer %+v", c)
		}
		if age := s.Age(idle.Now); age < time.Second {
			t.Errorf("age %v", age)
		}
		s.Consumers[3].PauseRemaining = n.ConsumerInfo("paused").PauseRemaining
		n.wantReported(s, "all", "filtered", "lasts", "paused")

		n.Pull("filtered", `{"batch":10}`)
		n.Reply(n.Publish("s.0", "", "x"))
		s = &n.report(ReportQuery{}).Streams[0]
		if s.Consumers[1].NumWaiting != 1 || s.State.Msgs != 9 {
			t.Errorf("after a pull and a publish: %+v", s)
		}
		n.wantReported(s, "all", "filtered", "lasts", "paused")
	})
}

// The alert for a queue without workers depends on these counts.
func TestReportCountsOnlyHeldMessagesAsRunning(t *testing.T) {
	t.Parallel()
	for _, newLeader := range []bool{false, true} { // a new leader reports from the rows, without loading the stream
		inWorld(t, Config{}, func(t *testing.T, n *node) {
			n.CreateStream(nil)
			for range 5 {
				n.Reply(n.Publish("s.a", "", "x"))
			}
			n.CreateConsumer("C", m{"ack_wait": time.Minute})
			got := n.Deliveries(n.Pull("C", `{"batch":3}`))
			n.Ack(got[0].Reply, fmt.Sprintf(`-NAK {"delay":%d}`, time.Hour))
			pass(time.Second)
			if newLeader {
				n.FailOver()
			}
			for _, want := range []struct {
				after            time.Duration
				running, waiting uint64
			}{{0, 2, 2}, {10 * time.Minute, 0, 4}, {time.Hour, 0, 5}} {
				pass(want.after)
				c := n.report(ReportQuery{}).Streams[0].Consumers[0]
				if c.Running() != want.running || c.Waiting() != want.waiting || c.NumAckPending != 3 {
					t.Errorf("new leader %t: %d running, %d waiting, %d unacknowledged; want %+v and 3",
						newLeader, c.Running(), c.Waiting(), c.NumAckPending, want)
				}
			}
		})
	}
}

func TestReportCountsJobs(t *testing.T) {
	t.Parallel()
	inWorld(t, Config{}, func(t *testing.T, n *node) {
		n.CreateJobQueue(nil, nil)
		n.CreateConsumer("W", nil)
		n.PublishJob("s.a")
		n.PublishJob("s.a")
		n.PublishJob("s.a", "Holdfast-Delay", "1h")
		n.Fetch(1)
		n.FailOver()
		s := &n.report(ReportQuery{}).Streams[0]
		if got := *s.Consumers[0].Holdfast; !reflect.DeepEqual(got, jsapi.JobCounts{Ready: 1, Running: 1, Delayed: 1}) {
			t.Errorf("counts %+v", got)
		}
		n.wantReported(s, "W")
	})
}

func TestReportSelectsAndPages(t *testing.T) {
	t.Parallel()
	inWorld(t, Config{}, func(t *testing.T, n *node) {
		for _, name := range []string{"C", "A", "B"} {
			must[jsapi.StreamCreateResponse](n, "STREAM.CREATE."+name, m{"name": name})
		}
		account := n.report(ReportQuery{}).Streams[0].Account
		for _, tt := range []struct {
			q          ReportQuery
			want, next string
		}{
			{ReportQuery{}, "ABC", ""},
			{ReportQuery{Limit: 2}, "AB", "B"},
			{ReportQuery{Limit: 2, After: engine.StreamName{Account: account, Name: "B"}}, "C", ""},
			{ReportQuery{Stream: "B"}, "B", ""},
			{ReportQuery{Account: account, Stream: "B"}, "B", ""},
			{ReportQuery{Account: account, Stream: "D"}, "", ""},
			{ReportQuery{Account: "other"}, "", ""},
		} {
			r, got := n.report(tt.q), ""
			for _, s := range r.Streams {
				got += s.Name
			}
			if got != tt.want || r.Next.Name != tt.next {
				t.Errorf("%+v: got %q and next %q, want %q and %q", tt.q, got, r.Next.Name, tt.want, tt.next)
			}
		}
	})
}

func TestReportEndsWithItsContextOrTheTerm(t *testing.T) {
	t.Parallel()
	inWorld(t, Config{}, func(t *testing.T, n *node) {
		n.CreateStream(nil)
		resume := n.Stall()
		ctx, cancel := context.WithTimeout(t.Context(), time.Second)
		defer cancel()
		if _, err := n.Server.Report(ctx, 1, ReportQuery{}); !errors.Is(err, context.DeadlineExceeded) {
			t.Errorf("stalled engine: %v", err)
		}
		resume()
		n.report(ReportQuery{})
		n.EndTerm()
		if _, err := n.Server.Report(t.Context(), 1, ReportQuery{}); !errors.Is(err, record.ErrNotLeader) {
			t.Errorf("no term: %v", err)
		}
	})
}
