package jobs

import (
	"bytes"

	"github.com/holdfast-mq/holdfast/ingress/jobs/writeback"
)

const (
	// A probe scans ahead by probeRows rows, or by a few dozen deleted rows. A seeker stops after maxEmptyProbes probes
	// that found no row.
	probeRows      = 16
	maxEmptyProbes = 128
)

// A seeker makes ascending seeks among the rows of one kind, and bounds the total number of deleted rows that they cross.
// It does so by probing: Store.Scan, whose work is bounded, finds the key up to which a seek is cheap.
type seeker struct {
	rows  *writeback.Buffer
	store Store // beneath rows
	kind  byte

	probed      []byte // the end of the last probe
	emptyProbes int
}

func (rs *rowStore) newSeeker(kind byte) *seeker {
	return &seeker{rows: rs.buffer, store: rs.store, kind: kind}
}

// seek returns the first row at or above from. If it finds none, key is nil at the end of the rows. Otherwise the seeker
// has reached its bound, and key is where a later search can continue.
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
