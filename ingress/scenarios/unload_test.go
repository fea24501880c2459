package scenarios_test

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/holdfast-mq/holdfast/ingress/jsapi"
)

// unloadS unloads S if that is safe, however recently it was used, and reports whether S is unloaded.
func (n *node) unloadS() (unloaded bool) {
	for range 2 { // the first attempt may record a cursor
		n.WithStream(func(st engineStream) {
			if st.Loaded() && st.Quiesce() {
				st.Unload()
			}
			unloaded = !st.Loaded() && !st.Loading()
		})
	}
	return unloaded
}

func (n *node) mustUnloadS() {
	n.T.Helper()
	if !n.unloadS() {
		n.T.Fatal("S stays loaded")
	}
}

func (n *node) loadedStreams() (count int) {
	e := n.Engine()
	e.Post(func() {
		for _, st := range streamsOf(e, "streams") {
			if st.Loaded() {
				count++
			}
		}
	})
	wait()
	return count
}

func TestIdleStreamsAreUnloadedDownToTheLimit(t *testing.T) {
	t.Parallel()
	const streams, limit = 20, 5
	inWorld(t, Config{MaxLoadedStreams: limit}, func(t *testing.T, n *node) {
		for i := range streams {
			name := fmt.Sprint("Q", i)
			must[jsapi.StreamCreateResponse](n, "STREAM.CREATE."+name, m{"name": name})
			n.Publish(name, "", "x")
		}
		if got := n.loadedStreams(); got != streams {
			t.Fatalf("%d streams are loaded right after their use, want %d", got, streams)
		}
		for range 6 {
			pass(unloadAfter / 2)
			n.Publish("Q0", "", "x")
		}
		if got, unloads := n.loadedStreams(), n.Server.Stats().Unloads; got != limit || unloads != streams-limit {
			t.Fatalf("%d streams are loaded after %d unloads, want %d and %d", got, unloads, limit, streams-limit)
		}
		for i := 1; i < streams; i++ {
			n.WantAck(n.Publish(fmt.Sprint("Q", i), "", "x"), fmt.Sprintf(`{"stream":"Q%d","seq":2}`, i))
			must[jsapi.SuccessResponse](n, fmt.Sprint("STREAM.DELETE.Q", i), nil)
		}
		pass(2 * unloadAfter)
		if got := n.loadedStreams(); got != 1 {
			t.Errorf("%d streams are loaded, want the one that is left", got)
		}
	})
}

func TestAStreamStaysLoadedWhileItIsNeeded(t *testing.T) {
	t.Parallel()
	inFlight := func(subject, body string) func(*node) func() {
		return func(n *node) func() {
			n.Term.Hold()
			n.Send(subject, "", body)
			return n.Term.Release
		}
	}
	configured := func(settings m) func(*node) func() {
		return func(n *node) func() {
			n.CreateConsumer("D", settings)
			return func() { must[jsapi.SuccessResponse](n, "CONSUMER.DELETE.S.D", nil) }
		}
	}
	for name, begin := range map[string]func(*node) (end func()){
		"uncommitted publish": inFlight("s.a", "x"),
		"uncommitted purge":   inFlight("$JS.API.STREAM.PURGE.S", `{"filter":"s.a"}`),
		"uncommitted pause":   inFlight("$JS.API.CONSUMER.PAUSE.S.C", `{"pause_until":"1999-01-01T00:00:00Z"}`),
		"uncommitted removal": inFlight("$JS.API.CONSUMER.DELETE.S.C", ""),
		"sweep after a purge": func(n *node) func() {
			end := inFlight("$JS.API.STREAM.PURGE.S", "")(n)
			n.Term.Commit()
			return end
		},
		"uncommitted ack": func(n *node) func() {
			reply := n.Deliveries(n.Pull("C", pullMany(1)))[0].Reply
			n.Term.Hold()
			n.Ack(reply, "+ACK")
			return n.Term.Release
		},
		"unacknowledged delivery": func(n *node) func() {
			reply := n.Deliveries(n.Pull("C", pullMany(1)))[0].Reply
			return func() { n.Ack(reply, "+ACK") }
		},
		"pull without expiry": func(n *node) func() {
			n.CreateConsumer("D", m{"filter_subject": "s.b", "ack_policy": "none"})
			n.Pull("D", `{"batch":1}`)
			return func() { n.Publish("s.b", "", "x") }
		},
		"push consumer":      configured(m{"deliver_subject": "out"}),
		"inactive threshold": configured(m{"inactive_threshold": time.Hour}),
		"cursor in memory":   configured(m{"mem_storage": true, "ack_policy": "none"}),
		"paused consumer":    configured(m{"pause_until": "2100-01-01T00:00:00Z"}),
		"original pace":      configured(m{"replay_policy": "original"}),
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			inWorld(t, Config{}, func(t *testing.T, n *node) {
				n.CreateStream(nil)
				n.CreateConsumer("C", nil)
				n.Publish("s.a", "", "x")
				n.mustUnloadS()
				end := begin(n)
				if n.unloadS() {
					t.Fatal("S was unloaded")
				}
				end()
				wait()
				n.mustUnloadS()
			})
		})
	}
}

func TestAJobQueueStaysLoaded(t *testing.T) {
	t.Parallel()
	inWorld(t, Config{}, func(t *testing.T, n *node) {
		n.CreateStream(m{"retention": "workqueue", "metadata": m{jsapi.MetaJobs: "true"}})
		if n.unloadS() {
			t.Error("S was unloaded")
		}
	})
}

func TestARejectedRedriveDoesNotKeepAStreamLoaded(t *testing.T) {
	t.Parallel()
	inWorld(t, Config{}, func(_ *testing.T, n *node) {
		n.CreateStream(nil)
		n.WantError(n.Send(redriveS, "", ""), jsapi.CodeBadRequest, "job queue")
		n.mustUnloadS()
	})
}

func TestMessagesOfAnUnloadedStreamExpireOnTime(t *testing.T) {
	t.Parallel()
	const life = 20 * time.Second
	for name, c := range map[string]struct {
		settings m
		header   string
	}{
		"max_age": {m{"max_age": life}, ""},
		"TTL":     {m{"allow_msg_ttl": true}, header("Nats-TTL", life.String())},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			inWorld(t, Config{}, func(t *testing.T, n *node) {
				n.CreateStream(c.settings)
				n.Publish("s.a", c.header, "x")
				n.mustUnloadS()
				pass(life - time.Millisecond)
				if got := n.storedMessages(); got != 1 {
					t.Fatalf("%d messages just before the end, want 1", got)
				}
				pass(2 * time.Millisecond)
				if got := n.storedMessages(); got != 0 {
					t.Errorf("%d messages just after the end, want 0", got)
				}
			})
		})
	}
}

// storedMessages counts the messages of S without loading it.
func (n *node) storedMessages() uint64 {
	n.T.Helper()
	state, err := storeView{Store: n.Group.Store}.StreamState(1)
	if err != nil {
		n.T.Fatal(err)
	}
	return state.Messages
}

func TestMessageIDsOfAnUnloadedStreamLastForTheirWindow(t *testing.T) {
	t.Parallel()
	inWorld(t, Config{}, func(t *testing.T, n *node) {
		n.CreateStream(m{"duplicate_window": time.Minute})
		n.Publish("s.a", header("Nats-Msg-Id", "a"), "x")
		n.Publish("s.a", "", "x")
		n.mustUnloadS()
		n.WantAck(n.Publish("s.a", header("Nats-Msg-Id", "a"), "x"), `{"stream":"S","seq":1,"duplicate": true}`)
		n.mustUnloadS()
		pass(time.Minute + time.Second)
		if _, ids, _, _, _, _ := n.Group.Rows(t); ids > 0 {
			t.Errorf("%d IDs after their window", ids)
		}
	})
}

func TestReportsFollowAStreamThroughUnloads(t *testing.T) {
	t.Parallel()
	inWorld(t, Config{}, func(t *testing.T, n *node) {
		n.CreateStream(nil)
		n.CreateConsumer("C", nil)
		for want := uint64(1); want <= 3; want++ {
			n.Publish("s.a", "", "x")
			n.mustUnloadS()
			report, err := n.Server.Report(t.Context(), 1, ReportQuery{})
			if err != nil {
				t.Fatal(err)
			}
			if s := report.Streams[0]; s.State.Msgs != want || s.Consumers[0].NumPending != want || n.loadedStreams() != 0 {
				t.Fatalf("report %+v with %d streams loaded, want %d messages and none", s, n.loadedStreams(), want)
			}
		}
		n.StreamState()
		n.WithStream(func(st engineStream) { // an unload between two steps of a report
			probe := st.Consumers().Probes()[0]
			st.Unload()
			if info, _ := probe.Read(0); probe.Gone() || info.NumPending != 3 {
				t.Errorf("gone: %v, pending: %d; want false and 3", probe.Gone(), info.NumPending)
			}
		})
	})
}

func TestDeletingAnUnloadedStreamAdvisesOfItsConsumers(t *testing.T) {
	t.Parallel()
	inWorld(t, Config{}, func(t *testing.T, n *node) {
		n.CreateStream(nil)
		n.CreateConsumer("C", nil)
		n.mustUnloadS()
		must[jsapi.SuccessResponse](n, "STREAM.DELETE.S", nil)
		if got := n.Reply(jsapi.SubjectConsumerDeleted + "S.C").Body; !strings.Contains(got, `"action":"delete"`) {
			t.Errorf("advisory: %s", got)
		}
	})
}
