package ingress

import (
	"bytes"
	"context"
	"encoding/gob"
	"strings"
	"sync"
	"time"

	"go.uber.org/zap"

	"github.com/holdfast-mq/holdfast/ingress/internal/accounts"
	"github.com/holdfast-mq/holdfast/ingress/internal/directory"
	"github.com/holdfast-mq/holdfast/ingress/internal/inboxes"
	"github.com/holdfast-mq/holdfast/ingress/internal/ports"
	"github.com/holdfast-mq/holdfast/ingress/internal/scope"
	"github.com/holdfast-mq/holdfast/ingress/jsapi"
	"github.com/holdfast-mq/holdfast/storage/record"
)

const (
	// nextPrefix follows the API prefix in the subject of a pull; stream and consumer come after it.
	nextPrefix = ".CONSUMER.MSG.NEXT."
	// keepInbox is how long the inbox of a continuous consumer is remembered after its last pull: a busy worker
	// pulls only when its buffer is half empty. It also applies to pulls that never expire.
	keepInbox = time.Hour
	// workersPerPage keeps the reply of Workers well below the size of a frame between nodes.
	workersPerPage = 2048
	// maxLookups bounds the pulls that wait for this node's directory to catch up.
	maxLookups = 64
)

// pullWatcher sees the pull requests of this node's clients, whichever node leads; see package inboxes. The hub
// keeps its wildcard subscription off the routes, so other nodes' pulls arrive only while this node leads.
type pullWatcher struct {
	registries []inboxes.Registry // by group
	warn       sync.Once
	lookups    chan struct{} // one slot per pull that waits for the directory
	probes     []leaderProbe // by group

	mu      sync.Mutex
	groups  map[directory.Key]uint32 // valid until changed is closed
	changed <-chan struct{}
}

func newPullWatcher(groups uint32, meta ports.Meta) *pullWatcher {
	return &pullWatcher{
		registries: make([]inboxes.Registry, groups+1), groups: make(map[directory.Key]uint32), changed: meta.Changed(),
		lookups: make(chan struct{}, maxLookups), probes: make([]leaderProbe, groups+1),
	}
}

func describePull(q *jsapi.NextRequest) inboxes.Pull {
	p := inboxes.Pull{Batch: max(q.Batch, 1), Bytes: max(q.MaxBytes, 0), Heartbeat: q.Heartbeat > 0, Keep: q.Expires}
	switch {
	case q.NoWait && q.Expires == 0:
		p.Keep = jsapi.DefaultInactiveThreshold // its client has given up by then
	case p.Heartbeat || q.Expires == 0:
		p.Keep = max(q.Expires, keepInbox)
	}
	return p
}

// watchPull handles a pull request as the node of its client. The server counts the watcher as a responder, so "no
// responders" is sent from here when no leader subscribes.
func (s *Server) watchPull(a *accounts.Account, prefix string, m *ports.Msg) {
	if m.Reply == "" || a.Imports(m.Subject) {
		return
	}
	stream, consumer, _ := strings.Cut(strings.TrimPrefix(m.Subject, prefix+nextPrefix), ".")
	valid := consumer != "" && !strings.Contains(consumer, ".")
	p := inboxes.Pull{Shared: a.BehindUplink(m.Reply)}
	p.Lost = valid && !p.Shared && !s.leaderSubscribes(directory.Key{Account: a.Name, Name: stream})
	known := valid && s.notePull(a, stream, m, p)
	// A pull from an uplink reaches the leader without this node's routes, so they say nothing about it. Of all the nodes
	// that see it, the metadata leader reports a stream that does not exist.
	if p.Shared && !known && s.meta.Leading() || !p.Shared && (p.Lost || !valid) {
		a.NoResponders(m.Subject, m.Reply)
		return
	}
	if valid && !known && s.cfg.ReadIndex != nil {
		s.noteLater(a, stream, m, p)
	}
}

// noteLater notes a pull whose stream is newer than this node's replica of the directory.
func (s *Server) noteLater(a *accounts.Account, stream string, m *ports.Msg, origin inboxes.Pull) {
	select {
	case s.watcher.lookups <- struct{}{}:
	default:
		return // its worker is noted at its next pull
	}
	s.scope.Go(func() {
		defer func() { <-s.watcher.lookups }()
		ctx, cancel := context.WithTimeout(s.scope.Ctx, s.cfg.HoldFor)
		defer cancel()
		if s.cfg.ReadIndex(ctx, 0) == nil {
			s.notePull(a, stream, m, origin)
		}
	})
}

// notePull remembers the inbox of a pull, with Lost and Shared as in origin. It returns false if the stream does not
// exist.
func (s *Server) notePull(a *accounts.Account, stream string, m *ports.Msg, origin inboxes.Pull) bool {
	key := directory.Key{Account: a.Name, Name: stream}
	group, ok := s.groupOf(key)
	if !ok {
		return false
	}
	q, _ := jsapi.ParseNextRequest(m.Data) // the leader reports a bad request
	p := describePull(&q)
	p.Lost, p.Shared = origin.Lost, origin.Shared
	s.watcher.probes[group].offer(key)
	if p.Lost {
		s.probeLeader(group) // an outage may be shorter than probeEvery
	}
	in := inboxes.Inbox{Account: a.Name, Subject: m.Reply}
	if !s.watcher.registries[group].Note(in, p, time.Now()) {
		s.watcher.warn.Do(func() {
			s.log.Warn("too many workers, or a reply subject is too long; some will resume late after a leader crash",
				zap.Int("max_workers", inboxes.Max), zap.Int("max_subject_bytes", inboxes.MaxSubject))
		})
	}
	if subscription, reachable := a.FindReceiver(m.Reply); reachable {
		s.watcher.registries[group].Track(in, subscription)
	}
	if p.Lost && s.leaderSubscribes(key) { // the probe may have woken the other workers already
		s.wakeOwn(group, []inboxes.Worker{{Inbox: in, Pull: p}})
	}
	return true
}

// groupOf returns the group of a stream.
func (s *Server) groupOf(key directory.Key) (uint32, bool) {
	w := s.watcher
	w.mu.Lock()
	defer w.mu.Unlock()
	select {
	case <-w.changed:
		w.changed, w.groups = s.meta.Changed(), make(map[directory.Key]uint32)
	default:
	}
	if group, ok := w.groups[key]; ok {
		return group, true
	}
	row, version := s.dir.Row(key.Account, key.Name)
	if version == 0 || row.Group > s.cfg.Groups {
		return 0, false
	}
	w.groups[directory.Key{Account: key.Account, Name: row.Name}] = row.Group
	return row.Group, true
}

// subscribed reports whether a message to an inbox would reach a subscriber now. The link's interest table will not
// do: for a while after a start it assumes that every subject has one.
func (s *Server) subscribed(in inboxes.Inbox) bool {
	return s.accounts.Get(in.Account) != nil && s.cfg.Subscribed(in.Account, in.Subject)
}

// sweepInboxes forgets unused inboxes until the server closes.
func (s *Server) sweepInboxes() {
	for scope.Sleep(s.scope.Ctx, inboxes.Grace) {
		for i := range s.watcher.registries {
			s.watcher.registries[i].Sweep(time.Now(), s.maySubscribe)
		}
	}
}

// Workers returns the next page of this node's workers in a group, or nil after the last. A new round starts
// again with the first page.
func (s *Server) Workers(group uint32, round uint64) ([]byte, error) {
	if group > s.cfg.Groups || s.cfg.CollectWorkers == nil {
		return nil, record.ErrNotFound
	}
	workers := s.watcher.registries[group].Report(round, workersPerPage, time.Now(), s.subscribed)
	if len(workers) == 0 {
		return nil, nil
	}
	return encodeWorkers(workers)
}

func encodeWorkers(workers []inboxes.Worker) ([]byte, error) {
	var page bytes.Buffer
	err := gob.NewEncoder(&page).Encode(workers) // subjects need not be UTF-8, which JSON requires
	return page.Bytes(), err
}

func decodeWorkers(page []byte) (workers []inboxes.Worker, err error) {
	err = gob.NewDecoder(bytes.NewReader(page)).Decode(&workers)
	return workers, err
}
