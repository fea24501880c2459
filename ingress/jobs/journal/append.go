package journal

import (
	"bytes"
	"cmp"
	"hash/crc32"
	"unicode/utf8"

	"github.com/holdfast-mq/holdfast/ingress/jsapi"
)

// The limits of a journal. A dead letter copies all of a job's state in one entry of the Raft log, so MaxBytes, the signals
// and the mailbox together must stay well below 64 MiB.
const (
	MaxEntries = 10_000
	MaxBytes   = 32 << 20
	// MaxEntryBytes bounds a whole entry, whose value may have jsapi.MaxJobValue bytes.
	MaxEntryBytes = jsapi.MaxJobValue + 256<<10
)

// Append is a worker's request to add entries, with the changes that belong to them.
type Append struct {
	// At is the index that the first entry must get.
	At    uint64 `json:"at"`
	Count uint64 `json:"count"`
	// Progress restarts the job's attempts and backoff.
	Progress bool `json:"progress"`
	// Errors are those of the failed tries of steps.
	Errors []string `json:"errors"`
	// Take removes messages, and Discard signals.
	Take []struct {
		Topic string `json:"topic"`
		Seq   uint64 `json:"seq"`
	} `json:"take"`
	Discard []string `json:"discard"`
	// Asks opens and closes asks, in order.
	Asks []AskChange `json:"asks"`
	// Acted are the batches on whose failures the workflow acts, each with the number of failures that it has seen.
	Acted []struct {
		Batch  string `json:"batch"`
		Failed uint64 `json:"failed"`
	} `json:"acted"`
	// Version is that of the worker's code.
	Version uint32 `json:"version"`
	// Children is empty, or "cancel" if the job's descendants end with it.
	Children string `json:"children"`
	// OnReplace is empty, or "finish" if a replacement must not end the job once it has entries.
	OnReplace string `json:"on_replace"`

	// Entries each end with a line feed.
	Entries  []byte `json:"-"`
	checksum uint64 // of the options and the entries
}

// parse reads the options and the entries, and returns the rest of the reply.
func (a *Append) parse(text []byte) (rest []byte, rejection string) {
	options, entries, _ := bytes.Cut(text, []byte{'\n'})
	rejection = decodeOptions(options, a)
	if rejection != "" {
		return nil, rejection
	}
	rejection = cmp.Or(checkVersion(a.Version), checkOption("children", a.Children, "cancel"),
		checkOption("on_replace", a.OnReplace, "finish"))
	if rejection != "" {
		return nil, rejection
	}
	rest = entries
	for i := range a.Count {
		entry, after, complete := bytes.Cut(rest, []byte{'\n'})
		_, value, _ := bytes.Cut(entry, []byte{'\t'})
		rest = after
		switch {
		case !complete || len(entry) == 0 || !utf8.Valid(entry):
			return nil, badJournal("entry %d of %d must be UTF-8 text that ends with a line feed", i+1, a.Count)
		case len(value) > jsapi.MaxJobValue:
			return nil, tooLarge("a journal entry has a value of %d bytes, and the limit is %d: store large values "+
				"elsewhere, and return a reference from the step", len(value), jsapi.MaxJobValue)
		case len(entry) > MaxEntryBytes:
			return nil, tooLarge("a journal entry has %d bytes, and the limit is %d: store large values elsewhere, and "+
				"return a reference from the step", len(entry), MaxEntryBytes)
		}
	}
	a.Entries = entries[:len(entries)-len(rest)]
	a.checksum = uint64(crc32.ChecksumIEEE(text[:len(text)-len(rest)]))
	return rest, ""
}

// SavedAt returns the time of the job's last append if a repeats that append, and otherwise 0. run is the consumer sequence.
func (s *Store) SavedAt(seq, run uint64, a *Append) int64 {
	if h := s.readHead(seq); h.lastRun == run && h.lastChecksum == a.checksum && h.entries == a.At+a.Count {
		return int64(h.lastAppendAt)
	}
	return 0
}

// Check returns the answer to the worker if a new append does not continue the journal, exceeds a limit, or takes messages
// out of order. Otherwise it returns "". maxBytes bounds the journal.
func (s *Store) Check(seq uint64, a *Append, maxBytes int) (rejection string) {
	const remedy = "call restart in long loops, or move work into child jobs"
	switch h := s.readHead(seq); {
	case a.At != h.entries:
		return badJournal("it has %d entries, so an append cannot begin at %d", h.entries, a.At)
	case a.Count == 0:
	case h.entries+a.Count > MaxEntries:
		return tooLarge("a journal may have %d entries: %s", MaxEntries, remedy)
	case h.bytes+uint64(len(a.Entries))+a.Count*timeSize > uint64(maxBytes):
		return tooLarge("a journal may have %d bytes: save smaller values, %s", maxBytes, remedy)
	}
	return cmp.Or(s.checkTakes(seq, a), s.checkAsks(seq, a))
}

func (s *Store) checkTakes(seq uint64, a *Append) (rejection string) {
	if len(a.Take) == 0 {
		return ""
	}
	box := s.Mailbox(seq)
	taken := map[string]uint64{}
	for _, t := range a.Take {
		if m, ok := box.Peek(t.Topic, taken[t.Topic]); !ok || m.Seq != t.Seq {
			return badJournal("message %d is not the oldest unread one of topic %.64q", t.Seq, t.Topic)
		}
		taken[t.Topic]++
	}
	return ""
}

// Append stores the entries, takes the messages and changes the asks of an append that has passed Check. The caller
// carries out its other options.
func (s *Store) Append(seq, run uint64, a *Append, now int64) {
	h := s.readHead(seq)
	if a.Children != "" {
		h.flags |= flagCancelsChildren
	}
	if a.OnReplace != "" && h.entries+a.Count > 0 {
		h.flags |= flagFinishes
	}
	s.putLines(&h, a.Entries, now)
	h.lastRun = run
	h.lastChecksum = a.checksum
	h.lastAppendAt = uint64(now)
	if len(a.Take) > 0 {
		box := s.Mailbox(seq)
		for _, t := range a.Take {
			box.Take(t.Topic)
		}
		h.flags &^= flagUnreadRound
		h.mailBytes = uint64(box.Bytes())
	}
	s.putHead(seq, &h)
	if len(a.Asks) > 0 {
		s.changeAsks(seq, a, now)
	}
}
