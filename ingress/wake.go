package ingress

import (
	"bytes"
	"encoding/gob"
	"slices"
	"sync"
	"time"

	"go.uber.org/zap"

	"github.com/holdfast-mq/holdfast/ingress/internal/inboxes"
	"github.com/holdfast-mq/holdfast/ingress/jsapi"
)

const (
	// claimWait is how long a new leader waits to hear that its predecessor ends the open pulls itself.
	claimWait = 100 * time.Millisecond
	// wakeFor is how long a new leader waits for the route to a worker, checking every wakeEvery.
	wakeFor   = 10 * time.Second
	wakeEvery = 50 * time.Millisecond
	// collectFor is how long after the start of a term the nodes that are alive have reported their workers.
	collectFor = time.Second
)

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

// wakeWorkers ends the pulls that were lost with a crashed leader or sent while there was none. It runs once per
// term, after the subscriptions are in place: the statuses follow them on each route, so the new pulls reach this node.
func (e *engine) wakeWorkers() {
	s := e.srv
	if s.cfg.CollectWorkers == nil {
		e.woken.Store(true)
		return
	}
	s.watcher.registries[e.group].Reset()
	if !sleep(e.ctx, claimWait) {
		return
	}
	if s.claimed(e.group, e.term.Number()) {
		e.woken.Store(true)
		return
	}
	e.q.push(event{kind: evRun, fn: (*engine).extendWindows})
	e.tasks.Go(func() { e.woken.Store(sleep(e.ctx, collectFor)) })
	var woken sync.Map // several nodes may report the same inbox
	s.cfg.CollectWorkers(e.ctx, e.group, func(page []byte) {
		var workers []inboxes.Worker
		if err := gob.NewDecoder(bytes.NewReader(page)).Decode(&workers); err != nil {
			e.log.Warn("cannot decode a node's list of workers; they will resume late", zap.Error(err))
			return
		}
		e.tasks.Go(func() { e.wake(workers, &woken) })
	})
}

// wake ends the pulls of each worker as soon as this node has a route to it.
func (e *engine) wake(workers []inboxes.Worker, woken *sync.Map) {
	s := e.srv
	for began := time.Now(); time.Since(began) < wakeFor; {
		workers = slices.DeleteFunc(workers, func(w inboxes.Worker) bool {
			if s.watcher.registries[e.group].Refilled(w) {
				return true
			}
			if !s.subscribed(w.Inbox) {
				return false
			}
			if _, again := woken.LoadOrStore(w.Inbox, true); !again {
				s.endPulls(w.Inbox, w.Pull)
			}
			return true
		})
		if len(workers) == 0 || !sleep(e.ctx, wakeEvery) {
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
