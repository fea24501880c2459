package journal

import (
	"bytes"
	"encoding/base64"
	"encoding/binary"
	"encoding/json"
	"strconv"
	"time"

	"github.com/holdfast-mq/holdfast/ingress/jobs"
	"github.com/holdfast-mq/holdfast/ingress/jobs/mailbox"
	"github.com/holdfast-mq/holdfast/ingress/jobs/rowkind"
	"github.com/holdfast-mq/holdfast/ingress/jsapi/unset"
	"github.com/holdfast-mq/holdfast/storage/record"
)

const (
	// partSize is the most bytes of a line in one row.
	partSize = 32 << 10
	// timeSize is the size of a line's time and tab.
	timeSize = 14
	// maxSingleDeletes is the length up to which a journal is deleted row by row. A range deletion slows later reads.
	maxSingleDeletes = 128
	// pageBytes bounds the result of a Read, and scanRows the rows that it takes from the store at once.
	pageBytes = 256 << 10
	scanRows  = 128
	// inlineBytes is the size of the largest journal that travels with its delivery.
	inlineBytes = 16 << 10
	// DeliveryRoom is the bytes that a delivery needs for the job's progress and the names of the added headers.
	DeliveryRoom = 1 << 10

	hdrJournal  = "Holdfast-Journal"
	hdrVersion  = "Holdfast-Journal-Version"
	millisecond = int64(time.Millisecond)
)

func lineKey(journal, index uint64, part byte) []byte {
	return append(binary.BigEndian.AppendUint32(rowKey(rowkind.JournalLine, journal), uint32(index)), part)
}

// putLines adds entries, each of which ends with a line feed. The caller stores the head.
func (s *Store) putLines(h *head, entries []byte, now int64) {
	var line []byte
	for entry := range bytes.Lines(entries) {
		s.assignID(&h.journalID)
		line = strconv.AppendInt(line[:0], now/millisecond, 10)
		line = append(line, '\t')
		line = append(line, entry...)
		for at := 0; at < len(line); at += partSize {
			s.rows.Put(lineKey(h.journalID, h.entries, byte(at/partSize)), line[at:min(at+partSize, len(line))])
		}
		if len(line) > partSize {
			h.flags |= flagSplit
		}
		h.entries++
		h.bytes += uint64(len(line))
	}
}

// splitLine returns the time of a line in Unix milliseconds, and its entry.
func splitLine(line []byte) (saved int64, entry []byte) {
	text, entry, _ := bytes.Cut(line, []byte{'\t'})
	saved, _ = strconv.ParseInt(string(text), 10, 64) // putLines wrote it
	return saved, entry
}

func (s *Store) dropLines(h *head) {
	if h.entries > maxSingleDeletes || h.flags&flagSplit != 0 {
		s.rows.DeleteRange(rowKey(rowkind.JournalLine, h.journalID), rowKey(rowkind.JournalLine, h.journalID+1))
	} else {
		for i := range h.entries {
			s.rows.Delete(lineKey(h.journalID, i, 0))
		}
	}
	h.flags &^= flagSplit
	h.journalID = 0
	h.entries = 0
	h.bytes = 0
}

// Note is an entry that the server writes.
type Note struct {
	Kind  string `json:"kind"`
	Name  string `json:"name,omitempty"`
	State string `json:"state,omitempty"`
	Batch string `json:"batch,omitempty"`
	Count int    `json:"count,omitempty"`
	Until int64  `json:"until,omitempty"`
	MS    int64  `json:"ms,omitempty"`
	// Topics are those that a job has waited for before its restart.
	Topics []string `json:"topics,omitempty"`
}

// Note appends to the journal of a job that is not running, even if that is full. A call that is forgotten loses its ask.
func (s *Store) Note(seq uint64, n Note, now int64) {
	entry, _ := json.Marshal(n) // texts and numbers
	s.AppendOwn(seq, append(entry, '\n'), now)
	if n.Kind == "forget" {
		s.closeAsks(seq, func(ask *mailbox.Ask) bool { return ask.Name == n.Name })
	}
}

// AppendOwn appends entries that the server has written. Each ends with a line feed.
func (s *Store) AppendOwn(seq uint64, entries []byte, now int64) {
	h := s.readHead(seq)
	s.putLines(&h, entries, now)
	s.putHead(seq, &h)
}

// eachLine yields the lines from an index on. Each is valid only until the next. want is about how many bytes the caller
// will take, and sizes the reads.
func (s *Store) eachLine(h *head, from, want int, yield func(line []byte) bool) {
	if uint64(from) >= h.entries {
		return
	}
	limit := min(scanRows, 1+want/min(int(h.bytes/h.entries), partSize))
	at := lineKey(h.journalID, uint64(from), 0)
	end := lineKey(h.journalID, h.entries, 0)
	var line []byte
	for more := true; more && bytes.Compare(at, end) < 0; {
		at = s.rows.Scan(at, end, limit, func(_, part []byte) {
			if !more {
				return
			}
			line = append(line, part...)
			if bytes.HasSuffix(part, []byte{'\n'}) {
				more = yield(line)
				line = line[:0]
			}
		})
	}
}

// Read appends the lines of a job from an index on to dst: the first one, and those that keep dst within freeBytes.
func (s *Store) Read(dst []byte, seq uint64, from, freeBytes int) []byte {
	h := s.readHead(seq)
	start := len(dst)
	freeBytes = min(freeBytes, pageBytes)
	s.eachLine(&h, from, max(freeBytes, 0), func(line []byte) bool {
		fits := len(dst) == start || len(dst)+len(line) <= freeBytes
		if fits {
			dst = s.appendShifted(dst, line)
		}
		return fits
	})
	return dst
}

// Deliver returns a job as it is delivered: m itself, or a copy with its arguments and the header of its journal.
func (s *Store) Deliver(m *record.Message, maxPayload func() int) *record.Message {
	h := s.readHead(m.Seq)
	if h.entries == 0 {
		return m
	}
	m = s.WithArguments(m)
	if h.version != 0 {
		m = jobs.WithHeader(m, hdrVersion, strconv.FormatUint(h.version, 10))
	}
	value := strconv.AppendUint(nil, h.entries, 10)
	size := len(m.Header) + len(m.Payload) + DeliveryRoom + base64.StdEncoding.EncodedLen(int(h.bytes))
	if h.bytes <= inlineBytes && size <= maxPayload() {
		value = base64.StdEncoding.AppendEncode(append(value, ' '), s.Read(nil, m.Seq, 0, inlineBytes))
	}
	return jobs.WithHeader(m, hdrJournal, string(value))
}

// WithoutUnsetFields applies unset.OmitInSteps to the lines that Deliver has added to a header block.
func WithoutUnsetFields(header []byte) []byte {
	_, inline, _ := bytes.Cut(jobs.HeaderValue(header, hdrJournal), []byte{' '})
	lines, err := base64.StdEncoding.AppendDecode(nil, inline)
	if err != nil || len(lines) == 0 {
		return header
	}
	return bytes.Replace(header, inline, base64.StdEncoding.AppendEncode(nil, unset.OmitInSteps(lines)), 1)
}
