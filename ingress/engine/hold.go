package engine

import (
	"context"
	"time"

	"github.com/holdfast-mq/holdfast/storage/record"
)

const (
	// holdRound is the longest delay of a held publish. It is shorter than the timeouts of common clients.
	holdRound = 1500 * time.Millisecond
	// holdRest is how long publishes pass freely after a round in which the queue has not shrunk.
	holdRest = 3 * holdRound
	// holdShare is the part of the group's queue that held publishes may fill.
	holdShare = 4
)

// publishHold delays the publishes of a queue, so that its workers can empty it for a restore. At the end of each round it
// stores them, in order. The next round follows at once if the restore still waits and the queue has shrunk. Otherwise the
// queue may have jobs that are not due, and a delay would not help. It belongs to the engine's goroutine.
type publishHold struct {
	stream    *stream // nil unless a round is in progress
	round     uint64  // identifies the timer of that round
	wanted    bool    // the restore has asked for the hold in this round
	jobs      uint64  // in the queue before this round
	restUntil time.Time

	held      []event
	heldBytes int
}

// HoldPublishes implements move.Engine.
func (t *transit) HoldPublishes(ctx context.Context, id record.StreamID) error {
	return t.runOnEngine(ctx, func() error {
		h := &t.hold
		h.wanted = true
		if st := t.e.streams[id]; st != nil && h.stream == nil && time.Now().After(h.restUntil) {
			h.beginRound(st)
		}
		return nil
	})
}

func (h *publishHold) beginRound(st *stream) {
	jobs, known := plannedJobs(st)
	if !known {
		return
	}
	h.stream, h.jobs = st, jobs
	h.wanted = false
	h.round++
	round := h.round
	st.e.Later(holdRound, func() {
		if h.stream != nil && h.round == round {
			h.endRound()
		}
	})
}

func (h *publishHold) endRound() {
	st := h.stream
	jobs, known := plannedJobs(st)
	hasHelped := known && (jobs < h.jobs || jobs == 0)
	h.release()
	if !hasHelped {
		h.restUntil = time.Now().Add(holdRest)
	} else if h.wanted {
		h.beginRound(st)
		h.jobs = jobs // without the publishes that it has just released
	}
}

func plannedJobs(st *stream) (jobs uint64, known bool) {
	if !st.loaded || st.Gone || st.Plan() == nil {
		return 0, false
	}
	return st.Plan().State().Messages, true
}

// take keeps a publish of the held queue. Too many end the round.
func (h *publishHold) take(ev *event) {
	h.held = append(h.held, *ev)
	h.heldBytes += ev.size()
	if h.heldBytes > h.stream.e.cfg.QueueBytes/holdShare {
		h.endRound()
	}
}

// release ends the hold, and handles its publishes.
func (h *publishHold) release() {
	if st := h.stream; st != nil {
		st.e.handleEvents(h.stop())
	}
}

// stop ends the hold, and returns its publishes.
func (h *publishHold) stop() []event {
	held := h.held
	h.stream, h.held = nil, nil
	h.heldBytes = 0
	return held
}
