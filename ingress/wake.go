package ingress

import (
	"time"

	"github.com/holdfast-mq/holdfast/ingress/internal/inboxes"
	"github.com/holdfast-mq/holdfast/ingress/jsapi"
)

const (
	// recordAfter is how long a pull without heartbeats waits before its inbox is recorded.
	recordAfter = 100 * time.Millisecond
	// keepInbox is how long the inbox of a continuous consumer is remembered after its last pull: a busy worker
	// pulls only when its buffer is half empty. It also applies to pulls that never expire.
	keepInbox = time.Hour
	// claimWait is how long a new leader waits to hear that its predecessor ends the open pulls itself.
	claimWait = 100 * time.Millisecond
	// wakeFor is how long a new leader waits for the subscribers of recorded inboxes, checking every wakeEvery.
	wakeFor   = 5 * time.Second
	wakeEvery = 100 * time.Millisecond
)

// subscribed reports whether an inbox may have a subscriber.
func (s *Server) subscribed(in inboxes.Inbox) bool {
	a := s.account(in.Account)
	return a != nil && a.link.Interest(in.Subject, time.Time{})
}

func describePull(q *jsapi.NextRequest) inboxes.Pull {
	p := inboxes.Pull{Batch: max(q.Batch, 1), Bytes: max(q.MaxBytes, 0), Heartbeat: q.Heartbeat > 0, Keep: q.Expires}
	if p.Heartbeat || q.Expires == 0 {
		p.Keep = max(q.Expires, keepInbox)
	}
	return p
}

// recordPull records the inbox of a pull: at once if it asks for heartbeats, otherwise if it still waits after
// recordAfter.
func (c *consumer) recordPull(e *engine, reply string, q *jsapi.NextRequest) {
	account := c.st.acct.Name
	if q.Heartbeat > 0 {
		e.inboxes.Note(inboxes.Inbox{Account: account, Subject: reply}, describePull(q))
		return
	}
	if c.recording {
		return
	}
	c.recording = true
	e.later(recordAfter, func(e *engine) {
		c.recording = false
		c.m.EachWaiting(e.clock.Now(), func(reply string, left jsapi.NextRequest) {
			if left.Heartbeat == 0 {
				e.inboxes.Note(inboxes.Inbox{Account: account, Subject: reply}, describePull(&left))
			}
		})
	})
}

// endPulls tells a worker that the requests it counts on are gone, so that it pulls again.
func (s *Server) endPulls(in inboxes.Inbox, p inboxes.Pull) {
	a := s.account(in.Account)
	a.send(in.Subject, jsapi.AppendPendingStatus(nil, jsapi.StatusLeadershipChange, p.Batch, p.Bytes), nil)
	if p.Heartbeat {
		// nats.js subtracts the pending counts of a 409 but pulls again only at the next other status. A timeout
		// without counts changes nothing for clients that have pulled already.
		a.send(in.Subject, jsapi.AppendStatus(nil, jsapi.StatusRequestTimeout), nil)
	}
}

// wakeWorkers ends the pulls that a crashed leader took with it. It runs once per term, after the subscriptions are
// in place: the statuses follow them on each route, so the new pulls reach this node.
func (e *engine) wakeWorkers() {
	if !sleep(e.ctx, claimWait) {
		return
	}
	if e.srv.claimed(e.group, e.term.Number()) {
		e.woken.Store(true)
		return
	}
	e.q.push(event{kind: evRun, fn: (*engine).extendWindows})
	e.tasks.Go(e.wakeLateRows)
	e.wakeStale()
	e.woken.Store(true)
}

// wakeLateRows covers the rows that this node's replica of the metadata group had not applied at the crash.
func (e *engine) wakeLateRows() {
	if e.srv.cfg.ReadIndex == nil {
		return
	}
	for e.srv.cfg.ReadIndex(e.ctx, 0) != nil {
		if !sleep(e.ctx, wakeEvery) {
			return
		}
	}
	e.inboxes.Load()
	e.wakeStale()
}

func (e *engine) wakeStale() {
	for began := time.Now(); time.Since(began) < wakeFor; {
		stale, left := e.inboxes.TakeStale()
		for in, p := range stale {
			e.srv.endPulls(in, p)
		}
		if left == 0 || !sleep(e.ctx, wakeEvery) {
			return
		}
	}
}

// extendWindows applies extendWindow to the consumers loaded so far; later ones get it when they are loaded.
func (e *engine) extendWindows() {
	e.crashed = e.srv.streamEnv(e.group).MaxVoters > 1
	for _, st := range e.streams {
		for _, c := range st.consumers {
			c.extendWindow(e)
		}
	}
}

// extendWindow keeps busy workers running after a leader crash. Acks sent while the group had no leader are lost, and
// their messages would fill max_ack_pending until the ack wait is over. So the messages inherited from the crashed
// leader do not count for that long. A limit below the default was chosen to bound concurrency and stays strict.
func (c *consumer) extendWindow(e *engine) {
	left := c.cfg.AckWait - time.Since(e.began)
	if !e.crashed || c.inherited == 0 || c.gone || c.cfg.MaxAckPending < jsapi.DefaultMaxAckPending || left <= 0 {
		return
	}
	resize := func(extra int) {
		c.extraWindow = extra
		if !c.gone && !c.st.gone {
			c.use(e.p, c.cfg)
		}
	}
	resize(c.inherited)
	e.later(left, func(*engine) { resize(0) })
}
