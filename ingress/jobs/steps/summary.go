package steps

import (
	"cmp"
	"encoding/json"
	"slices"

	"github.com/holdfast-mq/holdfast/ingress/jsapi"
)

// The most bytes of its checkpoint and of its signals' values that the history record of a job holds.
const (
	recordCheckpoint = 16 << 10
	recordSignals    = 4 << 10
)

// Summarize adds to the final info of a job as much of its state as a history record holds. Call it before End.
func (s *Store) Summarize(seq uint64, info *jsapi.JobInfo) {
	h, ok := s.readHead(seq)
	if !ok {
		return
	}
	info.Seq, info.RedrivenFrom = seq, h.earlierSeqs
	s.Details(info, s.Signals(seq))
	if len(info.Checkpoint) > recordCheckpoint {
		info.Checkpoint = shortenCheckpoint(info.Checkpoint)
		info.CheckpointTruncated = true
	}
	omitValues(info.Signals, recordSignals)
}

// omitValues leaves the signals those values that fit freeBytes. It copies them, which frees the memory of the others.
func omitValues(signals []jsapi.JobSignal, freeBytes int) {
	for i := range signals {
		if signal := &signals[i]; len(signal.Value) > freeBytes {
			signal.Value, signal.Omitted = nil, true
		} else {
			signal.Value = slices.Clone(signal.Value)
			freeBytes -= len(signal.Value)
		}
	}
}

// step is an entry of a checkpoint as the client libraries write it.
type step struct {
	Name    string          `json:"name"`
	Kind    string          `json:"kind"`
	State   string          `json:"state,omitempty"`
	Batch   string          `json:"batch,omitempty"`
	Count   int             `json:"count,omitempty"`
	Value   json.RawMessage `json:"value,omitempty"`
	Omitted bool            `json:"omitted,omitempty"`
}

// shortenCheckpoint fits a checkpoint into a record. A list of steps stays valid JSON: it loses its largest values, and then
// its first steps. Of any other checkpoint, the start remains.
func shortenCheckpoint(checkpoint []byte) []byte {
	var list struct {
		Steps []*step `json:"steps"`
	}
	if json.Unmarshal(checkpoint, &list) != nil || len(list.Steps) == 0 || slices.Contains(list.Steps, nil) {
		return checkpoint[:recordCheckpoint]
	}
	over := encodedLen(list) - recordCheckpoint
	bySize := slices.Clone(list.Steps)
	slices.SortStableFunc(bySize, func(a, b *step) int { return cmp.Compare(len(b.Value), len(a.Value)) })
	for _, x := range bySize {
		if over <= 0 || len(x.Value) <= len(`"omitted"`) {
			break
		}
		over -= encodedLen(x)
		x.Value, x.Omitted = nil, true
		over += encodedLen(x)
	}
	for ; over > 0 && len(list.Steps) > 0; list.Steps = list.Steps[1:] {
		over -= encodedLen(list.Steps[0]) + len(",")
	}
	short, _ := json.Marshal(list) // it was decoded from JSON
	return short
}

func encodedLen(v any) int {
	b, _ := json.Marshal(v) // see shorten
	return len(b)
}
