package jobs

import (
	"bytes"

	"github.com/holdfast-mq/holdfast/ingress/jobs/writeback"
)

const (
	// A probe ends after probeRows rows, or after a few dozen deleted rows. A seeker stops after maxEmptyProbes probes
	// that found no row, so it crosses a few thousand deleted rows at most.
	probeRows      = 16
	maxEmptyProbes = 128
)

// A seeker walks through the rows of one kind in ascending order, and does a bounded amount of work.
//
// The store keeps a deleted row until a compaction removes it, and an ordinary seek steps over all deleted rows on its way.
// After a million jobs have ended, one such seek could stall every queue of the group. A seeker first probes with
// Store.Scan, which does bounded work and returns the key that it has reached. It then seeks only up to that key. The seek
// is still needed, because the probe does not see the changes in the buffer.
type seeker struct {
	rows  *writeback.Buffer
	store Store // where the buffer writes its rows
	kind  byte

	probed      []byte // the key that the last probe has reached
	emptyProbes int
}

func (rs *rowStore) newSeeker(kind byte) *seeker {
	return &seeker{rows: rs.buffer, store: rs.store, kind: kind}
}

// seek returns the first row at or above from. If found is false, a nil key means that no row is left. Any other key means
// that the seeker has done all the work that it may, and that a new seeker can continue at that key.
func (k *seeker) seek(from []byte) (key, value []byte, found bool) {
	for from[0] == k.kind {
		if k.emptyProbes == maxEmptyProbes {
			return from, nil, false
		}
		probes := bytes.Compare(from, k.probed) >= 0
		if probes {
			k.probed = bytes.Clone(k.store.Scan(from, []byte{k.kind + 1}, probeRows, func(_, _ []byte) {}))
		}
		key, value, found = k.rows.Seek(from, k.probed)
		if found {
			return key, value, true
		}
		from = k.probed
		if probes {
			k.emptyProbes++
		}
	}
	return nil, nil, false
}
