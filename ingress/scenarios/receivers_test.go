package scenarios_test

import (
	"context"
	"fmt"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/holdfast-mq/holdfast/ingress/engine/inboxes"
	"github.com/holdfast-mq/holdfast/ingress/ingresstest"
	"github.com/holdfast-mq/holdfast/ingress/jsapi"
	"github.com/holdfast-mq/holdfast/ingress/ports"
	"github.com/holdfast-mq/holdfast/ingress/ports/scope"
	"github.com/holdfast-mq/holdfast/storage/record"
)

const loopPull = `{"batch":1,"expires":30000000000,"idle_heartbeat":15000000000}`

// fakeReceivers has a subscription for every inbox until it is ended, with the count that the test sets.
type fakeReceivers struct {
	ingresstest.UncountedReceivers

	ended, counts sync.Map
	moved         sync.Map // inboxes that have their second subscription
	routes        sync.Map // subscriptions that are routed, if not all are
	server        string
	routed        bool
}

func (r *fakeReceivers) Server(subscription any) (string, bool) {
	_, routed := r.routes.Load(subscription)
	return r.server, r.routed || routed
}

func (r *fakeReceivers) Find(_, subject string) (any, bool) {
	if _, ended := r.ended.Load(subject); ended {
		return nil, false
	}
	if _, moved := r.moved.Load(subject); moved {
		return "second " + subject, true
	}
	return subject, true
}

func (r *fakeReceivers) subscribed(account, subject string) bool {
	_, reachable := r.Find(account, subject)
	return reachable
}

func (r *fakeReceivers) Received(subscription any) uint64 {
	stored, _ := r.counts.Load(subscription)
	count, _ := stored.(uint64)
	return count
}

func (r *fakeReceivers) end(inbox string, received uint64) {
	r.counts.Store(inbox, received)
	r.ended.Store(inbox, true)
}

// onEachKind runs a test with three messages for the consumer C, on each path that a delivery can take.
func onEachKind(t *testing.T, f func(t *testing.T, n *node, r *fakeReceivers)) {
	for name, tc := range map[string]struct {
		jobs       bool
		maxDeliver int
	}{"stream": {false, -1}, "stream with one attempt": {false, 1}, "job queue with one attempt": {true, 1}} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			r := &fakeReceivers{}
			inWorld(t, Config{Receivers: r}, func(t *testing.T, n *node) {
				if tc.jobs {
					n.CreateJobQueue(nil, nil)
				} else {
					n.CreateStream(nil)
				}
				n.CreateConsumer("C", m{"max_deliver": tc.maxDeliver})
				n.fill(3)
				f(t, n, r)
			})
		})
	}
}

// wantFirstAttempts checks what the next worker gets.
func (n *node) wantFirstAttempts(want ...uint64) {
	n.T.Helper()
	got := n.Deliveries(n.Pull("C", consumePull))
	seqs := n.Seqs(got)
	slices.Sort(seqs)
	if !slices.Equal(seqs, want) {
		n.T.Fatalf("the next worker got %v, want %v", seqs, want)
	}
	for _, d := range got {
		if ack, _ := jsapi.ParseAckReply(d.Reply); ack.Delivered != 1 {
			n.T.Errorf("message %d is delivered with count %d, want 1", ack.StreamSeq, ack.Delivered)
		}
	}
}

func TestPullWithoutSubscriberGetsNothing(t *testing.T) {
	t.Parallel()
	onEachKind(t, func(t *testing.T, n *node, r *fakeReceivers) {
		r.end("gone", 0)
		r.end("late", 0)
		pullThrough("gone", consumePull, n)
		pullThrough("late", `{"batch":1}`, n)
		if info := n.ConsumerInfo("C"); info.NumPending != 3 || info.NumAckPending != 0 {
			t.Fatalf("%d pending and %d ack pending, want 3 and 0", info.NumPending, info.NumAckPending)
		}
		r.ended.Delete("late")
		pass(time.Second)
		wantSeqs(t, n, "late", 1)
		pass(5 * time.Second)
		wantSeqs(t, n, "gone")
		n.wantFirstAttempts(2, 3)
	})
}

func TestWaitingPullLosesItsSubscriber(t *testing.T) {
	t.Parallel()
	onEachKind(t, func(t *testing.T, n *node, r *fakeReceivers) {
		worker := n.Pull("C", consumePull)
		pass(time.Second)
		r.end(worker, 3)
		n.fill(1)
		wantSeqs(t, n, worker, 1, 2, 3)
		n.wantFirstAttempts(4)
	})
}

func TestDeliveriesThatReachedNobodyAreTakenBack(t *testing.T) {
	t.Parallel()
	for name, tc := range map[string]struct {
		received    uint64
		resubscribe bool
		want        []uint64
	}{
		"none arrived":                         {0, false, []uint64{1, 2, 3}},
		"one arrived":                          {1, false, []uint64{2, 3}},
		"a fetch got all and unsubscribed":     {3, false, nil},
		"a new subscription may have got them": {0, true, nil},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			onEachKind(t, func(t *testing.T, n *node, r *fakeReceivers) {
				worker := n.Pull("C", `{"batch":3}`)
				wantSeqs(t, n, worker, 1, 2, 3)
				if r.end(worker, tc.received); tc.resubscribe {
					r.ended.Delete(worker)
				}
				pass(time.Second)
				n.wantFirstAttempts(tc.want...)
			})
		})
	}
}

func TestAStatusDoesNotHideALostDelivery(t *testing.T) {
	t.Parallel()
	// The first pull gets a delivery and the status "Batch Completed", and the second one two deliveries.
	for received, want := range [][]uint64{{1, 2, 3}, {2, 3}, {2, 3}, {3}, nil} {
		pull := func(nodes ...*node) {
			pullThrough("worker", `{"batch":1,"max_bytes":100000}`, nodes...)
			pullThrough("worker", `{"batch":2,"max_bytes":100000}`, nodes...)
		}
		onEachKind(t, func(_ *testing.T, n *node, r *fakeReceivers) {
			pull(n)
			r.end("worker", uint64(received))
			pass(time.Second)
			n.wantFirstAttempts(want...)
		})
		onTwoNodes(t, "hub2", func(n1, n2 *node, route, client *fakeReceivers) {
			n1.fill(3)
			pull(n1, n2)
			route.end("worker", 5)
			client.end("worker", uint64(received))
			pass(time.Second)
			n1.wantFirstAttempts(want...)
		})
	}
}

func TestDeliveriesThatReachedNobodyOnAnotherNodeAreTakenBack(t *testing.T) {
	t.Parallel()
	for name, tc := range map[string]struct {
		server   string
		received uint64
		want     []uint64
	}{
		"one arrived":                     {"hub2", 1, []uint64{2, 3}},
		"all arrived":                     {"hub2", 3, nil},
		"the worker has moved to another": {"hub3", 0, nil},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			onTwoNodes(t, tc.server, func(n1, n2 *node, route, client *fakeReceivers) {
				n1.fill(3)
				pullThrough("worker", `{"batch":3}`, n1, n2)
				route.end("worker", 3)
				client.end("worker", tc.received)
				pass(time.Second)
				n1.wantFirstAttempts(tc.want...)
			})
		})
	}
}

// A worker's subscription outlives leaders, so it has received messages that the route of this one has not.
func TestDeliveryIsTakenBackFromAWorkerWithEarlierMessages(t *testing.T) {
	t.Parallel()
	const earlier = 7
	pulls := map[string]string{"library": `{"batch":1,"holdfast_coalesce":true}`, "loop": loopPull, "fetch": `{"batch":1}`}
	for name, pull := range pulls {
		for received, want := range map[uint64][]uint64{earlier: {1}, earlier + 1: nil} {
			t.Run(fmt.Sprint(name, received), func(t *testing.T) {
				t.Parallel()
				onTwoNodes(t, "hub2", func(n1, n2 *node, route, client *fakeReceivers) {
					client.counts.Store("worker", uint64(earlier))
					pullThrough("worker", pull, n1, n2)
					pass(time.Second)
					n1.fill(1)
					route.end("worker", 1)
					client.end("worker", received)
					pass(time.Second)
					n1.wantFirstAttempts(want...)
				})
			})
		}
	}
}

// A former leader has seen the worker behind a route. Two subscriptions of its own clients could have overlapped.
func TestDeliveryIsTakenBackFromAWorkerThatMovedToAFormerLeader(t *testing.T) {
	t.Parallel()
	for wasRouted, want := range map[bool][]uint64{true: {1}, false: nil} {
		t.Run(fmt.Sprint(wasRouted), func(t *testing.T) {
			t.Parallel()
			onTwoNodes(t, "hub2", func(n1, n2 *node, route, client *fakeReceivers) {
				if wasRouted {
					client.routes.Store("worker", true)
				}
				pullThrough("worker", `{"batch":1}`, n2)
				client.moved.Store("worker", true)
				pullThrough("worker", `{"batch":1}`, n1, n2)
				n1.fill(1)
				route.end("worker", 1)
				client.end("worker", 0)
				pass(time.Second)
				n1.wantFirstAttempts(want...)
			})
		})
	}
}

// The nodes forget unused inboxes periodically, which may fall between a delivery and the leader's check of it.
func TestDeliveryIsTakenBackHoweverLongItsPullWaited(t *testing.T) {
	t.Parallel()
	const expires = 3*inboxes.Grace - 50*time.Millisecond
	for waited := 100 * time.Millisecond; waited < expires; waited += 200 * time.Millisecond {
		t.Run(waited.String(), func(t *testing.T) {
			t.Parallel()
			onTwoNodes(t, "hub2", func(n1, n2 *node, route, client *fakeReceivers) {
				pullThrough("worker", fmt.Sprintf(`{"batch":1,"expires":%d}`, expires), n1, n2)
				pass(waited)
				n1.fill(1)
				wantSeqs(n1.T, n1, "worker", 1)
				route.end("worker", 1)
				client.end("worker", 0)
				pass(time.Second)
				n1.wantFirstAttempts(1)
			})
		})
	}
}

// onTwoNodes runs a test with a job queue on n1 and its workers on n2. The route of n1 leads to the hub routeTo, and
// that of n2 is hub2.
func onTwoNodes(t *testing.T, routeTo string, f func(n1, n2 *node, route, client *fakeReceivers)) {
	var n2 *node
	route, client := &fakeReceivers{server: routeTo, routed: true}, &fakeReceivers{server: "hub2"}
	cfg := watching(new([]*node))
	cfg.Receivers, cfg.Subscribed = route, route.subscribed
	cfg.AskReceived = func(_ context.Context, group uint32, page []byte) [][]byte {
		reply, _ := n2.Server.CountReceived(group, page)
		return [][]byte{reply}
	}
	inWorld(t, cfg, func(_ *testing.T, n1 *node) {
		cfg.Receivers, cfg.Subscribed = client, client.subscribed
		n2 = n1.addNode("n2", cfg)
		n1.CreateJobQueue(nil, nil)
		n1.CreateConsumer("C", m{"max_deliver": 1})
		f(n1, n2, route, client)
	})
}

// resubscribingLink reports the inboxes in again as subscribed again, once.
type resubscribingLink struct {
	ports.Link
	again sync.Map
}

func (l *resubscribingLink) TakeResubscribed(subject string) bool {
	_, ok := l.again.LoadAndDelete(subject)
	return ok
}

// unknownReceivers cannot tell one subscription from another, so only the link knows of a reconnect.
type unknownReceivers struct{ fakeReceivers }

func (*unknownReceivers) Find(_, _ string) (any, bool) { return nil, true }

// A loop pulls when it reconnects, although it may be busy or have a pull waiting.
func TestReconnectedLoopKeepsOnePull(t *testing.T) {
	t.Parallel()
	inWorld(t, Config{Receivers: new(unknownReceivers)}, func(t *testing.T, n *node) {
		n.CreateStream(nil)
		n.CreateConsumer("C", nil)
		l := &resubscribingLink{Link: n.Hub.Leaf}
		n.Engine().Post(func() { n.Accounts().Get("A").Link = l })
		pullThrough("loop", loopPull, n)
		l.again.Store("loop", true)
		pullThrough("loop", loopPull, n)
		n.fill(3)
		wantSeqs(t, n, "loop")
		n.wantStatuses("loop", "408 Request Timeout Nats-Pending-Messages: 1 Nats-Pending-Bytes: 0")
		pullThrough("loop", loopPull, n, n)
		pass(time.Second)
		wantSeqs(t, n, "loop", 1)
	})
}

// The pull that a loop sent before it reconnected may have a delivery that waits for its commit.
func TestReconnectedLoopGetsNothingForItsEarlierPull(t *testing.T) {
	t.Parallel()
	onEachKind(t, func(t *testing.T, n *node, r *fakeReceivers) {
		n.Term.Hold()
		pullThrough("loop", loopPull, n)
		sent := len(n.Deliveries("loop")) // a stream with more attempts sends before the commit
		r.moved.Store("loop", true)
		pullThrough("loop", loopPull, n)
		n.Term.Release()
		pass(time.Second)
		if got := len(n.Deliveries("loop")); got != sent {
			t.Errorf("%d deliveries followed the end of the pull", got-sent)
		}
		if sent == 0 {
			n.wantFirstAttempts(1, 2, 3)
		}
	})
}

// A loop that read its wake-up while it was sending a pull counts no pull as open, and pulls at any further status.
func TestWokenLoopIsMadeToCheckItsCount(t *testing.T) {
	t.Parallel()
	for _, miscounted := range []bool{false, true} {
		t.Run(fmt.Sprint(miscounted), func(t *testing.T) {
			t.Parallel()
			r := &fakeReceivers{}
			cfg := watching(new([]*node))
			cfg.Receivers = r
			inWorld(t, cfg, func(t *testing.T, n *node) {
				n.CreateStream(nil)
				n.CreateConsumer("C", nil)
				pass(2 * collectFor)
				pullThrough("loop", loopPull, n)
				r.moved.Store("loop", true)
				pullThrough("loop", loopPull, n)
				n.fill(3)
				pass(10 * time.Second)
				pullThrough("loop", loopPull, n) // after its job
				pass(statusRoundTrip - mergeFor)
				wantSeqs(t, n, "loop")
				if miscounted {
					pullThrough("loop", loopPull, n)
				}
				pass(time.Second)
				wantSeqs(t, n, "loop", 1)
				n.wantStatuses("loop", "408 Request Timeout Nats-Pending-Messages: 1 Nats-Pending-Bytes: 0", "408 Request Timeout")
			})
		})
	}
}

// In a rolling restart the leader transfers its group, and then its busy workers reconnect.
func TestSuccessorNoticesThatABusyLoopHasReconnected(t *testing.T) {
	t.Parallel()
	var next *node
	r := &fakeReceivers{}
	cfg := watching(new([]*node))
	cfg.Receivers = r
	cfg.AwaitSuccessor = func(ctx context.Context, group uint32, term uint64, pulls bool) error {
		for !next.Server.Claim(group, term, pulls) && scope.Sleep(ctx, time.Millisecond) {
		}
		return ctx.Err()
	}
	cfg.PassWorkers = func(_ context.Context, group uint32, page []byte) error { return next.Server.WakeWorkers(group, page) }
	inWorld(t, cfg, func(t *testing.T, old *node) {
		old.CreateStream(nil)
		old.CreateConsumer("C", nil)
		old.fill(3)
		next = old.addNode("n2", cfg)
		pullThrough("busy", loopPull, old)
		r.counts.Store("busy", uint64(1))
		pass(2 * collectFor)
		x := &transferTest{old: old, next: next, begun: make(chan struct{}), result: make(chan error), done: make(chan error, 1)}
		x.start()
		x.stepDown()
		next.Lead()
		pullThrough("woken earlier", loopPull, old, old, next, next)
		pass(time.Second)
		wantSeqs(t, next, "woken earlier", 2)
		next.wantStatuses("woken earlier")
		next.wantStatuses("busy")
		r.moved.Store("busy", true)
		pullThrough("busy", loopPull, next)
		pass(time.Second)
		wantSeqs(t, next, "busy")
		next.wantStatuses("busy", "408 Request Timeout Nats-Pending-Messages: 1 Nats-Pending-Bytes: 0")
	})
}

func TestOneShotPullEndsAtItsHeartbeatWhileTheWindowIsFull(t *testing.T) {
	t.Parallel()
	inWorld(t, Config{}, func(t *testing.T, n *node) {
		n.CreateStream(nil)
		n.CreateConsumer("C", m{"max_ack_pending": 5})
		n.fill(30)
		worker := n.Pull("C", `{"batch":20,"no_wait":true,"expires":2000000000,"idle_heartbeat":100000000}`)
		for _, wait := range []time.Duration{100 * time.Millisecond, 5 * time.Second} {
			pass(wait)
			wantSeqs(t, n, worker, 1, 2, 3, 4, 5)
			n.wantStatuses(worker, "404 No Messages")
		}
	})
}

// A busy loop reads its wake-up after its job, when it has just pulled, and pulls a second time.
func TestWokenLoopGetsOneMessageForTwoPulls(t *testing.T) {
	t.Parallel()
	inWorld(t, Config{}, func(t *testing.T, n1 *node) {
		n1.CreateStream(nil)
		n1.CreateConsumer("C", nil)
		n1.fill(1)
		var alive []*node
		n2 := n1.addNode("n2", watching(&alive))
		alive = []*node{n2}
		pullThrough("busy", loopPull, n1, n2)
		pullThrough("idle", loopPull, n1, n2)
		n1.Crash()
		n2.TakeOver(n1.Node)
		n2.fill(5)
		pass(2 * claimWait)
		n2.wantStatuses("idle", leadershipChange("1"), "408 Request Timeout")
		pullThrough("idle", loopPull, n2) // may have crossed the status
		pass(2 * mergeFor)
		pullThrough("idle", loopPull, n2)
		pass(statusRoundTrip)
		wantSeqs(t, n2, "idle", 2)
		pass(12 * time.Second)
		pullThrough("busy", loopPull, n2, n2)
		pass(time.Second)
		wantSeqs(t, n2, "busy", 3)
		pullThrough("busy", loopPull, n2, n2) // later pulls are neither delayed nor merged
		wantSeqs(t, n2, "busy", 3, 4, 5)
	})
}

// A restarted node can win the election of a stream group before it has replayed the directory.
func TestLeaderWithAStaleDirectoryWakesWorkersAgain(t *testing.T) {
	t.Parallel()
	inWorld(t, Config{}, func(t *testing.T, n1 *node) {
		n1.CreateStream(nil)
		n1.CreateConsumer("C", nil)
		alive := []*node{n1.addNode("n3", watching(nil))}
		pullThrough("idle", consumePull, n1, alive[0])
		n1.Crash()
		n1.EndTerm()
		meta, replayed := n1.Meta, make(chan struct{})
		var rows map[string]record.MetaRow
		meta.Set(func() { rows, meta.All = meta.All, make(map[string]record.MetaRow) })
		cfg := watching(&alive)
		round := uint64(0)
		cfg.CollectWorkers = func(_ context.Context, group uint32, each func([]byte)) {
			round++
			page, _ := alive[0].Server.Workers(group, round)
			each(page)
		}
		cfg.ReadIndex = func(ctx context.Context, _ uint32) error {
			select {
			case <-replayed:
				return nil
			case <-ctx.Done():
				return ctx.Err()
			}
		}
		n2 := n1.addNode("n2", cfg)
		n2.TakeOver(n1.Node)
		pass(2 * claimWait)
		pullThrough("idle", consumePull, n2)
		pass(6 * time.Second)
		before := n2.statuses("idle")
		meta.Set(func() { meta.All = rows; meta.Notify() })
		close(replayed)
		pass(claimWait)
		n2.wantStatuses("idle", append(before, leadershipChange("10"), "408 Request Timeout")...)
	})
}
