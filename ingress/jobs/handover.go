package jobs

import (
	"github.com/holdfast-mq/holdfast/ingress/jobs/rowkind"
	"github.com/holdfast-mq/holdfast/storage/codec"
)

// A Handover is the progress of a search for the jobs whose subjects a consumer no longer selects. The owner runs the
// search, and calls Scheduler.Transfer for each job.
type Handover struct {
	rows       *rowStore
	next, last uint64 // the sequences that remain; next is 0 if no search is running
	stored     bool   // the handover row exists
}

// Handover returns the Handover of the Scheduler, which need not be Active.
func (s *Scheduler) Handover() *Handover { return &s.handover }

// Active reports whether the consumer may have jobs of subjects that it no longer selects.
func (h *Handover) Active() bool { return h.next != 0 }

// Remaining returns the sequences that the search has yet to cover.
func (h *Handover) Remaining() (first, last uint64) { return h.next, h.last }

// SetRemaining begins or advances the search. It ends once first exceeds last.
func (h *Handover) SetRemaining(first, last uint64) {
	h.next, h.last = first, last
	h.rows.dirty = true
	if first > last {
		h.next = 0
	}
}

func (h *Handover) load() {
	if value, ok := h.rows.get([]byte{rowkind.Handover}); ok {
		d := decoder{Rest: value}
		h.next, h.last = d.Uvarint(), d.Uvarint()
		h.stored = true
		h.rows.checkDecoded(&d, "handover")
	}
}

func (h *Handover) flush() {
	if h.Active() {
		h.rows.put([]byte{rowkind.Handover}, codec.AppendUvarints(nil, h.next, h.last))
	} else if h.stored {
		h.rows.delete([]byte{rowkind.Handover})
	}
	h.stored = h.Active()
}
