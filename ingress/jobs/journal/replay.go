package journal

import (
	"bytes"
	"encoding/json"
	"maps"
	"slices"
	"strconv"
	"strings"
)

// A Call is the latest entry of a step or a map.
type Call struct {
	Kind, Name, State, Batch string
	Count, Failed            int

	index int
	acted bool
}

func (c *Call) isFailure() bool { return c.State == "failed" || c.Failed > 0 }

// A Replay describes the failures that a dead workflow would see again after a redrive, because it began another call after
// them. That call may have been a refund, or only the next step of a parallel branch. The journal cannot tell these apart.
type Replay struct {
	// Fatal are those of the failures that the job died of, oldest first.
	Fatal []*Call
	// Later are the steps that were done, and the maps that were saved, after the first of Fatal.
	Later []*Call
	// Others are the failures that a Retry of Fatal leaves in any case: the earlier ones, and those of maps.
	Others []*Call
	// Suspects are all those failures if the job's error names no failed call.
	Suspects []*Call
}

// Replay returns the Replay of a dead job, and the journal's size. cause is the text of the job's permanent error, if any.
func (s *Store) Replay(seq uint64, cause string) (replay Replay, size uint64) {
	h := s.readHead(seq)
	if !s.mayHaveActed(&h) {
		return replay, h.bytes
	}
	calls, escaped := s.readCalls(&h)
	if escaped == nil {
		escaped = firstMentioned(calls, cause)
	}
	for _, c := range calls {
		replay.add(c, escaped)
	}
	return replay, h.bytes
}

func (r *Replay) add(c *Call, escaped []string) {
	switch {
	case c.acted && escaped == nil:
		r.Suspects = append(r.Suspects, c)
	case c.acted && slices.Contains(escaped, c.Name):
		r.Fatal = append(r.Fatal, c)
		return
	case c.acted && (r.Fatal == nil || c.Kind == "map"):
		r.Others = append(r.Others, c)
	}
	if r.Fatal != nil && (c.State == "done" || c.Kind == "map") {
		r.Later = append(r.Later, c)
	}
}

// mayHaveActed spares most journals the decoding of their entries.
func (s *Store) mayHaveActed(h *head) (found bool) {
	s.eachLine(h, 0, pageBytes, func(line []byte) bool {
		found = bytes.Contains(headOf(line), []byte(`"acted"`))
		return !found
	})
	return found
}

// readCalls returns the steps and maps, oldest first, and the names of the failures that have escaped from the handler since
// the last redrive.
func (s *Store) readCalls(h *head) (calls []*Call, escaped []string) {
	latest := map[string]*Call{}
	index := 0
	s.eachLine(h, 0, pageBytes, func(line []byte) bool {
		var entry struct {
			Call
			Names []string
		}
		if json.Unmarshal(headOf(line), &entry) != nil {
			return true
		}
		index++
		switch entry.Kind {
		case "step", "map":
			entry.index = index
			latest[entry.Name] = &entry.Call
		case "acted":
			for _, name := range entry.Names {
				if c := latest[name]; c != nil {
					c.acted = c.isFailure()
				}
			}
		case "forget":
			delete(latest, entry.Name)
		case "escaped":
			escaped = entry.Names
		case "redrive":
			escaped = nil
		}
		return true
	})
	return slices.SortedFunc(maps.Values(latest), func(a, b *Call) int { return a.index - b.index }), escaped
}

// firstMentioned returns the name of the first failed call in the text of an error, or nil. A journal from before 0.8.0 does
// not say which failures have escaped. Each language quotes the name in its own way.
func firstMentioned(calls []*Call, text string) (names []string) {
	for _, c := range calls {
		if !c.isFailure() {
			continue
		}
		for _, quoted := range []string{strconv.Quote(c.Name), `"` + c.Name + `"`, "'" + c.Name + "'"} {
			if before, _, found := strings.Cut(text, "step "+quoted+" failed"); found {
				names, text = []string{c.Name}, before
			}
		}
	}
	return names
}

// Retry makes the next run of a job try failed calls again. A map keeps its batch, and with it its finished children.
func (s *Store) Retry(seq uint64, failed []*Call, now int64) {
	for _, c := range failed {
		s.Note(seq, Note{Kind: "retry", Name: c.Name}, now)
		s.Note(seq, Note{Kind: "forget", Name: c.Name}, now)
		if c.Kind == "map" {
			s.Note(seq, Note{Kind: c.Kind, Name: c.Name, State: "waiting", Batch: c.Batch, Count: c.Count}, now)
		}
	}
}
