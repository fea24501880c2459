package pullwatch

import (
	"strings"
	"sync"
	"time"

	"go.uber.org/zap"

	"github.com/holdfast-mq/holdfast/ingress/accounts"
	"github.com/holdfast-mq/holdfast/ingress/engine/directory"
	"github.com/holdfast-mq/holdfast/ingress/engine/inboxes"
	"github.com/holdfast-mq/holdfast/ingress/jsapi"
	"github.com/holdfast-mq/holdfast/ingress/ports"
	"github.com/holdfast-mq/holdfast/ingress/ports/scope"
)

const (
	// NextPrefix follows the API prefix in the subject of a pull; stream and consumer come after it.
	NextPrefix = ".CONSUMER.MSG.NEXT."
	// KeepInbox is how long the inbox of a continuous consumer is remembered after its last pull: a busy worker
	// pulls only when its buffer is half empty. It also applies to pulls that never expire.
	KeepInbox = time.Hour
	// PageSize keeps the reply of Workers well below the size of a frame between nodes.
	PageSize = 2048
)

// Config holds the settings of a Watcher and the parts that it uses.
type Config struct {
	*ports.Config
	Meta     ports.Meta
	Dir      *directory.Directory
	Accounts *accounts.Set
	Scope    *scope.Scope
}

// Watcher sees the pull requests of this node's clients, whichever node leads; see package inboxes. The hub
// keeps its wildcard subscription off the routes, so other nodes' pulls arrive only while this node leads.
type Watcher struct {
	cfg      Config
	watched  watchedGroups
	warn     sync.Once
	deferred *deferredPulls

	mu      sync.Mutex
	groups  map[directory.Key]uint32 // valid until changed is closed
	changed <-chan struct{}
}

// New returns a watcher that knows no workers.
func New(cfg Config) *Watcher {
	return &Watcher{
		cfg: cfg, groups: make(map[directory.Key]uint32), changed: cfg.Meta.Changed(),
		deferred: newDeferredPulls(),
	}
}

// Start starts the background tasks. Call it once the accounts are open.
func (w *Watcher) Start() {
	w.cfg.Scope.Go(w.sweepInboxes)
	w.cfg.Scope.Go(w.watchLeaders)
	w.cfg.Scope.Go(w.noteDeferredPulls)
}

// Registry returns the workers of a group that this node knows.
func (w *Watcher) Registry(group uint32) *inboxes.Registry { return &w.watched.get(group).workers }

// WatchPull handles a pull request as the node of its client. The server counts the watcher as a responder, so "no
// responders" is sent from here when no leader subscribes.
func (w *Watcher) WatchPull(a *accounts.Account, prefix string, m *ports.Msg) {
	if m.Reply == "" || a.Imports(m.Subject) {
		return
	}
	stream, consumer, _ := strings.Cut(strings.TrimPrefix(m.Subject, prefix+NextPrefix), ".")
	valid := consumer != "" && !strings.Contains(consumer, ".")
	in := inboxes.Inbox{Account: a.Name, Subject: m.Reply}
	q, _ := jsapi.ParseNextRequest(m.Data) // the leader reports a bad request
	p := w.deferred.supersede(in, DescribeSent(&q, m.Subject))
	p.Stream, p.Shared = stream, a.BehindUplink(m.Reply)
	p.Lost = valid && !p.Shared && !w.leaderSubscribes(directory.Key{Account: a.Name, Name: stream})
	known := valid && w.notePull(a, in, p)
	// A pull from an uplink reaches the leader without this node's routes, so they say nothing about it. Of all the nodes
	// that see it, the metadata leader reports a stream that does not exist.
	missingStream := p.Shared && !known && w.cfg.Meta.Leading()
	unroutable := !p.Shared && (p.Lost || !valid)
	if missingStream || unroutable {
		a.NoResponders(m.Subject, m.Reply)
	}
	if valid && !known && !missingStream {
		w.deferred.add(deferredPull{account: a, inbox: in, pull: p, seen: time.Now()})
	}
}

// notePull remembers the inbox of a pull. It returns false if this node does not know the stream.
func (w *Watcher) notePull(a *accounts.Account, in inboxes.Inbox, p inboxes.Pull) bool {
	key := directory.Key{Account: a.Name, Name: p.Stream}
	group, ok := w.groupOf(key)
	if !ok {
		return false
	}
	g := w.watched.get(group)
	g.probe.offer(key)
	if p.Lost {
		w.probeLeader(group) // an outage may be shorter than ProbeEvery
	}
	if !g.workers.Note(in, p, time.Now()) {
		w.warn.Do(func() {
			w.cfg.Logger.Warn("too many workers, or a reply subject is too long; some will resume late after a leader crash",
				zap.Int("max_workers", inboxes.Max), zap.Int("max_subject_bytes", inboxes.MaxSubject))
		})
	}
	if subscription, reachable := a.FindReceiver(in.Subject); reachable {
		g.workers.Track(in, subscription, a.Routed)
	}
	if p.Lost && w.leaderSubscribes(key) { // the probe may have woken the other workers already
		g.workers.Take(in, time.Now())
		w.wakeLocalWorkers(group, []inboxes.Worker{{Inbox: in, Pull: p}})
	}
	return true
}

// groupOf returns the group of a stream.
func (w *Watcher) groupOf(key directory.Key) (uint32, bool) {
	w.mu.Lock()
	defer w.mu.Unlock()
	select {
	case <-w.changed:
		w.changed, w.groups = w.cfg.Meta.Changed(), make(map[directory.Key]uint32)
	default:
	}
	if group, ok := w.groups[key]; ok {
		return group, true
	}
	row, version := w.cfg.Dir.Row(key.Account, key.Name)
	if version == 0 || !w.mayExist(row.Group) {
		return 0, false
	}
	w.groups[directory.Key{Account: key.Account, Name: row.Name}] = row.Group
	return row.Group, true
}

// Subscribed reports whether a message to an inbox would reach a subscriber now. The link's interest table will not
// do: for a while after a start it assumes that every subject has one.
func (w *Watcher) Subscribed(in inboxes.Inbox) bool {
	return w.cfg.Accounts.Get(in.Account) != nil && w.cfg.Subscribed(in.Account, in.Subject)
}

// MaySubscribe is like Subscribed, but also true while the account's uplink is down and its subscribers are unknown.
func (w *Watcher) MaySubscribe(in inboxes.Inbox) bool {
	return w.Subscribed(in) || w.cfg.Accounts.Detached(in.Account)
}

// sweepInboxes forgets unused inboxes until the server closes.
func (w *Watcher) sweepInboxes() {
	for scope.Sleep(w.cfg.Scope.Ctx, inboxes.Grace) {
		for _, g := range w.watched.retain(w.cfg.Layout().Groups) {
			g.workers.Sweep(time.Now(), w.MaySubscribe)
		}
	}
}
