package api

import (
	"math/bits"

	"github.com/holdfast-mq/holdfast/ingress/plan"
)

// Slots allocates the sweep rows of one stream's partial purges. A sweep row stores the progress of a background task, and
// is identified by its kind, so each purge in progress needs a kind of its own. In the zero value all slots are free.
type Slots struct{ used [plan.SweepPurges / 64]uint64 }

// reserveAny reserves a free slot and returns its kind of sweep row, or 0 if all are in use.
func (s *Slots) reserveAny() uint8 {
	for i, word := range s.used {
		if n := bits.TrailingZeros64(^word); n < 64 {
			s.used[i] |= 1 << n
			return plan.SweepPurge + uint8(i*64+n)
		}
	}
	return 0
}

func (s *Slots) reserveKind(kind uint8) {
	n := kind - plan.SweepPurge
	s.used[n/64] |= 1 << (n % 64)
}

func (s *Slots) releaseKind(kind uint8) {
	if kind != 0 {
		n := kind - plan.SweepPurge
		s.used[n/64] &^= 1 << (n % 64)
	}
}
