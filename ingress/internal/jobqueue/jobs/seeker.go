package jobs

import (
	"bytes"

	"github.com/holdfast-mq/holdfast/ingress/internal/jobqueue/writeback"
)

const (
	// A seeker looks ahead by probeRows rows, or by some dozen deleted ones, and stops after maxEmptyProbes of the latter.
	probeRows      = 16
	maxEmptyProbes = 128
)

// A seeker makes ascending seeks among the rows of one kind, and passes a bounded number of deleted rows in all.
type seeker struct {
	rows  *writeback.Buffer
	store Store // beneath rows
	kind  byte

	probed      []byte // a seek up to this key is short
	emptyProbes int
}

func (rs *rowStore) newSeeker(kind byte) *seeker {
	return &seeker{rows: rs.buffer, store: rs.store, kind: kind}
}

// seek returns the first row from a key on. Without one, key is nil at the end, and otherwise where the seeker has stopped.
func (k *seeker) seek(from []byte) (key, value []byte, found bool) {
	for from[0] == k.kind {
		if k.emptyProbes == maxEmptyProbes {
			return from, nil, false
		}
		probes := bytes.Compare(from, k.probed) >= 0
		if probes {
			k.probed = bytes.Clone(k.store.Scan(from, []byte{k.kind + 1}, probeRows, func(_, _ []byte) {}))
		}
		if key, value, found = k.rows.Seek(from, k.probed); found {
			return key, value, true
		}
		from = k.probed
		if probes {
			k.emptyProbes++
		}
	}
	return nil, nil, false
}
