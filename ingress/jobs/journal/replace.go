package journal

import (
	"bytes"
	"encoding/json"

	"github.com/holdfast-mq/holdfast/ingress/jobs"
)

// BeginsWork reports whether an append has the outcome of a step, or an entry of a map, that its worker has marked with
// "auto_finish".
func (a *Append) BeginsWork() bool {
	for entry := range bytes.Lines(a.Entries) {
		text, _, _ := bytes.Cut(entry, []byte{'\t'})
		var call struct {
			Kind, State string
			AutoFinish  bool `json:"auto_finish"`
		}
		if !bytes.Contains(text, []byte(`"auto_finish"`)) || json.Unmarshal(text, &call) != nil {
			continue
		}
		endsStep := call.Kind == "step" && call.State != "retrying"
		if call.AutoFinish && (endsStep || call.Kind == "map") {
			return true
		}
	}
	return false
}

// MarkBegun lets a job outlast its replacement until it restarts, or waits without an end.
func (s *Store) MarkBegun(seq uint64) {
	h := s.readHead(seq)
	h.flags |= flagBegun
	s.putHead(seq, &h)
}

// FinishesIfReplaced reports whether a job continues when another job takes its unique name.
func (s *Store) FinishesIfReplaced(seq uint64) bool {
	return s.readHead(seq).flags&(flagFinishes|flagBegun) != 0
}

// FinishesOnlyItsRound reports whether a job outlasts its replacement by MarkBegun, and not by the option on_replace.
func (s *Store) FinishesOnlyItsRound(seq uint64) bool {
	return s.readHead(seq).flags&(flagFinishes|flagBegun) == flagBegun
}

// Endless reports whether there are waits, and only a signal, a message or an answer can end them.
func (ws Waits) Endless() bool { return len(ws) > 0 && dueOf(ws.Earliest()) == jobs.Forever }
