package source

import (
	"context"
	"reflect"
	"slices"
	"sync"

	"github.com/nats-io/nuid"
	"go.uber.org/zap"

	"github.com/holdfast-mq/holdfast/ingress/jsapi"
	"github.com/holdfast-mq/holdfast/ingress/plan"
	"github.com/holdfast-mq/holdfast/ingress/ports"
	"github.com/holdfast-mq/holdfast/ingress/stream/leader"
)

// MaxSources is the most sources of one stream. Their cursors share a row.
const MaxSources = 1024

// Configured reports whether a stream is a mirror or has sources.
func Configured(cfg *jsapi.StreamConfig) bool { return cfg.Mirror != nil || len(cfg.Sources) > 0 }

// Set holds the feeds of one stream, which must stay loaded. It belongs to the engine's goroutine.
type Set struct {
	scheduler *Scheduler
	st        *leader.Stream
	conn      ports.Conn
	config    *jsapi.StreamConfig // as applied
	feeds     []*feed
	retired   []entry // cursors of the origins without a feed, the last removed first
}

// NewSet reads the cursors of a loaded stream. The set copies nothing until Configure.
func (s *Scheduler) NewSet(st *leader.Stream, conn ports.Conn) *Set {
	set := &Set{scheduler: s, st: st, conn: conn}
	var err error
	set.retired, err = parseEntries(st.Plan().SweepCursor(plan.SweepSources))
	if err != nil {
		s.group.Planner.Fatal(&plan.RowError{Stream: st.Row.ID, Err: err})
	}
	return set
}

// Configure starts and stops feeds to match a configuration that has just been applied. ctx ends with the term.
func (set *Set) Configure(ctx context.Context, cfg *jsapi.StreamConfig) {
	origins := originsOf(set.st, cfg)
	wanted, consumers := make(map[uint64]*origin), make(map[string]bool)
	for _, o := range origins {
		wanted[o.key], consumers[o.consumer] = o, true
	}
	kept := make(map[uint64]*feed)
	for _, f := range set.feeds {
		if o := wanted[f.key]; o != nil && o.consumer == f.consumer && reflect.DeepEqual(o.StreamSource, f.StreamSource) {
			kept[f.key] = f
			continue
		}
		f.stop()
		if !f.searching || f.applied != (cursor{}) {
			set.retired = slices.Insert(set.retired, 0, entry{f.applied, f.key})
		}
		if !consumers[f.consumer] {
			set.deleteConsumer(f)
		}
	}
	set.config, set.feeds = cfg, nil
	search := set.searchCopies(ctx, origins, kept)
	for _, o := range origins {
		f := kept[o.key]
		if f == nil {
			f = set.startFeed(ctx, o, search)
		}
		set.feeds = append(set.feeds, f)
		set.scheduler.enqueue(f)
	}
	set.retired = set.retired[:min(len(set.retired), maxEntries-len(set.feeds))]
}

func (set *Set) findRetired(key uint64) int {
	return slices.IndexFunc(set.retired, func(e entry) bool { return e.key == key })
}

// copySearch returns the last stored sequence of origins, by key. It may take long.
type copySearch func() (map[uint64]uint64, error)

// searchCopies returns findCopies for the new sources without a cursor. It returns nil unless the stream may hold
// messages that were sourced elsewhere, which takes an import or a promoted mirror.
func (set *Set) searchCopies(ctx context.Context, origins []*origin, kept map[uint64]*feed) copySearch {
	store, id, state := set.scheduler.group.Store, set.st.Row.ID, set.st.Plan().Applied()
	if state.Messages == 0 || (set.st.Target.Import == nil && set.findRetired(mirrorKey) < 0) {
		return nil
	}
	wanted := make(map[uint64]bool)
	for _, o := range origins {
		if !o.mirror && kept[o.key] == nil && set.findRetired(o.key) < 0 {
			wanted[o.key] = true
		}
	}
	return sync.OnceValues(func() (map[uint64]uint64, error) { return findCopies(ctx, store, id, state, wanted) })
}

func (set *Set) startFeed(ctx context.Context, o *origin, search copySearch) *feed {
	var at cursor
	if i := set.findRetired(o.key); i >= 0 {
		at, search = set.retired[i].cursor, nil
		set.retired = slices.Delete(set.retired, i, i+1)
	}
	if last := set.st.Plan().Applied().LastSeq; o.mirror && last > at.seq { // it was imported
		at = cursor{seq: last}
	}
	group := set.scheduler.group
	f := &feed{
		origin: o, set: set, drained: make(chan struct{}, 1), planned: at, applied: at, received: at,
		log: group.Log.With(zap.String("account", set.st.Row.Account), zap.String("stream", set.st.Row.Name),
			zap.String("origin", o.Name)),
	}
	f.searching = search != nil && !o.mirror
	ctx, f.cancel = context.WithCancel(ctx)
	set.scheduler.cfg.Go(func() {
		if f.searching {
			found, err := search()
			if err != nil {
				group.Post(func() { group.Planner.Fatal(err) })
				return
			}
			f.mu.Lock()
			f.push(&item{cursor: cursor{seq: found[o.key]}})
			f.mu.Unlock()
		}
		f.run(ctx)
	})
	return f
}

// deleteConsumer asks the origin once to delete the feed's durable consumer, which would hold its messages back.
func (set *Set) deleteConsumer(f *feed) {
	if f.Consumer == nil {
		_ = set.conn.Publish(f.api("DELETE", f.consumer), replyPrefix+nuid.Next(), nil, nil) // most origins have none
	}
}

// Delete ends the feeds of a stream that is being deleted. set may be nil.
func (set *Set) Delete() {
	if set == nil {
		return
	}
	for _, f := range set.feeds {
		f.stop()
		set.deleteConsumer(f)
	}
	set.feeds = nil
}

// Stop ends the feeds of a stream that moves. Their consumers stay for the new owner. set may be nil.
func (set *Set) Stop() {
	if set == nil {
		return
	}
	for _, f := range set.feeds {
		f.stop()
	}
	set.feeds = nil
}

// Resume continues the feeds after their stream was paused. set may be nil.
func (set *Set) Resume() {
	if set == nil {
		return
	}
	for _, f := range set.feeds {
		set.scheduler.enqueue(f)
	}
}

// Empty reports whether the set has no feed. set may be nil.
func (set *Set) Empty() bool { return set == nil || len(set.feeds) == 0 }

// Changed retries the feeds that wait for room in the stream. It is called when a change of the stream is applied.
// set may be nil.
func (set *Set) Changed() {
	if set == nil {
		return
	}
	for _, f := range set.feeds {
		if f.retrying {
			set.scheduler.enqueue(f)
		}
	}
}

// Rebuilt takes back what was planned and not applied. set may be nil.
func (set *Set) Rebuilt() {
	if set == nil {
		return
	}
	set.scheduler.lastTick = 0
	for _, f := range set.feeds {
		f.next, f.planned = 0, f.applied
		set.scheduler.enqueue(f)
	}
}

// encodeCursors returns the cursor row as planned.
func (set *Set) encodeCursors() (row []byte) {
	for _, f := range set.feeds {
		if !f.searching || f.planned != (cursor{}) {
			row = (&entry{f.planned, f.key}).appendTo(row)
		}
	}
	for i := range set.retired {
		row = set.retired[i].appendTo(row)
	}
	return row
}

// Infos returns the state of a stream's mirror or sources. If set is nil, they show no contact with their origins.
func (set *Set) Infos(cfg *jsapi.StreamConfig) (mirror *jsapi.StreamSourceInfo, sources []jsapi.StreamSourceInfo) {
	switch {
	case !set.Empty():
		for _, f := range set.feeds {
			sources = append(sources, f.info())
		}
	case cfg.Mirror != nil:
		sources = append(sources, unknownInfo(cfg.Mirror))
	default:
		for _, s := range cfg.Sources {
			sources = append(sources, unknownInfo(s))
		}
	}
	if cfg.Mirror != nil {
		return &sources[0], nil
	}
	return nil, sources
}

func unknownInfo(s *jsapi.StreamSource) jsapi.StreamSourceInfo {
	return jsapi.StreamSourceInfo{
		Name: s.Name, External: s.External, Active: -1,
		FilterSubject: s.FilterSubject, SubjectTransforms: s.SubjectTransforms,
	}
}
