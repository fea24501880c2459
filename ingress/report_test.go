package ingress

import (
	"context"
	"errors"
	"fmt"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"
	"github.com/google/go-cmp/cmp/cmpopts"

	"github.com/holdfast-mq/holdfast/ingress/jsapi"
	"github.com/holdfast-mq/holdfast/storage/record"
)

func (n *node) report(q ReportQuery) *GroupReport {
	n.w.t.Helper()
	r, err := n.srv.Report(n.w.t.Context(), 1, q)
	if err != nil {
		n.w.t.Fatal(err)
	}
	return r
}

// wantReported compares a report of the stream S with what the API says.
func (n *node) wantReported(got *StreamReport, consumers ...string) {
	n.w.t.Helper()
	if diff := cmp.Diff(n.state(), got.State); diff != "" {
		n.w.t.Errorf("state (-API +report):\n%s", diff)
	}
	var want []ConsumerReport
	for _, name := range consumers {
		want = append(want, ConsumerReport{ConsumerInfo: *n.consumerInfo(name)})
	}
	if diff := cmp.Diff(want, got.Consumers, cmpopts.IgnoreFields(jsapi.ConsumerInfo{}, "TimeStamp"),
		cmpopts.IgnoreFields(jsapi.ConsumerConfig{}, "Metadata")); diff != "" {
		n.w.t.Errorf("consumers (-API +report):\n%s", diff)
	}
}

func TestReportMatchesTheAPIWithoutLoadingAStream(t *testing.T) {
	t.Parallel()
	inWorld(t, Config{}, func(t *testing.T, n *node) {
		n.stream(nil)
		for i := range 9 {
			n.answer(n.publish(fmt.Sprintf("s.%d", i%3), "", "x"))
		}
		n.consumer("all", nil)
		n.consumer("filtered", m{"filter_subject": "s.1"})
		n.consumer("lasts", m{"deliver_policy": "last_per_subject", "filter_subject": "s.*"})
		n.consumer("paused", m{"pause_until": time.Now().Add(time.Hour)})
		must[jsapi.Response](n, "STREAM.MSG.DELETE.S", m{"seq": 7})
		got := n.deliveries(n.pull("all", `{"batch":4}`))
		n.ack(got[0].reply, "+ACK")
		n.ack(got[2].reply, "-NAK")
		n.pull("all", `{"batch":1}`)
		n.pull("filtered", `{"batch":1}`)
		pass(time.Second)
		n.failOver()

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
		s.Consumers[3].PauseRemaining = n.consumerInfo("paused").PauseRemaining
		n.wantReported(s, "all", "filtered", "lasts", "paused")

		n.pull("filtered", `{"batch":10}`)
		n.answer(n.publish("s.0", "", "x"))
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
			n.stream(nil)
			for range 5 {
				n.answer(n.publish("s.a", "", "x"))
			}
			n.consumer("C", m{"ack_wait": time.Minute})
			got := n.deliveries(n.pull("C", `{"batch":3}`))
			n.ack(got[0].reply, fmt.Sprintf(`-NAK {"delay":%d}`, time.Hour))
			pass(time.Second)
			if newLeader {
				n.failOver()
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
		n.jobQueue(nil, nil)
		n.consumer("W", nil)
		n.job("s.a")
		n.job("s.a")
		n.job("s.a", "Holdfast-Delay", "1h")
		n.fetch(1)
		n.failOver()
		s := &n.report(ReportQuery{}).Streams[0]
		if got := *s.Consumers[0].Holdfast; got != (jsapi.JobCounts{Ready: 1, Running: 1, Delayed: 1}) {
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
			{ReportQuery{Limit: 2, After: StreamName{Account: account, Name: "B"}}, "C", ""},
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
		n.stream(nil)
		resume := n.stall()
		ctx, cancel := context.WithTimeout(t.Context(), time.Second)
		defer cancel()
		if _, err := n.srv.Report(ctx, 1, ReportQuery{}); !errors.Is(err, context.DeadlineExceeded) {
			t.Errorf("stalled engine: %v", err)
		}
		resume()
		n.report(ReportQuery{})
		n.endTerm()
		if _, err := n.srv.Report(t.Context(), 1, ReportQuery{}); !errors.Is(err, record.ErrNotLeader) {
			t.Errorf("no term: %v", err)
		}
	})
}
