package pullwatch

import (
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/holdfast-mq/holdfast/ingress/engine/directory"
	"github.com/holdfast-mq/holdfast/ingress/engine/inboxes"
	"github.com/holdfast-mq/holdfast/ingress/ports/scope"
	"github.com/holdfast-mq/holdfast/storage/record"
)

// ProbeEvery is how often a node checks that its clients' pulls reach the leader of each group. It is a variable only for
// tests in virtual time; see request.RetryEvery.
var ProbeEvery = 100 * time.Millisecond //nolint:gochecknoglobals // only TestMain assigns it

// leaderProbe follows whether this node's hub knows the subscriptions of a group's leader, by one stream of the group.
// They vanish when the leader dies or the route to it breaks, and with them the pulls of this node's clients.
type leaderProbe struct {
	mu     sync.Mutex
	stream directory.Key // zero until a client has pulled
	lost   bool
}

// offer proposes a stream to probe.
func (p *leaderProbe) offer(stream directory.Key) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.stream.Name == "" {
		p.stream = directory.Key{Account: stream.Account, Name: strings.Clone(stream.Name)}
	}
}

// withdraw stops probing a stream that has left the group.
func (p *leaderProbe) withdraw(stream directory.Key) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.stream == stream {
		p.stream, p.lost = directory.Key{}, false
	}
}

// leaderSubscribes reports whether this node's hub knows a leader's subscriptions for a stream. It asks about acks,
// which a leader subscribes together with pulls, because every pull subject also matches the watcher.
func (w *Watcher) leaderSubscribes(stream directory.Key) bool {
	a := w.cfg.Accounts.Get(stream.Account)
	return slices.ContainsFunc(a.AckPrefixes(), func(prefix string) bool {
		return w.cfg.Subscribed(a.Name, prefix+stream.Name+".probe")
	})
}

// watchLeaders probes every group until the server closes.
func (w *Watcher) watchLeaders() {
	for scope.Sleep(w.cfg.Scope.Ctx, ProbeEvery) {
		for _, group := range w.cfg.Layout().Groups {
			w.probeLeader(group)
		}
		for _, p := range w.deferred.takeLost(w.leaderSubscribes) { // their group is not known yet
			w.EndPulls(p.inbox, p.pull)
		}
	}
}

// probeLeader wakes this node's workers in a group when a leader can be reached again.
func (w *Watcher) probeLeader(group uint32) {
	g := w.watched.get(group)
	p, workers := &g.probe, &g.workers
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.stream.Name == "" {
		return
	}
	if w.leaderSubscribes(p.stream) {
		if p.lost {
			p.lost = false
			w.wakeLocalWorkers(group, workers.TakeStale(time.Now()))
		}
		return
	}
	if row, _ := w.cfg.Dir.Row(p.stream.Account, p.stream.Name); row.Phase != record.StreamLive || row.Group != group {
		p.stream, p.lost = directory.Key{}, false // the stream is gone, not the leader
		return
	}
	if !p.lost {
		p.lost = true
		workers.Reset()
	}
}

// wakeLocalWorkers wakes workers of this node whose pulls are lost. The leader wakes the loops, because it must
// expect their next pulls; see pullGate.
func (w *Watcher) wakeLocalWorkers(group uint32, workers []inboxes.Worker) {
	loops := make(OpenPulls)
	for _, worker := range workers {
		if subscription, _ := w.Registry(group).Tracked(worker.Inbox); subscription != nil {
			if _, routed := w.cfg.Receivers().Server(subscription); routed {
				continue // seen while this node led; its own node wakes it
			}
		}
		worker.Pull.Stale = true
		if IsLoop(worker.Pull) {
			loops[worker.Inbox] = worker.Pull
		} else {
			w.EndPulls(worker.Inbox, worker.Pull)
		}
	}
	if len(loops) > 0 {
		w.cfg.Scope.Go(func() { w.EndOpenPulls(w.cfg.Scope.Ctx, group, loops) })
	}
}

// LeadersSubscribe reports whether this node's hub knows a leader's subscriptions for the first stream of each account.
// A new route announces the accounts one by one, on several connections.
func (w *Watcher) LeadersSubscribe() bool {
	for name, a := range w.cfg.Accounts.All() {
		if !a.JetStream {
			continue
		}
		rows, _ := w.cfg.Dir.Page(name, nil, 0, 1)
		if len(rows) > 0 && !w.leaderSubscribes(directory.Key{Account: name, Name: rows[0].Name}) {
			return false
		}
	}
	return true
}
