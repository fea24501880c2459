package scenarios_test

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/holdfast-mq/holdfast/ingress"
	"github.com/holdfast-mq/holdfast/ingress/engine/request"
	"github.com/holdfast-mq/holdfast/ingress/jsapi"
	"github.com/holdfast-mq/holdfast/ingress/ports/scope"
	"github.com/holdfast-mq/holdfast/ingress/stream/publish"
)

const (
	consumePull = `{"batch":10,"expires":30000000000,"idle_heartbeat":15000000000}`
	nextSubject = "$JS.API.CONSUMER.MSG.NEXT.S.C"
)

// transferTest is a leader with stream S and consumer C, and the node that it transfers to.
type transferTest struct {
	old, next *node
	begun     chan struct{} // closed when Raft is asked to transfer
	result    chan error    // what Raft replies
	done      chan error    // what Transfer returns

	passWorkers bool // the successor ends the open pulls
}

func inTransfer(t *testing.T, f func(t *testing.T, x *transferTest)) {
	t.Helper()
	inTransferTo(t, unreachableSuccessors{}, f)
}

// successors are the nodes that may take the publishes of a transfer.
type successors interface {
	Announce(ctx context.Context, group uint32, page []byte)
	Pass(ctx context.Context, group uint32, page []byte) error
}

// unreachableSuccessors take no publishes.
type unreachableSuccessors struct{}

func (unreachableSuccessors) Announce(context.Context, uint32, []byte) {}

func (unreachableSuccessors) Pass(context.Context, uint32, []byte) error {
	return errors.ErrUnsupported
}

func inTransferTo(t *testing.T, to successors, f func(t *testing.T, x *transferTest)) {
	t.Helper()
	x := &transferTest{}
	cfg := Config{AnnounceHandover: to.Announce, PassHandover: to.Pass}
	cfg.PassWorkers = func(_ context.Context, group uint32, page []byte) error {
		if !x.passWorkers {
			return errors.ErrUnsupported
		}
		return x.next.Server.WakeWorkers(group, page)
	}
	inWorld(t, cfg, func(t *testing.T, n *node) {
		n.CreateStream(nil)
		n.CreateConsumer("C", nil)
		var alive []*node
		x.old, x.next = n, n.addNode("n2", watching(&alive))
		alive = []*node{x.next}
		x.begun, x.result, x.done = make(chan struct{}), make(chan error), make(chan error, 1)
		pass(5 * time.Second) // until the leader has collected the workers, and so knows all pulls
		f(t, x)
	})
}

func (x *transferTest) start() {
	go func() {
		x.done <- x.old.Server.Transfer(x.old.T.Context(), 1, func(context.Context) error {
			close(x.begun)
			return <-x.result
		})
	}()
	wait()
}

// stepDown ends the old term; nobody leads afterwards.
func (x *transferTest) stepDown() {
	x.old.EndTerm()
	x.result <- nil
	wait()
}

// statuses returns the status headers sent to an inbox, each on one line.
func (n *node) statuses(inbox string) []string {
	var out []string
	for _, s := range n.Hub.Leaf.To(inbox) {
		if s.Subject == "" {
			out = append(out, strings.Join(strings.Fields(strings.TrimPrefix(s.Header, "NATS/1.0")), " "))
		}
	}
	return out
}

func (n *node) wantStatuses(inbox string, want ...string) {
	n.T.Helper()
	if got := n.statuses(inbox); !slices.Equal(got, want) {
		n.T.Fatalf("%s sent %q to %s, want %q", n.Name, got, inbox, want)
	}
}

func leadershipChange(messages string) string {
	return "409 Leadership Change Nats-Pending-Messages: " + messages + " Nats-Pending-Bytes: 0"
}

func TestTransferEndsPullsOnceTheSuccessorServes(t *testing.T) {
	t.Parallel()
	inTransfer(t, func(t *testing.T, x *transferTest) {
		worker := x.old.Pull("C", consumePull)
		pullThrough(worker, consumePull, x.next) // the worker is a client of the successor
		x.start()
		x.stepDown()
		if got := x.old.Hub.Client.Inject(Msg{Subject: nextSubject, Reply: worker, Data: []byte(consumePull)}); got != 2 {
			t.Fatalf("a pull between the terms reached %d subscriptions, want those of the old leader and its watcher", got)
		}
		fetch := x.old.Pull("C", `{"batch":3,"expires":1000000000}`)
		pass(300 * time.Millisecond)
		x.old.wantStatuses(worker)
		x.next.Lead()
		pass(2 * routeGrace)
		x.old.wantStatuses(worker, leadershipChange("20"), "408 Request Timeout")
		x.old.wantStatuses(fetch, leadershipChange("3"))
		if err := <-x.done; err != nil {
			t.Fatal(err)
		}
		if got := x.old.Hub.Client.Inject(Msg{Subject: nextSubject, Reply: worker}); got != 1 {
			t.Fatalf("the old leader has %d subscriptions for pulls, want only that of its watcher", got)
		}
		pass(time.Minute)
		x.next.wantStatuses(worker) // a second status would make the worker pull twice
	})
}

// A status would end the fetch while the successor is delivering to it.
func TestTransferLeavesPullsThatReachedTheSuccessor(t *testing.T) {
	t.Parallel()
	inTransfer(t, func(t *testing.T, x *transferTest) {
		x.passWorkers = true
		const fetch = `{"batch":3,"expires":30000000000}`
		x.start()
		x.stepDown()
		pullThrough("between", fetch, x.old, x.next)
		x.next.Lead()
		pullThrough("both", fetch, x.old, x.next)
		pass(time.Second)
		x.next.wantStatuses("between", leadershipChange("3"))
		x.next.wantStatuses("both")
		x.old.wantStatuses("between")
		x.old.wantStatuses("both")
	})
}

// A worker that the first transfer has woken pulls again during the second, and that pull reaches neither leader.
func TestTransferRightAfterAnotherWakesTheWorkersOfEveryNode(t *testing.T) {
	t.Parallel()
	inWorld(t, Config{}, func(t *testing.T, n1 *node) {
		n1.CreateStream(nil)
		n1.CreateConsumer("C", nil)
		var alive []*node
		third, home := n1.addNode("n3", watching(&alive)), n1.addNode("n4", watching(&alive))
		cfg := watching(&alive)
		cfg.AwaitSuccessor = func(ctx context.Context, group uint32, term uint64, pulls bool) error {
			for !third.Server.Claim(group, term, pulls) && scope.Sleep(ctx, time.Millisecond) {
				continue
			}
			return ctx.Err()
		}
		second := n1.addNode("n2", cfg)
		alive = []*node{second, third, home}
		pass(time.Second)
		n1.EndTerm()
		second.Server.Claim(1, 1, true) // as n1 does in a planned transfer
		second.Lead()
		pass(200 * time.Millisecond)

		x := &transferTest{old: second, begun: make(chan struct{}), result: make(chan error), done: make(chan error, 1)}
		x.start()
		x.stepDown()
		pullThrough("worker", consumePull, home)
		third.Lead()
		pass(time.Second)
		third.wantStatuses("worker", leadershipChange("10"), "408 Request Timeout")
	})
}

// directSuccessor implements Successors for a group with one other voter.
type directSuccessor struct {
	srv  *ingress.Server
	deaf bool // it misses the announcement
}

func (d directSuccessor) Announce(_ context.Context, group uint32, page []byte) {
	if !d.deaf {
		_ = d.srv.Handover(group, page) // an error shows in Pass
	}
}

func (d directSuccessor) Pass(_ context.Context, group uint32, page []byte) error {
	return d.srv.Handover(group, page)
}

func publishThrough(reply string, nodes ...*node) {
	for _, n := range nodes {
		n.Hub.Client.Inject(Msg{Subject: "s.a", Reply: reply, Data: []byte("x")})
	}
	wait()
}

func TestTransferPassesPublishesOnInOrderWithOneReplyEach(t *testing.T) {
	t.Parallel()
	to := &directSuccessor{}
	inTransferTo(t, to, func(t *testing.T, x *transferTest) {
		to.srv = x.next.Server
		x.start()
		publishThrough("during", x.old)
		x.stepDown()
		publishThrough("", x.old)
		x.next.Lead()
		publishThrough("both", x.old, x.next)
		publishThrough("slow", x.old)
		pass(2 * routeGrace)
		publishThrough("slow", x.next)
		publishThrough("after", x.next)
		for inbox, seq := range map[string]string{"during": "1", "both": "3", "slow": "4", "after": "5"} {
			x.next.WantAck(inbox, `{"stream":"S","seq":`+seq+`}`)
		}
		pass(time.Minute)
		for _, inbox := range []string{"during", "both", "slow", "after"} {
			if n := len(x.old.Hub.Leaf.To(inbox)) + len(x.next.Hub.Leaf.To(inbox)); n != 1 {
				t.Errorf("%d replies to %q, want 1", n, inbox)
			}
		}
		if st := x.next.StreamState(); st.Msgs != 5 {
			t.Fatalf("%d messages, want 5", st.Msgs)
		}
	})
}

func TestTransferLosesNoPublishWithoutAReplySubject(t *testing.T) {
	t.Parallel()
	for name, tc := range map[string]struct {
		identical bool
		repeats   uint64
	}{"distinct": {false, 0}, "identical": {true, 3}} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			to := &directSuccessor{}
			inTransferTo(t, to, func(t *testing.T, x *transferTest) {
				to.srv = x.next.Server
				var sent uint64
				publishTen := func(leaders ...*node) { // within the time that both leaders are subscribed
					for range 10 {
						sent++
						data := "same"
						if !tc.identical {
							data = fmt.Sprint(sent)
						}
						for _, n := range leaders {
							n.Hub.Client.Inject(Msg{Subject: "s.a", Data: []byte(data)})
						}
						pass(routeGrace / 10)
					}
				}
				x.start()
				publishTen(x.old)
				x.stepDown()
				publishTen(x.old)
				x.next.Lead()
				publishTen(x.old, x.next)
				publishTen(x.next)
				pass(time.Second)
				publishTen(x.next)
				if stored := x.next.StreamState().Msgs; stored < sent || stored > sent+tc.repeats {
					t.Fatalf("%d of %d publishes are stored", stored, sent)
				}
			})
		})
	}
}

func TestSuccessorThatMissedTheAnnouncementStoresNothingTwice(t *testing.T) {
	t.Parallel()
	to := &directSuccessor{deaf: true}
	inTransferTo(t, to, func(t *testing.T, x *transferTest) {
		to.srv = x.next.Server
		x.start()
		x.stepDown()
		publishThrough("between", x.old)
		x.next.Lead()
		publishThrough("both", x.old, x.next)
		x.next.WantAck("both", `{"stream":"S","seq":1}`)
		pass(time.Second)
		x.old.WantError("between", jsapi.CodeClusterNotAvail, publish.TextUnknown)
		if st := x.next.StreamState(); st.Msgs != 1 {
			t.Fatalf("%d messages, want 1", st.Msgs)
		}
	})
}

func TestTransferCommitsWhatIsInFlightAndNeverStoresLaterPublishes(t *testing.T) {
	t.Parallel()
	inTransfer(t, func(t *testing.T, x *transferTest) {
		x.old.Term.Hold()
		inFlight := x.old.Publish("s.a", "", "before")
		x.start()
		during := x.old.Publish("s.a", "", "during")
		select {
		case <-x.begun:
			t.Fatal("the transfer began with a publish in flight")
		default:
		}
		x.old.Term.Release()
		<-x.begun
		x.old.WantAck(inFlight, `{"stream":"S","seq":1}`)
		x.stepDown()
		between := x.old.Publish("s.a", "", "between")
		x.next.Lead()
		pass(unknownAfter)
		x.old.WantNoReply(between, "the successor's PubAck comes first")
		pass(2 * routeGrace)
		for _, inbox := range []string{during, between} {
			x.old.WantError(inbox, jsapi.CodeClusterNotAvail, publish.TextUnknown)
		}
		if st := x.next.StreamState(); st.Msgs != 1 {
			t.Fatalf("%d messages, want only the one that was in flight", st.Msgs)
		}
		if got := x.old.Hub.Client.Forwarded(); len(got) != 0 {
			t.Fatalf("forwarded %+v", got)
		}
	})
}

func TestTransferDoesNotOvertakeAPurgeOnItsWayToTheSuccessor(t *testing.T) {
	t.Parallel()
	inTransfer(t, func(t *testing.T, x *transferTest) {
		must[jsapi.PurgeResponse](x.old, "STREAM.PURGE.S", nil)
		purged := time.Now()
		x.old.fill(1)
		x.start()
		<-x.begun
		if waited := time.Since(purged); waited < routeGrace {
			t.Fatalf("the transfer began %v after the purge", waited)
		}
		late := x.old.Send("$JS.API.STREAM.PURGE.S", "", "")
		pass(2 * request.RetryEvery)
		x.old.WantError(late, jsapi.CodeClusterNotAvail, "")
		x.stepDown()
		x.next.Lead()
		if st := x.next.StreamState(); st.Msgs != 1 {
			t.Fatalf("%d messages, want the one after the first purge", st.Msgs)
		}
	})
}

func TestTransferPassesAcksOn(t *testing.T) {
	t.Parallel()
	inTransfer(t, func(t *testing.T, x *transferTest) {
		x.old.fill(2)
		got := x.old.Deliveries(x.old.Pull("C", `{"batch":2}`))
		x.start()
		x.old.Ack(got[0].Reply, "+ACK")
		x.stepDown()
		confirmed := x.old.Send(got[1].Reply, "", "+ACK")
		x.next.Lead()
		pass(2 * routeGrace)
		for _, m := range x.old.Hub.Client.Forwarded() {
			x.next.Hub.Client.Inject(m)
		}
		wait()
		x.next.Reply(confirmed)
		x.old.WantNoReply(confirmed, "only the successor commits it")
		if info := x.next.ConsumerInfo("C"); info.NumAckPending != 0 || info.AckFloor.Stream != 2 {
			t.Fatalf("%+v, want both messages acknowledged", info)
		}
	})
}

func TestFailedTransferResumes(t *testing.T) {
	t.Parallel()
	inTransfer(t, func(t *testing.T, x *transferTest) {
		x.start()
		worker := x.old.Pull("C", consumePull)
		parked := x.old.Publish("s.a", "", "x")
		x.old.WantNoReply(parked, "the transfer may succeed")
		refused := errors.New("no voter is caught up")
		x.result <- refused
		if err := <-x.done; !errors.Is(err, refused) {
			t.Fatalf("Transfer returned %v", err)
		}
		wait()
		x.old.WantAck(parked, `{"stream":"S","seq":1}`)
		if got := x.old.Seqs(x.old.Deliveries(worker)); !slices.Equal(got, []uint64{1}) {
			t.Fatalf("delivered %v, want the parked message", got)
		}
		x.old.wantStatuses(worker)
	})
}

func TestTransferWithoutASuccessorStillReplies(t *testing.T) {
	t.Parallel()
	inTransfer(t, func(t *testing.T, x *transferTest) {
		x.start()
		x.stepDown()
		worker, between := x.old.Pull("C", consumePull), x.old.Publish("s.a", "", "x")
		pass(time.Duration(x.old.Config().Plan.Timeout))
		x.old.wantStatuses(worker, leadershipChange("10"), "408 Request Timeout")
		x.old.WantError(between, jsapi.CodeClusterNotAvail, publish.TextUnknown)
	})
}

func TestStepDown(t *testing.T) {
	t.Parallel()
	var asked []string
	cfg := Config{Voters: func(uint32) int { return 3 }, StepDown: func(_ context.Context, _ uint32, to string) error {
		asked = append(asked, to)
		if to == "n9" {
			return errors.New("n9 is not a voter")
		}
		return nil
	}}
	inWorld(t, cfg, func(t *testing.T, n *node) {
		n.CreateStream(nil)
		n.CreateConsumer("C", nil)
		must[jsapi.SuccessResponse](n, "STREAM.LEADER.STEPDOWN.S", nil)
		must[jsapi.SuccessResponse](n, "CONSUMER.LEADER.STEPDOWN.S.C", m{"placement": m{"preferred": "n2"}})
		for _, tc := range []struct {
			call, body string
			code       jsapi.ErrCode
			text       string
		}{
			{"STREAM.LEADER.STEPDOWN.S", `{"placement":{"preferred":"n9"}}`, jsapi.CodeClusterNotAvail, "n9 is not a voter"},
			{"STREAM.LEADER.STEPDOWN.S", `{"placement":{"tags":["a"]}}`, jsapi.CodeBadRequest, "placement.preferred"},
			{"STREAM.LEADER.STEPDOWN.none", "", jsapi.CodeStreamNotFound, ""},
			{"CONSUMER.LEADER.STEPDOWN.S.none", "", jsapi.CodeConsumerNotFound, ""},
		} {
			n.WantError(n.Send("$JS.API."+tc.call, "", tc.body), tc.code, tc.text)
		}
		if !slices.Equal(asked, []string{"", "n2", "n9"}) {
			t.Fatalf("transfers to %q", asked)
		}
	})
}

func TestATransferEndsJobWaits(t *testing.T) {
	t.Parallel()
	inTransfer(t, func(_ *testing.T, x *transferTest) {
		n := x.old
		must[jsapi.StreamCreateResponse](n, "STREAM.CREATE.Q", m{"name": "Q", "retention": "workqueue", "metadata": m{jsapi.MetaJobs: "true"}})
		n.PublishJob("Q")
		inbox := n.Send("$JS.API.JOB.INFO.Q", "", `{"seq":1,"wait":"30s"}`)
		pass(10 * time.Second)
		x.start()
		x.stepDown()
		x.next.Lead()
		pass(time.Second)
		n.WantError(inbox, jsapi.CodeClusterNotAvail, "")
	})
}
