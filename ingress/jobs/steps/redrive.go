package steps

import (
	"slices"

	"github.com/holdfast-mq/holdfast/ingress/jobs/rowkind"
	"github.com/holdfast-mq/holdfast/storage/codec"
)

// maxEarlier is how many earlier sequences of a redriven job are kept: its first one, and the latest of the others.
const maxEarlier = 32

// Export encodes the state that a stored job needs after a redrive. It returns nil if the job has no state.
func (s *Store) Export(seq uint64) []byte {
	h, ok := s.readHead(seq)
	if !ok {
		return nil
	}
	h.awaited, h.until = "", 0
	var list []byte
	if h.signalCount > 0 {
		list = s.readSignals(seq).encodeAll()
	}
	saved := codec.AppendField(codec.AppendField(nil, h.encode()), list)
	return append(saved, s.Checkpoint(seq)...)
}

// Origin is the dead job that a redrive has turned into a new one.
type Origin struct {
	// Seq is its sequence, or 0 if it was in an earlier queue of the same name.
	Seq uint64
	// Saved is the result of its Export.
	Saved []byte
	// Restart drops its checkpoint and its signals.
	Restart bool
	// Forget names the steps of a workflow that run again.
	Forget []string
}

// HasCheckpoint reports whether a result of Export has a checkpoint.
func HasCheckpoint(saved []byte) bool {
	r := codec.Reader{Rest: saved}
	return decodeHead(r.Field()).checkpointSize > 0
}

// Import gives a job that has just been stored the state of its origin.
func (s *Store) Import(seq uint64, from Origin) {
	r := codec.Reader{Rest: from.Saved}
	h := decodeHead(r.Field())
	list := r.Field()
	if from.Restart {
		h.checkpointSize, h.signalCount = 0, 0
	}
	if h.signalCount > 0 {
		s.importSignals(seq, list)
	}
	if h.checkpointSize > 0 {
		s.blobOf(rowkind.StepCheckpoint, seq).Put(r.Rest)
	}
	h.earlierSeqs = append(h.earlierSeqs, from.Seq)
	if from.Seq == 0 {
		h.earlierSeqs = nil
	} else if len(h.earlierSeqs) > maxEarlier {
		h.earlierSeqs = slices.Delete(h.earlierSeqs, 1, 2)
	}
	for _, was := range h.earlierSeqs {
		s.rows.Put(rowKey(rowkind.StepLatest, was), codec.AppendUvarints(nil, seq))
	}
	s.putHead(seq, &h)
}

// Latest returns the current sequence of a stored job that had the sequence seq before a redrive, or 0.
func (s *Store) Latest(seq uint64) uint64 {
	if seq >= s.highest {
		return 0
	}
	value, _ := s.rows.Get(rowKey(rowkind.StepLatest, seq))
	r := codec.Reader{Rest: value}
	return r.Uvarint()
}
