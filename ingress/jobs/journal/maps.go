package journal

import (
	"bytes"
	"encoding/base64"
	"encoding/json"
	"fmt"
	"iter"

	"github.com/holdfast-mq/holdfast/ingress/jsapi"
	"github.com/holdfast-mq/holdfast/ingress/jsapi/unset"
)

// A map is a call of a workflow that starts children and waits for their batch. A worker needs a commit of its own to save
// the map's outcome. If all children are done and the job waits for nothing else, that outcome is certain, so the server can
// save it in the commit that resumes the job. The worker asks for that in the map's last entry.

// The limits of an outcome that the server saves. Beyond them the worker saves it, by its own rules.
const (
	maxMapChildren   = 100
	maxMapBytes      = 32 << 10
	maxJournalBytes  = 1 << 20
	maxJournalLength = 2000
)

// A Map is the entry with which a workflow begins to wait for its children.
type Map struct {
	Batch    string `json:"batch"`
	Count    int    `json:"count"`
	AutoDone bool   `json:"auto_done"`
	// Name stays JSON, because decoding would replace an unpaired surrogate.
	Name json.RawMessage `json:"name"`
}

// AwaitedMap returns the map whose outcome the server may save, or nil. The map's batch must be the only one of the waits,
// and its entry the last one of the journal.
func (s *Store) AwaitedMap(seq uint64, waits Waits) *Map {
	if len(waits) != 1 {
		return nil
	}
	w := &waits[0]
	if w.Batch == "" || w.Until != 0 || len(w.Signals)+len(w.Topics) > 0 {
		return nil
	}
	h := s.readHead(seq)
	if h.entries == 0 || h.entries >= maxJournalLength || h.bytes >= maxJournalBytes {
		return nil
	}
	var m Map
	var err error
	s.eachLine(&h, int(h.entries-1), 0, func(line []byte) bool {
		_, entry, _ := bytes.Cut(line, []byte{'\t'})
		err = json.Unmarshal(entry, &m)
		return false
	})
	if err != nil || !m.AutoDone || m.Name == nil || m.Batch != w.Batch || m.Count > maxMapChildren {
		return nil
	}
	return &m
}

// Outcome returns the entries that save the children's results and end the map. It returns nil unless every child is done,
// and the results are complete and fit limit bytes.
func (m *Map) Outcome(results iter.Seq[jsapi.JobResult], limit int) (entries []byte) {
	limit = min(limit, maxMapBytes)
	batch, _ := json.Marshal(m.Batch) // a string always encodes
	entries = fmt.Appendf(nil, `{"kind":"results","name":%s,"batch":%s}`+"\t[", m.Name, batch)
	count := 0
	for r := range results {
		fits := len(entries)+base64.StdEncoding.EncodedLen(len(r.Result)) <= limit
		if !fits || count == m.Count || r.Position != uint64(count) || r.State != jsapi.JobDone || r.ResultTruncated {
			return nil
		}
		if unset.IsMarked(r.Result) { // a worker of release 0.9.0 may read the entry
			return nil
		}
		if count > 0 {
			entries = append(entries, ',')
		}
		entries = append(entries, '"')
		entries = base64.StdEncoding.AppendEncode(entries, r.Result)
		entries = append(entries, '"')
		count++
	}
	if count != m.Count {
		return nil
	}
	entries = append(entries, "]\n"...)
	return fmt.Appendf(entries, `{"kind":"map","name":%s,"state":"done","batch":%s,"count":%d}`+"\n", m.Name, batch, count)
}

// ReplaceResult returns an entry that supersedes the saved results of a batch in a job's journal, with another result at
// one position. It returns nil if the journal has no such results.
func (s *Store) ReplaceResult(seq uint64, batch string, position uint64, result []byte) (entry []byte) {
	h := s.readHead(seq)
	var latest []byte
	s.eachLine(&h, 0, pageBytes, func(line []byte) bool {
		var e struct{ Kind, Batch string }
		text := headOf(line)
		parsed := bytes.Contains(text, []byte(`results"`)) && json.Unmarshal(text, &e) == nil
		if parsed && e.Batch == batch && (e.Kind == "results" || e.Kind == "marked_results") {
			_, latest = splitLine(bytes.Clone(line))
		}
		return true
	})
	text, value, _ := bytes.Cut(latest, []byte{'\t'})
	var results []string
	if json.Unmarshal(value, &results) != nil || position >= uint64(len(results)) {
		return nil
	}
	results[position] = base64.StdEncoding.EncodeToString(result)
	value, _ = json.Marshal(results) // strings always encode
	return fmt.Appendf(nil, "%s\t%s\n", text, value)
}
