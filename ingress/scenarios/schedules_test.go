package scenarios_test

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/holdfast-mq/holdfast/ingress/jsapi"
	"github.com/holdfast-mq/holdfast/storage/record"
)

// scheduled returns the header of a schedule whose target is s.out. Virtual time begins at 2000-01-01T00:00:00Z.
func scheduled(pattern string, more ...string) string {
	return header(append([]string{jsapi.HdrSchedule, pattern, jsapi.HdrScheduleTarget, "s.out"}, more...)...)
}

func cancelling(subject string) string {
	return header(jsapi.HdrScheduler, subject, jsapi.HdrScheduleNext, jsapi.ScheduleNextPurge)
}

func (n *node) wantStoredAt(seq uint64, subject, hdr, body string) {
	n.T.Helper()
	got := must[jsapi.MsgGetResponse](n, "STREAM.MSG.GET.S", m{"seq": seq}).Message
	if got.Subject != subject || string(got.Header) != hdr || string(got.Data) != body {
		n.T.Fatalf("message %d is %s %q %q, want %s %q %q", seq, got.Subject, got.Header, got.Data, subject, hdr, body)
	}
}

func (n *node) wantFirings(stored, duplicate, rejected uint64) {
	n.T.Helper()
	if s, d, r := n.Server.Firings(); s != stored || d != duplicate || r != rejected {
		n.T.Fatalf("%d firings stored, %d duplicate, %d rejected; want %d, %d, %d", s, d, r, stored, duplicate, rejected)
	}
}

func TestAOneTimeScheduleIsReplacedByItsMessage(t *testing.T) {
	t.Parallel()
	inWorld(t, Config{}, func(_ *testing.T, n *node) {
		n.CreateStream(m{"allow_msg_schedules": true, "allow_msg_ttl": true})
		h := scheduled("@at 2000-01-01T00:01:00Z", "A", "b", jsapi.HdrMsgID, "id", jsapi.HdrExpectedStream, "S",
			jsapi.HdrTTL, "never", jsapi.HdrScheduleTTL, "1m")
		n.Publish("s.plan", h, "x")
		n.wantStoredAt(1, "s.plan", strings.TrimSuffix(h, "\r\n")+"Nats-Rollup: sub\r\n\r\n", "x")
		n.FailOver()
		pass(time.Until(time.Date(2000, 1, 1, 0, 1, 0, 0, time.UTC)) - time.Millisecond)
		n.WantStored(1)
		pass(2 * time.Millisecond)
		n.WantStored(2)
		n.wantStoredAt(2, "s.out", header("A", "b", jsapi.HdrScheduler, "s.plan", jsapi.HdrScheduleNext, "purge", jsapi.HdrTTL, "1m"), "x")
		pass(time.Minute)
		n.WantStored()
		n.WantIdle()
	})
}

func TestEachFiringHappensOnce(t *testing.T) {
	t.Parallel()
	inWorld(t, Config{}, func(_ *testing.T, n *node) {
		n.CreateStream(m{"allow_msg_schedules": true})
		n.Publish("s.plan", scheduled("*/10 * * * * *", jsapi.HdrScheduleTimeZone, "Europe/Berlin"), "x")
		pass(11 * time.Second)
		n.FailOver()
		n.Term.Hold()
		pass(10 * time.Second)
		n.Term.Reject(record.ErrRefused) // the firing is planned again
		n.Term.Release()
		pass(time.Second)
		n.FailOver()
		pass(time.Second)
		n.WantStored(1, 2, 3)
		n.EndTerm()
		pass(40 * time.Second) // four firings are missed
		n.Lead()
		pass(time.Second)
		n.WantStored(1, 2, 3, 4)
		for seq, next := range map[uint64]string{2: "00:20", 3: "00:30", 4: "01:10"} {
			n.wantStoredAt(seq, "s.out", header(jsapi.HdrScheduler, "s.plan", jsapi.HdrScheduleNext, "2000-01-01T01:"+next+"+01:00"), "x")
		}
		n.wantFirings(3, 0, 0)
	})
}

func TestAScheduleSamplesItsSource(t *testing.T) {
	t.Parallel()
	inWorld(t, Config{}, func(_ *testing.T, n *node) {
		n.CreateStream(m{"allow_msg_schedules": true, "subject_transform": m{"src": "s.out", "dest": "s.moved"}})
		n.Publish("s.plan", scheduled("0 * * * * *", jsapi.HdrScheduleSource, "s.in", jsapi.HdrScheduleRollup, "sub"), "default")
		pass(time.Minute + time.Second)
		added := func(minute int) []string {
			return []string{jsapi.HdrScheduler, "s.plan", jsapi.HdrScheduleNext, fmt.Sprintf("2000-01-01T00:%02d:00Z", minute), jsapi.HdrRollup, "sub"}
		}
		n.wantStoredAt(2, "s.moved", header(added(2)...), "default")
		n.Publish("s.in", "", "old")
		n.Publish("s.in", header("A", "b", jsapi.HdrMsgID, "id"), "new")
		pass(time.Minute)
		n.WantStored(1, 3, 4, 5)
		n.wantStoredAt(5, "s.moved", header(append([]string{"A", "b"}, added(3)...)...), "new")
	})
}

func TestAScheduleEnds(t *testing.T) {
	t.Parallel()
	call := func(verb, body string) func(*node) { return func(n *node) { n.Call("STREAM."+verb+".S", body) } }
	for name, tc := range map[string]struct {
		ttl  string
		end  func(*node)
		left []uint64
	}{
		"deleted":                  {"never", call("MSG.DELETE", `{"seq":1}`), []uint64{2}},
		"purged":                   {"never", call("PURGE", `{"filter":"s.plan"}`), []uint64{2}},
		"all purged":               {"never", call("PURGE", ""), nil},
		"cancelled":                {"never", func(n *node) { n.Publish("s.other", cancelling("s.plan"), "") }, []uint64{2, 3}},
		"replaced":                 {"never", func(n *node) { n.Publish("s.plan", scheduled("@at 1999-01-01T00:00:00Z"), "") }, []uint64{2, 4}},
		"superseded":               {"never", func(n *node) { n.Publish("s.plan", "", "") }, []uint64{1, 2, 3}},
		"superseded, then expired": {"50", func(n *node) { n.Publish("s.plan", "", "") }, []uint64{2, 3}},
		"expired":                  {"25", func(*node) {}, []uint64{2, 3}},
		"sealed": {
			"never", call("UPDATE", `{"name":"S","subjects":["s.>"],"allow_msg_schedules":true,"allow_msg_ttl":true,"sealed":true}`),
			[]uint64{1, 2},
		},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			inWorld(t, Config{}, func(t *testing.T, n *node) {
				n.CreateStream(m{"allow_msg_schedules": true, "allow_msg_ttl": true})
				n.Publish("s.plan", scheduled("@every 10s", jsapi.HdrTTL, tc.ttl), "x")
				pass(15 * time.Second)
				tc.end(n)
				pass(time.Minute)
				n.WantStored(tc.left...)
				if left := n.timerSeqs(); len(left) > 0 {
					t.Errorf("the timers of %v are left", left)
				}
			})
		})
	}
}

func TestSchedulesFireWhileExpiryIsPaused(t *testing.T) {
	t.Parallel()
	inWorld(t, Config{AgesTrusted: func(uint32) bool { return false }}, func(_ *testing.T, n *node) {
		n.CreateStream(m{"allow_msg_schedules": true})
		n.Publish("s.plan", scheduled("@every 2s"), "x")
		pass(3 * time.Second)
		n.WantStored(1, 2)
	})
}

func TestALongPurgeDoesNotRepeatAFiring(t *testing.T) {
	t.Parallel()
	inWorld(t, Config{}, func(_ *testing.T, n *node) {
		const purged = 1100 // more than one step
		n.CreateStream(m{"allow_msg_schedules": true})
		for range purged {
			n.Hub.Client.Inject(Msg{Subject: "s.a"})
		}
		n.Publish("s.plan", scheduled("@every 10s"), "x")
		pass(15 * time.Second)
		n.Call("STREAM.PURGE.S", `{"keep":2}`)
		pass(time.Second)
		n.WantStored(purged+1, purged+2)
		pass(5 * time.Second)
		n.WantStored(purged+1, purged+2, purged+3)
	})
}

func TestARejectedFiringIsCounted(t *testing.T) {
	t.Parallel()
	inWorld(t, Config{}, func(_ *testing.T, n *node) {
		n.CreateStream(m{"allow_msg_schedules": true, "max_msg_size": 200})
		n.Publish("s.in", "", strings.Repeat("x", 200))
		n.Publish("s.often", scheduled("@every 50s", jsapi.HdrScheduleSource, "s.in"), "")
		n.Publish("s.once", scheduled("@at 2000-01-01T00:00:30Z", jsapi.HdrScheduleSource, "s.in"), "")
		pass(time.Minute)
		n.WantStored(1, 2, 3)
		n.wantFirings(0, 0, 2)
		n.Publish("s.in", "", "small")
		pass(time.Minute)
		n.WantStored(1, 2, 4, 5, 6) // the one-time schedule was tried again
		n.wantFirings(2, 0, 2)
	})
}

func TestBadSchedulesAreRejected(t *testing.T) {
	t.Parallel()
	inWorld(t, Config{}, func(_ *testing.T, n *node) {
		n.CreateStream(nil)
		for _, h := range []string{scheduled("@daily"), scheduled("x"), cancelling("s.b"), header(jsapi.HdrScheduleTimeZone, "x")} {
			n.WantError(n.Publish("s.a", h, ""), jsapi.CodeMessageSchedulesDisabled, "")
		}
		n.Call("STREAM.UPDATE.S", `{"name":"S","subjects":["s.>"],"allow_msg_schedules":true,"max_msg_size":200}`)
		n.Publish("s.plain", "", "")
		to := func(target string) string {
			return header(jsapi.HdrSchedule, "@daily", jsapi.HdrScheduleTarget, target)
		}
		daily := func(name, value string) string { return scheduled("@daily", name, value) }
		for code, headers := range map[jsapi.ErrCode][]string{
			jsapi.CodeMessageSchedulesPatternInvalid:  {scheduled("x"), scheduled("0 0 0 30 2 *")},
			jsapi.CodeMessageSchedulesTimeZoneInvalid: {daily(jsapi.HdrScheduleTimeZone, "x"), daily(jsapi.HdrScheduleTimeZone, "")},
			jsapi.CodeMessageSchedulesTTLInvalid:      {daily(jsapi.HdrScheduleTTL, "0")},
			jsapi.CodeMessageTTLDisabled:              {daily(jsapi.HdrScheduleTTL, "1m")},
			jsapi.CodeMessageSchedulesRollupInvalid:   {daily(jsapi.HdrScheduleRollup, "all"), daily(jsapi.HdrRollup, "all")},
			jsapi.CodeMessageSchedulesTargetInvalid:   {to(""), to("s.a"), to("s.*"), to("t.a"), to("s.a b")},
			jsapi.CodeMessageSchedulesSourceInvalid: {
				daily(jsapi.HdrScheduleSource, "s.a"), daily(jsapi.HdrScheduleSource, "s.out"),
				daily(jsapi.HdrScheduleSource, "s.>"), daily(jsapi.HdrScheduleSource, "t.a"),
			},
			jsapi.CodeMessageSchedulesSchedulerInvalid: {
				cancelling("s.a"), cancelling("s.*"), cancelling("s.plain"), cancelling(""), header(jsapi.HdrScheduler, "s.b"),
			},
			jsapi.CodeStreamMessageExceedsMaximum: {daily("A", strings.Repeat("x", 200-len(daily("A", ""))))},
			jsapi.CodeBadRequest:                  {daily(jsapi.HdrHoldfastAck, "leader")},
		} {
			for _, h := range headers {
				n.WantError(n.Publish("s.a", h, ""), code, "")
			}
		}
		n.WantStored(1)
	})
}

func TestPublishesPassABacklogOfFirings(t *testing.T) {
	t.Parallel()
	inWorld(t, Config{}, func(t *testing.T, n *node) {
		const total = 1500
		n.CreateStream(m{"allow_msg_schedules": true})
		for i := range total {
			n.Hub.Client.Inject(Msg{Subject: fmt.Sprint("s.", i), Header: []byte(scheduled("0 1 * * * *"))})
		}
		pass(time.Minute - time.Second)
		n.Term.Hold()
		pass(2 * time.Second)
		inbox := n.Publish("s.plain", "", "x")
		for len(n.Hub.Leaf.To(inbox)) == 0 {
			n.Term.Commit()
		}
		if fired := n.Group.Messages(t) - total - 1; fired == 0 || fired >= total {
			t.Fatalf("the publish was acknowledged after %d firings, want it among them", fired)
		}
		n.Term.Release()
		pass(time.Minute)
		n.wantFirings(total, 0, 0)
	})
}
