package engine

import (
	"bytes"
	"encoding/gob"
	"maps"
	"slices"
	"time"

	"go.uber.org/zap"

	"github.com/holdfast-mq/holdfast/ingress/engine/inboxes"
	"github.com/holdfast-mq/holdfast/ingress/engine/pullwatch"
	"github.com/holdfast-mq/holdfast/ingress/jsapi"
	"github.com/holdfast-mq/holdfast/ingress/ports"
	"github.com/holdfast-mq/holdfast/ingress/stream/consumer"
)

// handlePull handles a pull request.
func (e *Engine) handlePull(ev *event) {
	if ev.stream.Paused && e.transit.divert(ev) { // it comes from the pull gate
		return
	}
	st, m := ev.stream, ev.msg
	q, err := jsapi.ParseNextRequest(m.Data)
	if !ev.passedGate {
		ev.passedGate = true
		e.mgr.counts.pulls.Add(1)
		if m.Reply == "" || st.Gone {
			return
		}
		e.recordPull(st.account, m, &q)
		st.arrival.recordPull(st, m.Reply, &q)
		if e.pullGate.holdPull(ev, &q) {
			return
		}
	}
	if st.quarantined != "" {
		st.account.NoResponders(m.Subject, m.Reply) // as without a leader
		return
	}
	// A pull needs no lease: it waits in its consumer, which ends it if the term ends.
	if e.deferUntilLoaded(st, ev) || st.Gone || !e.loadStream(st) {
		return
	}
	st.consumers.Pull(&consumer.Pull{Subject: m.Subject, Reply: m.Reply, Header: m.Header, Request: q, Err: err})
}

// handleAck handles an acknowledgement or the reply to a flow control request.
func (e *Engine) handleAck(ev *event) {
	st, m := ev.stream, ev.msg
	if e.deferUntilLoaded(st, ev) {
		return
	}
	e.mgr.counts.acks.Add(countAcks(m))
	// An ack needs no lease: the work is done, and the reply waits for the commit.
	if st.Gone || !e.loadStream(st) {
		return // not recorded: the client retries, or the message is redelivered
	}
	if !st.consumers.FlowReply(m.Subject, m.Reply, m.Header) {
		st.consumers.Ack(m.Subject, m.Reply, m.Header, m.Data)
	}
}

// endLatePull ends a pull that arrived after the end of the term.
func (st *stream) endLatePull(m *ports.Msg) {
	st.account.Send(m.Reply, jsapi.AppendStatus(nil, jsapi.StatusLeadershipChange), nil)
}

// askReceived implements consumer.Config.AskReceived.
func (e *Engine) askReceived(asked []consumer.RoutedSubscription, done func(received map[int]uint64)) {
	mgr := e.mgr
	var queries []pullwatch.ReceivedQuery
	for i, sub := range asked {
		// The other node knows the subscription of the last pull. Without a new pull, a later one is not the same.
		in := inboxes.Inbox{Account: sub.Account, Subject: sub.Inbox}
		if pulled, _ := mgr.Watcher.Registry(e.group).Tracked(in); pulled == sub.Subscription {
			server, _ := mgr.cfg.Receivers().Server(sub.Subscription)
			queries = append(queries, pullwatch.ReceivedQuery{ID: i, Inbox: in, Server: server, Open: sub.Open})
		}
	}
	for some := range slices.Chunk(queries, pullwatch.PageSize) {
		e.tasks.Go(func() {
			var page bytes.Buffer
			_ = gob.NewEncoder(&page).Encode(some) // encoding plain values into memory cannot fail
			for _, reply := range mgr.cfg.AskReceived(e.ctx, e.group, page.Bytes()) {
				var received map[int]uint64
				if err := gob.NewDecoder(bytes.NewReader(reply)).Decode(&received); err != nil {
					e.Log.Warn("cannot decode a node's delivery counts; lost deliveries wait for ack_wait", zap.Error(err))
					continue
				}
				e.Post(func() { done(received) })
			}
		})
	}
}

const (
	// mergeFor is how long the first pull of a woken loop waits for a second one, which replaces it.
	mergeFor = 50 * time.Millisecond
	// statusRoundTrip is how long after its status a loop is served at the earliest. The first pull may have crossed it.
	statusRoundTrip = 250 * time.Millisecond
	// recountAfter is how long after its last pull a woken loop is made to check its count again.
	recountAfter = 10 * time.Millisecond
	// sweepLoopsEvery is how often woken loops without a subscriber are forgotten.
	sweepLoopsEvery = time.Minute
	// maxExpired is how many pulls in a row are ended early because their inbox was subscribed again.
	maxExpired = 3
	// subscriberEvery is how often a pull polls for the subscriber of its inbox, for up to inboxes.Grace.
	subscriberEvery = 20 * time.Millisecond
	// maxAwaitingBytes bounds the pulls that wait for a subscriber. Further ones are passed to their consumer.
	maxAwaitingBytes = 4 << 20
)

// pullGate holds back the pulls that would get a message which no worker is ready to process. It belongs to the engine's
// goroutine.
//
// A pull whose inbox has no subscriber waits for one, because the subscription may be on its way, and is then dropped.
//
// A loop is a worker that pulls one message at a time, with heartbeats. To wake it is to send it a status that ends its
// pull, so that it pulls again. After a crash the leader cannot know whether a loop is idle or busy, so it wakes each. A
// busy loop reads that status after its job, when it has just pulled, and pulls a second time. From then on it would buffer
// a job whose lease it does not renew. The two pulls are therefore merged.
//
// A busy loop also pulls when it reconnects. That pull is ended at once, which wakes the loop in the same way.
//
// If nats.go reads a status while it is sending a pull, it skips the next pull and counts none as open. After its next job
// it would ask for two. So a woken loop gets one more status, without counts, at which only such a loop pulls.
type pullGate struct {
	e             *Engine
	woken         map[inboxes.Inbox]*wokenLoop
	sweeping      bool
	awaiting      map[*event]struct{}
	awaitingBytes int
}

// wokenLoop is a loop that was sent a status and has not been served since.
type wokenLoop struct {
	pull    *event    // waits for mergeFor
	status  time.Time // when the last one was sent
	expired int       // see maxExpired
	recount bool      // the status without counts is still to be sent
}

func newPullGate(e *Engine) *pullGate {
	return &pullGate{e: e, woken: make(map[inboxes.Inbox]*wokenLoop), awaiting: make(map[*event]struct{})}
}

// holdPull reports whether the gate has taken a pull. The gate passes it to Engine.handlePull later, or drops it.
func (g *pullGate) holdPull(ev *event, q *jsapi.NextRequest) bool {
	a := ev.stream.account
	in := inboxes.Inbox{Account: a.Name, Subject: ev.msg.Reply}
	subscription, reachable := a.FindReceiver(in.Subject)
	if p := pullwatch.Describe(q); pullwatch.IsLoop(p) {
		if g.reconnected(inboxes.Worker{Inbox: in, Pull: p}, subscription) && g.expirePulls(ev.stream, in, ev.msg.Subject) {
			return true
		}
		if g.woken[in] == nil && g.mayInheritLoops() {
			g.woken[in] = &wokenLoop{}
		}
		if loop := g.woken[in]; loop != nil {
			g.mergePull(in, loop, *ev)
			return true
		}
	} else if loop := g.woken[in]; loop != nil && loop.pull == nil {
		delete(g.woken, in)
	}
	if reachable || g.awaitingBytes >= maxAwaitingBytes {
		return false
	}
	held := *ev
	g.awaiting[&held] = struct{}{}
	g.awaitingBytes += held.size()
	g.awaitSubscriber(&held)
	return true
}

// mayInheritLoops reports whether a predecessor may have woken loops that it has not yet reported.
func (g *pullGate) mayInheritLoops() bool {
	return time.Since(g.e.Began) < collectFor && g.e.mgr.Rules.Voters(g.e.group) > 1
}

// expectPull notes that a loop is about to get a status that makes it pull.
func (g *pullGate) expectPull(in inboxes.Inbox) *wokenLoop {
	if g.woken[in] == nil {
		g.woken[in] = &wokenLoop{}
	}
	if !g.sweeping {
		g.sweeping = true
		g.e.Later(sweepLoopsEvery, g.sweepLoops)
	}
	loop := g.woken[in]
	loop.pull = nil // the status ends the pull
	loop.status = time.Now()
	loop.recount = true
	return loop
}

func (g *pullGate) mergePull(in inboxes.Inbox, loop *wokenLoop, pull event) {
	loop.pull = &pull
	wait := max(mergeFor, statusRoundTrip-time.Since(loop.status))
	if loop.recount {
		wait = recountAfter
	}
	g.e.Later(wait, func() {
		switch {
		case loop.pull != &pull:
		case loop.recount:
			loop.status, loop.recount = time.Now(), false
			pull.stream.account.Send(in.Subject, jsapi.AppendStatus(nil, jsapi.StatusRequestTimeout), nil)
			g.mergePull(in, loop, pull)
		default:
			delete(g.woken, in)
			g.e.handlePull(&pull)
		}
	})
}

// reconnected reports whether the inbox of a loop was subscribed again. It trusts the link only about an inbox that is
// new to this leader, because the link lags and misses subscriptions that overlap.
func (g *pullGate) reconnected(w inboxes.Worker, subscription any) bool {
	mgr := g.e.mgr
	moved, known := mgr.Watcher.Registry(g.e.group).Moved(w, subscription, time.Now())
	newSubscription := mgr.Accounts.Get(w.Inbox.Account).Link.TakeResubscribed(w.Inbox.Subject) && !known
	return newSubscription || moved
}

// rememberSubscription notes the subscription of a loop that another node has reported.
func (g *pullGate) rememberSubscription(w inboxes.Worker) {
	mgr := g.e.mgr
	if subscription, _ := mgr.Accounts.Get(w.Inbox.Account).FindReceiver(w.Inbox.Subject); subscription != nil {
		w.Pull.Batch = 1
		w.Pull.Stale, w.Pull.Served = false, false
		w.Pull.Keep = pullwatch.KeepInbox
		mgr.Watcher.Registry(g.e.group).Moved(w, subscription, time.Now())
	}
}

// expirePulls ends the pulls of a loop at once, and reports whether it did.
func (g *pullGate) expirePulls(st *stream, in inboxes.Inbox, subject string) bool {
	loop := g.expectPull(in)
	loop.expired++
	if loop.expired > maxExpired {
		return false
	}
	st.consumers.DropPulls(subject, in.Subject)
	st.account.Send(in.Subject, jsapi.AppendPendingStatus(nil, jsapi.StatusRequestTimeout, 1, 0), nil)
	return true
}

func (g *pullGate) awaitSubscriber(ev *event) {
	g.e.Later(subscriberEvery, func() {
		_, reachable := ev.stream.account.FindReceiver(ev.msg.Reply)
		if !reachable && time.Since(ev.at) < inboxes.Grace {
			g.awaitSubscriber(ev)
			return
		}
		delete(g.awaiting, ev)
		g.awaitingBytes -= ev.size()
		if reachable {
			g.e.handlePull(ev)
		}
	})
}

func (g *pullGate) sweepLoops() {
	maps.DeleteFunc(g.woken, func(in inboxes.Inbox, loop *wokenLoop) bool {
		return loop.pull == nil && !g.e.mgr.Watcher.MaySubscribe(in)
	})
	g.sweeping = len(g.woken) > 0
	if g.sweeping {
		g.e.Later(sweepLoopsEvery, g.sweepLoops)
	}
}

// waitingPulls returns the pulls that wait, at the end of the term.
func (g *pullGate) waitingPulls() (pulls []event) {
	for ev := range g.awaiting {
		pulls = append(pulls, *ev)
	}
	for _, loop := range g.woken {
		if loop.pull != nil {
			pulls = append(pulls, *loop.pull)
		}
	}
	return pulls
}

// addLoops adds the loops without an open pull to the list for the successor, which has to notice when they reconnect and
// to merge the pulls of those that were woken.
func (g *pullGate) addLoops(pulls pullwatch.OpenPulls) {
	mgr := g.e.mgr
	for in, loop := range g.woken {
		if _, open := pulls[in]; !open && loop.pull == nil && mgr.Watcher.MaySubscribe(in) {
			pulls[in] = inboxes.Pull{Heartbeat: true}
		}
	}
	for _, w := range mgr.Watcher.Registry(g.e.group).Led() {
		if _, open := pulls[w.Inbox]; !open && mgr.Watcher.MaySubscribe(w.Inbox) {
			pulls[w.Inbox] = inboxes.Pull{Heartbeat: true, Served: true}
		}
	}
}
