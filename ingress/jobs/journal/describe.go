package journal

import (
	"bytes"
	"encoding/json"
	"strconv"
	"strings"

	"github.com/holdfast-mq/holdfast/ingress/jobs/mailbox"
	"github.com/holdfast-mq/holdfast/ingress/jobs/rowkind"
	"github.com/holdfast-mq/holdfast/ingress/jsapi"
)

const (
	// The history record of a job holds up to recordEntries of its newest entries, in recordBytes. About recordReads bytes
	// are read for it.
	recordEntries = 256
	recordBytes   = 16 << 10
	recordReads   = 1 << 20
	// After envelopeReads bytes were read for the records of one envelope, as when many jobs expire at once, only
	// recordBytes are read for each further one.
	envelopeReads = 32 << 20
	// recordMessages is how many bytes of unread messages a record holds.
	recordMessages = 32 << 10
	// receiptCost is how many bytes of that budget a byte of receipts uses, because each receipt is a row of its own.
	receiptCost = 128
	// shortValue is the size up to which a record keeps every value.
	shortValue = 16
)

// Describe adds the size of the journal, the unread messages and the latest arguments to the info of a job.
func (s *Store) Describe(info *jsapi.JobInfo) {
	h := s.readHead(info.Seq)
	info.Version = int(h.version)
	if h.entries > 0 {
		info.Journal = &jsapi.JobJournal{Entries: int(h.entries), Bytes: int(h.bytes)}
	}
	if h.mailboxID != 0 {
		info.Unread = s.Mailbox(info.Seq).Unread()
	}
	if h.flags&flagArguments != 0 {
		start := s.blobOf(rowkind.JournalArguments, info.Seq).Start()
		info.Data = start[:min(len(start), jsapi.MaxJobData)]
		info.Size = int(h.argumentBytes)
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
		info.Sleeping = info.Sleeping && w.IsTimer() && !w.Retry
		switch {
		case w.Batch != "":
			info.HeldBy = jsapi.HeldByBatch
		case !w.IsTimer() && info.HeldBy != jsapi.HeldByBatch:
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

// Summarize adds to the final info of a job as much of its state as a history record holds. envelope is the number of the
// open envelope. Call it before Drop.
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
	if info.Journal != nil {
		s.summarizeLines(seq, info.Journal)
	}
}

// Receipts returns the IDs in a job's mailbox for its history record. Call it after Summarize, whose budget it shares.
func (s *Store) Receipts(seq uint64) mailbox.Receipts {
	h := s.readHead(seq)
	if h.mailboxID == 0 {
		return nil
	}
	latest := uint64(mailbox.MaxSeen)
	if s.summarized > envelopeReads {
		latest = mailbox.FewReceipts
	}
	receipts := mailbox.Open(s.rows, h.mailboxID).Receipts(latest)
	s.summarized += len(receipts) * receiptCost
	return receipts
}

// summarizeLines sets the Lines of a record to at most recordBytes. It leaves out the largest values, and then the oldest
// entries.
func (s *Store) summarizeLines(seq uint64, summary *jsapi.JobJournal) {
	readBudget := recordReads
	if s.summarized > envelopeReads {
		readBudget = recordBytes
	}
	averageLine := summary.Bytes / summary.Entries
	summary.Omitted = summary.Entries - min(summary.Entries, recordEntries, readBudget/averageLine)
	h := s.readHead(seq)
	var lines []byte
	valueLimit := recordBytes
	s.eachLine(&h, summary.Omitted, recordReads, func(line []byte) bool {
		lines = appendAbridged(lines, line, valueLimit)
		s.summarized += len(line)
		for len(lines) > recordBytes && valueLimit > shortValue {
			var shorter []byte
			valueLimit /= 2
			for line := range bytes.Lines(lines) {
				shorter = appendAbridged(shorter, line, valueLimit)
			}
			lines = shorter
		}
		return true
	})
	for len(lines) > recordBytes {
		_, lines, _ = bytes.Cut(lines, []byte{'\n'})
		summary.Omitted++
	}
	summary.Lines = string(lines)
}

// Page sets the lines of an info to those from an index on that fit freeBytes of JSON. They come from the job's journal
// while that exists. Otherwise the info is a history record, and Page drops its lines before the index.
func (s *Store) Page(seq uint64, info *jsapi.JobInfo, from, freeBytes int) {
	h := s.readHead(seq)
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
		freeBytes -= len(quoted)
		switch {
		case freeBytes >= 0:
			lines = append(lines, line...)
			next++
		case next == from: // even the first line does not fit
			lines = appendAbridged(nil, line, shortValue)
			next++
		}
		return freeBytes > 0 && len(lines) < pageBytes
	})
	info.Journal = &jsapi.JobJournal{Entries: int(h.entries), Bytes: int(h.bytes), Lines: string(lines)}
	if next < int(h.entries) {
		info.Journal.Next = next
	}
}
