package storage

import (
	"context"
	"crypto/sha256"
	"encoding/binary"
	"fmt"
	"hash"

	"github.com/cockroachdb/pebble/v2"
)

// StateHash is a digest of a state, for comparing replicas. Two hashes with the same Index are equal if and only if the
// rows are equal.
type StateHash struct {
	Index uint64
	Rows  uint64
	Sum   [sha256.Size]byte
}

// String returns the index, the number of rows and the first bytes of the sum, for a log.
func (h StateHash) String() string {
	return fmt.Sprintf("%d/%d/%x", h.Index, h.Rows, h.Sum[:8])
}

// StateHash hashes every row except the two in which replicas may differ: the index of the last local snapshot, and the
// format version.
func (s *Store) StateHash(ctx context.Context) (StateHash, error) {
	var out StateHash
	err := s.withHandle(func(h *handle) (err error) {
		out, err = h.stateHash(ctx)
		return err
	})
	return out, err
}

// cancelCheckRows is the number of rows after which a long read checks for cancellation.
const cancelCheckRows = 4096

func (h *handle) stateHash(ctx context.Context) (StateHash, error) {
	sum := sha256.New()
	var out StateHash
	err := h.scan([]byte{prefixStore}, []byte{0xff}, func(it *pebble.Iterator) (bool, error) {
		if out.Rows%cancelCheckRows == 0 && ctx.Err() != nil {
			return false, nil //nolint:nilerr // the cancellation is returned after the scan
		}
		key := it.Key()
		if key[0] == prefixStore {
			switch string(key[1:]) {
			case rowCovered, rowFormat:
				return true, nil
			case rowApplied:
				var a Applied
				if err := a.parseApplied(it.Value()); err != nil {
					return false, err
				}
				out.Index = a.Index
			}
		}
		out.Rows++
		hashRow(sum, key, it.Value())
		return true, nil
	})
	if err == nil {
		err = ctx.Err()
	}
	sum.Sum(out.Sum[:0])
	return out, err
}

func hashRow(sum hash.Hash, key, val []byte) {
	var head [8]byte
	binary.BigEndian.PutUint32(head[:], uint32(len(key)))
	binary.BigEndian.PutUint32(head[4:], uint32(len(val)))
	sum.Write(head[:])
	sum.Write(key)
	sum.Write(val)
}
