package journal

import (
	"bytes"
	"encoding/json"
	"strconv"
	"strings"

	"github.com/holdfast-mq/holdfast/ingress/jsapi"
)

const (
	// A record holds up to recordEntries of the newest entries in recordBytes. About recordReads bytes are read for it.
	recordEntries = 256
	recordBytes   = 16 << 10
	recordReads   = 1 << 20
	// envelopeReads is after how many bytes an envelope reads little for each record, as when many jobs expire at once.
	envelopeReads = 32 << 20
	// recordMessages is how many bytes of unread messages a record holds.
	recordMessages = 32 << 10
	// shortValue is the size up to which a record keeps every value.
	shortValue = 16
)

// Describe adds the size of the journal, the unread messages and the latest arguments to the info of a job.
func (s *Store) Describe(info *jsapi.JobInfo) {
	h := s.head(info.Seq)
	info.Version = int(h.version)
	if h.entries > 0 {
		info.Journal = &jsapi.JobJournal{Entries: int(h.entries), Bytes: int(h.bytes)}
	}
	if h.mailbox != 0 {
		info.Unread = s.Mailbox(info.Seq).Unread()
	}
	if h.flags&flagArguments != 0 {
		start := s.blob(kindArguments, info.Seq).Start()
		info.Data, info.Size = start[:min(len(start), jsapi.MaxJobData)], int(h.argumentBytes)
	}
}

// Describe adds the waits to the info of a delayed job.
func (ws Waits) Describe(info *jsapi.JobInfo) {
	if len(ws) == 0 {
		return
	}
	info.Waits, info.Sleeping = ws, true
	for _, w := range ws {
		if len(w.Signals) > 0 && info.WaitingForSignal == "" {
			info.WaitingForSignal = w.Signals[0]
		}
		switch info.Sleeping = info.Sleeping && isTimer(&w) && !w.Retry; {
		case w.Batch != "":
			info.HeldBy = jsapi.HeldByBatch
		case !isTimer(&w) && info.HeldBy != jsapi.HeldByBatch:
			info.HeldBy = jsapi.HeldBySignal
		}
	}
}

// appendAbridged appends a line, with the size of its value in place of a value above limit bytes.
func appendAbridged(dst, line []byte, limit int) []byte {
	_, entry, _ := bytes.Cut(line, []byte{'\t'})
	_, value, _ := bytes.Cut(entry, []byte{'\t'})
	if len(value)-1 <= limit {
		return append(dst, line...)
	}
	dst = append(append(dst, line[:len(line)-len(value)]...), '#')
	return append(strconv.AppendInt(dst, int64(len(value)-1), 10), '\n')
}

// Summarize adds to the final info of a job as much of its state as a record holds: the journal loses its largest values,
// and then its first entries. envelope is the number of the forming one. It precedes Drop.
func (s *Store) Summarize(seq uint64, info *jsapi.JobInfo, envelope uint64) {
	info.Seq = seq
	s.Describe(info)
	if s.envelope != envelope {
		s.envelope, s.summarized = envelope, 0
	}
	if info.Unread != nil && s.summarized <= envelopeReads {
		info.UnreadMessages = s.Mailbox(seq).Oldest(recordMessages)
		s.summarized += recordMessages
	}
	if info.Journal == nil {
		return
	}
	h, j, budget := s.head(seq), info.Journal, recordReads
	if s.summarized > envelopeReads {
		budget = recordBytes
	}
	j.Omitted = j.Entries - min(j.Entries, recordEntries, budget/(j.Bytes/j.Entries))
	var lines []byte
	limit := recordBytes
	s.eachLine(&h, j.Omitted, recordReads, func(line []byte) bool {
		lines, s.summarized = appendAbridged(lines, line, limit), s.summarized+len(line)
		for len(lines) > recordBytes && limit > shortValue {
			var shorter []byte
			limit /= 2
			for line := range bytes.Lines(lines) {
				shorter = appendAbridged(shorter, line, limit)
			}
			lines = shorter
		}
		return true
	})
	for ; len(lines) > recordBytes; j.Omitted++ {
		_, lines, _ = bytes.Cut(lines, []byte{'\n'})
	}
	j.Lines = string(lines)
}

// Page sets the lines of an info to those from an index on that fit room bytes of JSON. They come from the job's journal
// while that exists, and otherwise from the info, which is then a record.
func (s *Store) Page(seq uint64, info *jsapi.JobInfo, from, room int) {
	h := s.head(seq)
	if h.entries == 0 {
		if info.Journal != nil {
			j := *info.Journal
			for range min(from, j.Entries) - j.Omitted {
				_, j.Lines, _ = strings.Cut(j.Lines, "\n")
			}
			info.Journal = &j
		}
		return
	}
	var lines []byte
	next := from
	s.eachLine(&h, from, pageBytes, func(line []byte) bool {
		quoted, _ := json.Marshal(string(line)) // a string always encodes
		switch room -= len(quoted); {
		case room >= 0:
			lines, next = append(lines, line...), next+1
		case next == from:
			lines, next = appendAbridged(nil, line, shortValue), next+1
		}
		return room > 0 && len(lines) < pageBytes
	})
	info.Journal = &jsapi.JobJournal{Entries: int(h.entries), Bytes: int(h.bytes), Lines: string(lines)}
	if next < int(h.entries) {
		info.Journal.Next = next
	}
}
