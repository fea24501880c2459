package move

import (
	"context"
	"errors"
	"fmt"
	"math"
	"slices"
	"time"

	"github.com/holdfast-mq/holdfast/ingress/jobqueue/deadletter"
	"github.com/holdfast-mq/holdfast/ingress/jobqueue/history"
	"github.com/holdfast-mq/holdfast/ingress/jobs/restored"
	"github.com/holdfast-mq/holdfast/ingress/jsapi/lineage"
	"github.com/holdfast-mq/holdfast/ingress/plan"
	"github.com/holdfast-mq/holdfast/storage/record"
)

// A restore that replaces a queue first adds that queue's records and dead letters to those of the backup. Most are copied
// while the queue serves, and the rest once it is frozen.

const (
	// mergeStep is the most messages that one envelope copies.
	mergeStep = 256
	// mergeFor is how long one step of the command copies. The command then repeats the step.
	mergeFor = 2 * time.Second
)

var errReplacedChanged = errors.New("the existing queue was deleted or created during the restore")

// merge is the copy from the replaced history and dead-letter stream to the restored ones.
type merge struct {
	replaced []Stream
	copies   []*companionCopy

	numbers restored.Numbers // for the jobs of the replaced queue
	// The jobs from before created belong to the backup's queue, if that has left its history or dead letters behind.
	created       time.Time
	earlierShared uint64
}

// companionCopy is the part of a merge for one stream.
type companionCopy struct {
	to *restoredStream
	// next is the next sequence to copy. The backup has the messages up to the time known.
	next  uint64
	known int64

	// The retained IDs of a history are copied after its records. If records are evicted before they were copied, the IDs
	// are copied again once the queue is frozen.
	nextID                   []byte
	copiedIDs, missedRecords bool
}

func (c *companionCopy) isHistory() bool { return c.to.description.Config.HistoryFor() != "" }

// mergeReplaced copies until nothing is left. It returns errUnfinished after limit, unless that is 0.
func (r *restore) mergeReplaced(ctx context.Context, replaced *Streams, limit time.Duration) error {
	if r.merge == nil && len(replaced.List) == 0 {
		return nil
	}
	if r.merge == nil {
		if err := r.beginMerge(ctx, replaced); err != nil {
			return err
		}
	}
	if !slices.Equal(r.merge.replaced, replaced.List) {
		return errReplacedChanged
	}
	began := time.Now()
	isLate := func() bool { return limit > 0 && time.Since(began) > limit }
	for _, c := range r.merge.copies {
		// Under load, the source keeps growing. The rest is copied once it is frozen.
		for last := c.to.replaces.state.LastSeq; c.next <= last; {
			if isLate() {
				return errUnfinished
			}
			if err := r.copyStep(ctx, c); err != nil {
				return err
			}
		}
		if limit == 0 && c.missedRecords {
			c.nextID, c.copiedIDs, c.missedRecords = nil, false, false
		}
		if err := r.copyIDs(ctx, c, isLate); err != nil {
			return err
		}
	}
	return nil
}

// beginMerge stores the counters of the streams that get messages. Without their descriptions, no quota counts them yet.
func (r *restore) beginMerge(ctx context.Context, replaced *Streams) error {
	queue := r.queueStream()
	m := &merge{replaced: replaced.List}
	m.numbers.JobOffset = max(uint64(time.Now().UnixMicro()), restored.FirstRenumbered)
	isRewound := false
	if old := queue.replaces.description; old != nil {
		m.numbers.Shared = lineageOf(queue.description).Shared(lineageOf(old))
		m.created, isRewound = old.Created, old.Rewind != nil
	}
	var states []byte
	for i := range r.streams[:len(r.streams)-1] {
		s := &r.streams[i]
		if s.replaces.id == 0 {
			continue
		}
		c := &companionCopy{to: s, next: 1}
		if s.description.Created.Equal(s.replaces.description.Created) {
			m.earlierShared, c.known = math.MaxUint64, s.state.LastTime
		}
		if c.known != 0 && !isRewound {
			c.next = s.state.LastSeq + 1
		} else if s.description.Config.DeadLetterFor() != "" {
			m.numbers.LetterOffset = s.state.LastSeq
		}
		m.copies = append(m.copies, c)
		states = record.AppendRowChange(states, s.State)
	}
	if r.queue.KeepSequences {
		m.numbers.Shared = min(m.numbers.Shared, queue.state.LastSeq)
		m.earlierShared = min(m.earlierShared, queue.state.LastSeq)
	}
	r.merge = m
	if states == nil {
		return nil
	}
	return r.write(ctx, func(p *plan.Planner) { p.Builder().Rows(states) })
}

func lineageOf(d *plan.StreamDescription) lineage.Lineage {
	return lineage.Lineage{Created: d.Created, Rewind: d.Rewind}
}

// numbersOf returns the translation for a job that was published at a time.
func (m *merge) numbersOf(published time.Time) restored.Numbers {
	n := m.numbers
	if n.Shared == 0 && (m.created.IsZero() || published.Before(m.created)) {
		n.Shared = m.earlierShared
	}
	return n
}

// has reports whether the merge has stored the counters of a stream. m may be nil.
func (m *merge) has(s *restoredStream) bool {
	return m != nil && slices.ContainsFunc(m.copies, func(c *companionCopy) bool { return c.to == s })
}

func (r *restore) copyStep(ctx context.Context, c *companionCopy) error {
	if err := r.checkSpace(); err != nil {
		return err
	}
	var next uint64
	var state record.StreamState
	var failure error
	err := r.write(ctx, func(p *plan.Planner) {
		next, state, failure = r.planCopies(p, c)
		putMarker(p, &r.marked, stateIncoming) // so that the envelope is never empty
	})
	if err != nil {
		return err
	}
	if failure != nil {
		return fmt.Errorf("copying stream %q: %w", c.to.Name, failure)
	}
	c.next, c.to.state = next, state
	return nil
}

// copyIDs copies the remaining retained IDs of a history. It returns errUnfinished once it is late.
func (r *restore) copyIDs(ctx context.Context, c *companionCopy, isLate func() bool) error {
	for c.isHistory() && !c.copiedIDs {
		if isLate() {
			return errUnfinished
		}
		if err := r.copyIDStep(ctx, c); err != nil {
			return err
		}
	}
	return nil
}

func (r *restore) copyIDStep(ctx context.Context, c *companionCopy) error {
	if err := r.checkSpace(); err != nil {
		return err
	}
	var next []byte
	var failure error
	err := r.write(ctx, func(p *plan.Planner) {
		var from, to *plan.Stream
		from, to, failure = r.openCopy(p, c)
		if failure == nil {
			next = history.AdoptIDs(to, from, r.queueStream().description.FirstID, c.nextID, r.merge.numbersOf)
		}
		putMarker(p, &r.marked, stateIncoming) // so that the envelope is never empty
	})
	if err != nil {
		return err
	}
	if failure != nil {
		return fmt.Errorf("copying stream %q: %w", c.to.Name, failure)
	}
	c.nextID, c.copiedIDs = next, next == nil
	return nil
}

// openCopy returns the replaced stream and the restored one, with their indexes.
func (r *restore) openCopy(p *plan.Planner, c *companionCopy) (from, to *plan.Stream, _ error) {
	from, errFrom := p.Open(c.to.replaces.id)
	to, errTo := p.Open(r.ids[c.to.ID])
	if err := errors.Join(errFrom, errTo); err != nil {
		return nil, nil, err
	}
	if c.isHistory() {
		history.Index(from, nil)
		history.Index(to, nil)
		history.Rebuilt(to) // an earlier Plan of this step may have been discarded
	} else {
		deadletter.Index(from)
		deadletter.Index(to)
	}
	return from, to, nil
}

// planCopies plans one step, and returns the sequence at which to continue and the counters of the restored stream.
func (r *restore) planCopies(p *plan.Planner, c *companionCopy) (next uint64, state record.StreamState, _ error) {
	from, to, err := r.openCopy(p, c)
	if err != nil {
		return 0, state, err
	}
	hasCopiedIDs := c.copiedIDs || c.nextID != nil
	c.missedRecords = c.missedRecords || (hasCopiedIDs && c.next < from.State().FirstSeq)
	next = c.next
	for n, read := 0, 0; n < mergeStep && read < plan.StepBytes && !p.Full() && next <= from.Applied().LastSeq; n++ {
		m, after := from.Search(next, nil, mergeStep)
		switch {
		case m == nil || m.Time <= c.known:
		case c.isHistory():
			if err := history.Adopt(to, r.queueStream().description.FirstID, m, r.merge.numbersOf); err != nil {
				return 0, state, err
			}
			read += len(m.Payload)
		case n > 0 && r.merge.numbers.Letter(m.Seq)-to.State().LastSeq > plan.MaxShortGap: // see plan.Stream.SkipTo
			return next, to.State(), nil
		default:
			to.SkipTo(r.merge.numbers.Letter(m.Seq)-1, 0)
			read += deadletter.Adopt(to, from, m, r.merge.numbersOf)
		}
		next = after
	}
	return next, to.State(), nil
}

// endMerge makes the planner forget the restored streams, so that the engine opens them as it does any other.
func (r *restore) endMerge() {
	if r.merge == nil {
		return
	}
	r.m.cfg.Leader.Post(func() {
		for _, id := range r.IDs() {
			r.m.cfg.Leader.Planner.Detach(id)
		}
	})
}
