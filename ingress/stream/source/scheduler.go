package source

import (
	"fmt"
	"slices"
	"sync/atomic"
	"time"

	"go.uber.org/zap"

	"github.com/holdfast-mq/holdfast/ingress/jsapi"
	"github.com/holdfast-mq/holdfast/ingress/plan"
	"github.com/holdfast-mq/holdfast/ingress/stream/leader"
	"github.com/holdfast-mq/holdfast/ingress/stream/publish"
	"github.com/holdfast-mq/holdfast/storage/record"
)

const (
	// maxSteps and stepCost bound what the copies of a group have in flight, which its publishes may have to wait for.
	maxSteps, stepCost = 3, 512 << 10
	// An item costs its bytes and itemCost, and each sequence that a mirror skips costs gapCost.
	itemCost, gapCost = 256, 8
	// retryEvery is the pause before a rejected message is tried again, unless its stream changes earlier.
	retryEvery = 250 * time.Millisecond
)

// Config is what a Scheduler needs from its engine.
type Config struct {
	// Budget bounds the bytes that the feeds of the group have received and not yet stored.
	Budget int
	// Go runs a goroutine that the end of the term waits for.
	Go func(func())
}

// Scheduler stores what the feeds of one group receive. It belongs to the engine's goroutine.
type Scheduler struct {
	group *leader.Group
	cfg   Config
	bytes atomic.Int64 // of all queues; any goroutine may use it

	ready    []*feed // those that may have something to plan, in turn
	steps    int     // that are not done
	waiting  bool    // a step is submitted and not planned yet
	lastTick uint64  // the envelope that the last step waits for; steps must be done in order
}

// NewScheduler returns the scheduler of a term.
func NewScheduler(group *leader.Group, cfg Config) *Scheduler {
	return &Scheduler{group: group, cfg: cfg}
}

func (s *Scheduler) enqueue(f *feed) {
	if !f.ready {
		f.ready, s.ready = true, append(s.ready, f)
	}
	s.wake()
}

// wake asks for a step in the next turn. It uses a timer, because those pause during a leadership transfer.
func (s *Scheduler) wake() {
	if len(s.ready) > 0 && s.steps < maxSteps && !s.waiting && s.group.Timers.At(s) == 0 {
		s.group.Timers.Set(s, s.group.Clock.Now())
	}
}

// Due implements leader.Timer.
func (s *Scheduler) Due(int64) {
	s.steps, s.waiting = s.steps+1, true
	s.group.Submit(&step{s: s})
}

// step plans the next items of the feeds that are ready.
type step struct {
	plan.OpBase
	s     *Scheduler
	parts []*part
}

// part is the share of one feed in a step.
type part struct {
	f     *feed
	items int
	out   publish.Appender
}

// Plan implements plan.Op.
func (o *step) Plan(p *plan.Planner) uint64 {
	s := o.s
	for _, undone := range o.parts {
		undone.out.Begin(p, nil)
	}
	o.parts, s.waiting = nil, false
	var moved []*Set
	for n, cost := len(s.ready), 0; n > 0 && cost < stepCost && !p.Full(); n-- {
		f := s.ready[0]
		s.ready[0], s.ready, f.ready = nil, s.ready[1:], false
		before := f.planned
		cost += o.planFeed(p, f, stepCost-cost)
		if f.planned != before && !slices.Contains(moved, f.set) {
			moved = append(moved, f.set)
		}
	}
	for _, set := range moved {
		set.st.Plan().PutSweep(plan.SweepSources, set.encodeCursors())
	}
	for _, part := range o.parts {
		s.lastTick = max(s.lastTick, part.f.set.st.Plan().Rests())
	}
	s.wake()
	return s.lastTick
}

// planFeed plans items of a feed up to about the given cost, and returns their cost.
func (o *step) planFeed(p *plan.Planner, f *feed, limit int) (cost int) {
	st := f.set.st
	// While an update is in flight, the feed waits for Configure or Rebuilt, and during a pause for Resume.
	if f.stopped || st.Gone || st.Paused || st.Config() != f.set.config || st.Target.Import.Open() {
		return 0
	}
	stream, items, share := st.Plan(), f.unplanned(), &part{f: f}
	if stream == nil {
		return 0
	}
	share.out.Begin(p, st.Target)
	for i := range items {
		if cost >= limit || p.Full() {
			o.s.enqueue(f)
			break
		}
		spent, stored := share.store(stream, &items[i])
		if !stored {
			o.s.retryLater(f)
			break
		}
		cost, f.planned = cost+spent, items[i].cursor
		share.items++
	}
	f.next += share.items
	if share.items > 0 {
		o.parts = append(o.parts, share)
	}
	if f.rejected != nil {
		f.shrink()
	}
	return cost
}

// store plans one item and returns its cost, or false if it has to wait.
func (p *part) store(s *plan.Stream, it *item) (cost int, stored bool) {
	f, last := p.f, s.State().LastSeq
	cost = it.size() + itemCost
	if f.mirror && it.seq > last {
		upTo := it.seq
		if it.subject != "" {
			upTo--
		}
		if upTo-last > plan.MaxShortGap && last != s.Applied().LastSeq {
			return 0, false
		}
		s.SkipTo(upTo, 0)
		cost += int(min(upTo-last, plan.MaxShortGap)) * gapCost
	}
	alreadyMirrored := f.mirror && it.seq <= last
	if it.subject == "" || alreadyMirrored {
		return cost, true
	}
	m := &record.Message{Subject: f.transform(it.subject), Header: f.header(it), Payload: it.payload}
	if f.mirror {
		m.Seq, m.Time = it.seq, it.time
	}
	err := p.out.Copy(s, m)
	if err == nil {
		f.rejected = nil
		return cost, true
	}
	if time.Since(f.warned) > time.Minute {
		f.warned = time.Now()
		f.log.Warn("the stream rejects a message of its origin; copying waits until it is accepted",
			zap.Uint64("sequence", it.seq), zap.Error(err))
	}
	f.rejected = &jsapi.Error{Code: err.Code, ErrCode: err.ErrCode, Description: fmt.Sprintf(
		"message %d of the origin is not stored: %s; copying waits until this stream accepts it", it.seq, err.Description)}
	return 0, false
}

func (s *Scheduler) retryLater(f *feed) {
	if f.retrying {
		return
	}
	f.retrying = true
	s.group.Later(retryEvery, func() {
		f.retrying = false
		s.enqueue(f)
	})
}

// Done implements plan.Op.
func (o *step) Done(p *plan.Planner) {
	for _, part := range o.parts {
		part.out.Done(p)
		if !part.f.stopped {
			part.f.release(part.items)
		}
	}
	o.s.steps--
	o.s.wake()
}

// Fail implements plan.Op.
func (o *step) Fail(bool) {} // it stays planned, or the next leader continues at the stored cursors
