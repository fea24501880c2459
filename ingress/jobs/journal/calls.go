package journal

import (
	"bytes"
	"encoding/json"
	"slices"
)

// A MapCall is a map of a workflow, as far as a redrive needs to know it. The server reads these entries in the format of
// the client libraries, and ignores all others.
type MapCall struct {
	Name, Batch string
	// Settled is set if the workflow no longer depends on how the children end: it has acted on their failures, or
	// forgotten the map.
	Settled bool
	// Open is set if the next run will wait for the batch.
	Open bool
}

// MapCalls returns the maps in the journal of a job, and the journal's size.
func (s *Store) MapCalls(seq uint64) (calls []MapCall, size uint64) {
	h := s.readHead(seq)
	latest := map[string]int{} // the index in calls, by name
	s.eachLine(&h, 0, pageBytes, func(line []byte) bool {
		var entry struct {
			Kind, Name, State, Batch string
			Names                    []string
		}
		head := headOf(line)
		relevant := len(calls) > 0 || bytes.Contains(head, []byte(`"map"`))
		if !relevant || json.Unmarshal(head, &entry) != nil {
			return true
		}
		switch entry.Kind {
		case "map":
			if i, ok := latest[entry.Name]; !ok || calls[i].Batch != entry.Batch {
				latest[entry.Name] = len(calls)
				calls = append(calls, MapCall{Name: entry.Name, Batch: entry.Batch})
			}
			calls[latest[entry.Name]].Settled = false // after a Retry
			calls[latest[entry.Name]].Open = entry.State == "waiting" || entry.State == "failed"
		case "forget", "acted":
			for _, name := range append(entry.Names, entry.Name) {
				if i, ok := latest[name]; ok {
					calls[i].Settled, calls[i].Open = true, false
				}
			}
		}
		return true
	})
	return slices.DeleteFunc(calls, func(c MapCall) bool { return c.Batch == "" }), h.bytes
}

// headOf returns a line without its time and its value.
func headOf(line []byte) []byte {
	_, entry, _ := bytes.Cut(line, []byte{'\t'})
	entry, _, _ = bytes.Cut(entry, []byte{'\t'})
	return entry
}

// CopyTail appends the entries of the job seq, from an index on, to the journal of the job next.
func (s *Store) CopyTail(seq, next uint64, from int, now int64) {
	h := s.readHead(seq)
	var entries []byte
	s.eachLine(&h, from, pageBytes, func(line []byte) bool {
		_, entry, _ := bytes.Cut(line, []byte{'\t'})
		entries = append(entries, entry...)
		return true
	})
	if entries != nil {
		s.AppendOwn(next, entries, now)
	}
}
