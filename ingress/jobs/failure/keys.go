package failure

import (
	"encoding/binary"
	"math"

	"github.com/holdfast-mq/holdfast/ingress/jobs"
	"github.com/holdfast-mq/holdfast/ingress/jobs/rowkind"
)

// A failure job has no key. But it holds the key of a failed job that had started, so that it cannot undo the work of that
// key's next job.

func holderKey(key jobs.Name, seq uint64) []byte {
	return binary.BigEndian.AppendUint64(append([]byte{rowkind.FailureHolder}, key[:]...), seq)
}

// HoldKey makes the failure job seq hold a key, until ReleaseKey.
func (s *Store) HoldKey(seq uint64, key jobs.Name) {
	s.holdsKeys = true
	s.rows.Put(holderKey(key, seq), nil)
	s.rows.Put(rowKey(rowkind.FailureHeldKey, seq), key[:])
}

// KeyHolder returns the failure job that holds a key, or 0. It reads no row while no key is held.
func (s *Store) KeyHolder(key jobs.Name) uint64 {
	if !s.holdsKeys {
		return 0
	}
	found, _, ok := s.rows.Seek(holderKey(key, 0), holderKey(key, math.MaxUint64))
	if !ok {
		return 0
	}
	return binary.BigEndian.Uint64(found[1+len(key):])
}

// ReleaseKey ends the hold of the job seq, and returns its key. held is false if it had none.
func (s *Store) ReleaseKey(seq uint64) (key jobs.Name, held bool) {
	if !s.holdsKeys {
		return key, false
	}
	value, held := s.rows.Get(rowKey(rowkind.FailureHeldKey, seq))
	if !held {
		return key, false
	}
	copy(key[:], value)
	s.rows.Delete(holderKey(key, seq))
	s.rows.Delete(rowKey(rowkind.FailureHeldKey, seq))
	s.reloadHeldKeys()
	return key, true
}

func (s *Store) reloadHeldKeys() {
	_, _, s.holdsKeys = s.rows.Seek([]byte{rowkind.FailureHeldKey}, []byte{rowkind.FailureHeldKey + 1})
}
