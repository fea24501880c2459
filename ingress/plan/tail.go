package plan

import "github.com/holdfast-mq/holdfast/storage/record"

// Tail keeps the newest messages of a stream in memory, because consumers read those most. It has an entry for every
// sequence from Base on. The entry of a sequence without a message is nil.
type Tail struct {
	base  uint64 // sequence of msgs[0]
	msgs  []*record.Message
	live  int // entries that hold a message
	bytes int
}

const (
	tailEntryBytes = 64 // overhead of an entry
	// gapFactor and gapSlack bound the number of entries per message, so that one old message does not keep a nil entry for
	// every later message that has been removed.
	gapFactor = 4
	gapSlack  = 1024
)

func tailSize(m *record.Message) int {
	if m == nil {
		return 0
	}
	return tailEntryBytes + len(m.Subject) + len(m.Header) + len(m.Payload)
}

// Start empties the tail; the next message appended has sequence next.
func (t *Tail) Start(next uint64) { *t = Tail{base: next, msgs: t.msgs[:0]} }

// Append adds the message of the next sequence, or nil if that sequence is skipped.
func (t *Tail) Append(m *record.Message) {
	t.msgs = append(t.msgs, m)
	t.bytes += tailSize(m)
	if m != nil {
		t.live++
	}
}

// Base returns the first sequence that the tail covers.
func (t *Tail) Base() uint64 { return t.base }

// Get returns the message of seq, or nil if there is none. known reports whether the tail covers seq.
func (t *Tail) Get(seq uint64) (m *record.Message, known bool) {
	m, known = t.peek(seq)
	return renderEntry(seq, m), known
}

// peek is Get for a caller that needs only the message's subject and time.
func (t *Tail) peek(seq uint64) (m *record.Message, known bool) {
	if seq < t.base || seq >= t.base+uint64(len(t.msgs)) {
		return nil, false
	}
	return t.msgs[seq-t.base], true
}

// Drop forgets the message of seq.
func (t *Tail) Drop(seq uint64) {
	if _, ok := t.peek(seq); ok {
		t.clearEntry(int(seq - t.base))
	}
}

// clearEntry empties an entry.
func (t *Tail) clearEntry(i int) {
	if m := t.msgs[i]; m != nil {
		t.bytes -= tailSize(m)
		t.live--
		t.msgs[i] = nil
	}
}

// Cut removes everything above seq.
func (t *Tail) Cut(seq uint64) {
	for n := len(t.msgs); n > 0 && t.base+uint64(n)-1 > seq; n = len(t.msgs) {
		t.clearEntry(n - 1)
		t.msgs = t.msgs[:n-1]
	}
	if len(t.msgs) == 0 && t.base > seq+1 {
		t.base = seq + 1
	}
}

// Evict drops the oldest entries, but none above the sequence applied, until the tail holds at most limit bytes and not too
// many nil entries. Leading nil entries are always dropped. It returns the bytes freed.
func (t *Tail) Evict(limit int, applied uint64) int {
	before, n := t.bytes, 0
	for n < len(t.msgs) && t.base+uint64(n) <= applied &&
		(t.bytes > limit || t.msgs[n] == nil || len(t.msgs)-n > gapFactor*t.live+gapSlack) {
		t.clearEntry(n)
		n++
	}
	if n == 0 {
		return 0
	}
	t.base += uint64(n)
	t.msgs = t.msgs[n:]
	if cap(t.msgs) > 1024 && len(t.msgs)*4 < cap(t.msgs) {
		t.msgs = append(make([]*record.Message, 0, 2*len(t.msgs)), t.msgs...)
	}
	return before - t.bytes
}

// Bytes returns the size of the messages in the tail.
func (t *Tail) Bytes() int { return t.bytes }
