package plan

import (
	"cmp"
	"container/list"
	"errors"
	"slices"

	"github.com/holdfast-mq/holdfast/storage/record"
)

// Messages older than a stream's in-memory Tail have to be read from the store. Opening an iterator there costs as much as
// reading hundreds of messages, and consumers read in order. A search therefore reads more messages than it returns, and
// caches them as a readAhead for the following searches. searchStore is the entry point.
//
// A stream has one readAhead for each position and filter that is being read. The Planner keeps those of all streams in one
// list, to evict the least recently used. Messages below the tail change only by removal (removeFromReadAheads).

const (
	// maxReadAheadMessages and maxReadAheadBytes bound one readAhead.
	maxReadAheadMessages = 1024
	maxReadAheadBytes    = 256 << 10
	// maxReadAheads bounds the readAheads of one stream. This many consumers can read it at different positions without
	// evicting each other's messages.
	maxReadAheads = 32
	// readAheadGrowth is the factor by which a readAhead is longer than the one that it continues. The first holds one
	// message, so that an isolated read costs nothing extra.
	readAheadGrowth = 4
)

// A readAhead caches the result of one read of the store: every applied message with low ≤ sequence < high that matches
// the filters. A sequence in that range that is not in msgs is known not to match.
type readAhead struct {
	stream      *Stream
	filters     []string // none = every message
	low, high   uint64
	msgs        []*record.Message // sorted by sequence
	maxMessages int               // the read stopped at this many messages, if not earlier
	bytes       int
	element     *list.Element // in Planner.readAheads
}

func (r *readAhead) indexOf(seq uint64) (int, bool) {
	return slices.BinarySearchFunc(r.msgs, seq, func(m *record.Message, seq uint64) int { return cmp.Compare(m.Seq, seq) })
}

// firstFrom returns the first cached message at or above from, or nil.
func (r *readAhead) firstFrom(from uint64) *record.Message {
	if i, _ := r.indexOf(from); i < len(r.msgs) {
		return r.msgs[i]
	}
	return nil
}

// add appends a message, and reports whether the read should stop.
func (r *readAhead) add(m *record.Message) (full bool) {
	r.msgs = append(r.msgs, m)
	r.bytes += tailSize(m)
	return len(r.msgs) >= r.maxMessages || r.bytes >= min(maxReadAheadBytes, r.stream.planner.cfg.AheadBytes/4)
}

// addReadAhead puts r into the cache. If its stream then has too many, the oldest of them is evicted. If the group exceeds
// Config.AheadBytes, the least recently used of any stream are.
func (p *Planner) addReadAhead(r *readAhead) {
	s := r.stream
	r.element = p.readAheads.PushBack(r)
	p.readAheadBytes += r.bytes
	s.readAheads = append(s.readAheads, r)
	if len(s.readAheads) > maxReadAheads {
		p.dropReadAhead(s.readAheads[0])
	}
	for p.readAheadBytes > p.cfg.AheadBytes && p.readAheads.Len() > 1 {
		oldest, _ := p.readAheads.Front().Value.(*readAhead)
		p.dropReadAhead(oldest)
	}
}

func (p *Planner) dropReadAhead(r *readAhead) {
	p.readAheads.Remove(r.element)
	p.readAheadBytes -= r.bytes
	i := slices.Index(r.stream.readAheads, r)
	r.stream.readAheads = slices.Delete(r.stream.readAheads, i, i+1)
}

// dropReadAheads removes all readAheads of the stream from the cache.
func (s *Stream) dropReadAheads() {
	for len(s.readAheads) > 0 {
		s.planner.dropReadAhead(s.readAheads[0])
	}
}

// findReadAhead returns the newest readAhead with these filters that covers from or ends exactly there, or nil.
func (s *Stream) findReadAhead(filters []string, from uint64) *readAhead {
	for _, r := range slices.Backward(s.readAheads) {
		if r.low <= from && from <= r.high && slices.Equal(r.filters, filters) {
			return r
		}
	}
	return nil
}

// getFromReadAheads returns the message of seq if any readAhead holds it, or nil.
func (s *Stream) getFromReadAheads(seq uint64) *record.Message {
	for _, r := range slices.Backward(s.readAheads) {
		if r.low <= seq && seq < r.high {
			if i, ok := r.indexOf(seq); ok {
				return r.msgs[i]
			}
		}
	}
	return nil
}

// removeFromReadAheads evicts a message whose removal has been applied.
func (s *Stream) removeFromReadAheads(seq uint64) {
	for _, r := range s.readAheads {
		if r.low <= seq && seq < r.high {
			if i, ok := r.indexOf(seq); ok {
				r.bytes -= tailSize(r.msgs[i])
				s.planner.readAheadBytes -= tailSize(r.msgs[i])
				// Messages are mostly removed oldest first, so shifting the ones before i is cheapest.
				copy(r.msgs[1:], r.msgs[:i])
				r.msgs[0] = nil
				r.msgs = r.msgs[1:]
			}
		}
	}
}

// searchStore is Search for the messages below the tail. It has three results:
//
//   - A match: m is set, and next is the sequence after it.
//   - No match yet: more is true, because it has passed limit rows. The caller continues at next.
//   - No match below the tail: m is nil, and more is false.
func (s *Stream) searchStore(from uint64, filters []string, limit int) (m *record.Message, next uint64, more bool) {
	// Follow the cached ranges. Each one that the reader has used up makes the next read longer.
	maxMessages := 1
	for r := s.findReadAhead(filters, from); r != nil; r = s.findReadAhead(filters, from) {
		s.planner.readAheads.MoveToBack(r.element)
		if m := r.firstFrom(from); m != nil {
			return m, m.Seq + 1, false
		}
		maxMessages = min(r.maxMessages*readAheadGrowth, maxReadAheadMessages)
		if from == r.high {
			break
		}
		from = r.high
	}
	if from >= s.tail.Base() {
		return nil, s.tail.Base(), false
	}

	// The cache ends at from, so read the store from there.
	r := &readAhead{stream: s, filters: slices.Clone(filters), low: from, maxMessages: maxMessages}
	if isLiteral(filters) {
		r.high, more = s.fillBySubject(r, filters[0], limit)
	} else {
		r.high, more = s.fillByScan(r, limit)
	}
	if len(r.msgs) == 0 {
		return nil, r.high, more || r.high < s.tail.Base()
	}
	s.planner.addReadAhead(r)
	return r.msgs[0], r.msgs[0].Seq + 1, false
}

// fillByScan fills r by scanning the messages from r.low up to the tail. It returns the first sequence that it has not
// covered. more is true if it stopped because it had passed limit rows.
func (s *Stream) fillByScan(r *readAhead, limit int) (high uint64, more bool) {
	high = s.tail.Base()
	scanned := 0
	visit := func(seq uint64, b []byte) bool {
		if seq >= s.tail.Base() {
			return false
		}
		scanned++
		if scanned > limit {
			high, more = seq, true
			return false
		}
		subject, err := record.MessageSubject(b)
		if err != nil {
			s.planner.Fatal(err)
			return false
		}
		if len(r.filters) > 0 && !matchesAny(r.filters, string(subject)) {
			return true
		}
		m := s.parseMessage(seq, slices.Clone(b))
		if m == nil {
			return false
		}
		if full := r.add(m); full {
			high = seq + 1
			return false
		}
		return true
	}
	// visit counts only live rows. scanLimited also interrupts a scan that passes too many deleted ones.
	stopped := s.scanLimited(limit, func(store Store) error { return store.Scan(s.ID, r.low, visit) })
	if stopped != nil && stopped.Seq < high {
		return stopped.Seq + 1, true
	}
	return high, more
}

// fillBySubject is fillByScan for one literal subject. It takes the sequences from the subject index, and then reads each
// message.
func (s *Stream) fillBySubject(r *readAhead, subject string, limit int) (high uint64, more bool) {
	high = s.tail.Base()
	var seqs []uint64
	visit := func(seq uint64) bool {
		if seq >= s.tail.Base() || len(seqs) == r.maxMessages {
			high = min(high, seq)
			return false
		}
		seqs = append(seqs, seq)
		return true
	}
	stopped := s.scanLimited(limit, func(store Store) error { return store.ScanSubject(s.ID, subject, r.low, visit) })
	if stopped != nil && stopped.Seq < high {
		high, more = stopped.Seq+1, true
	}
	for _, seq := range seqs {
		m, err := s.planner.store.Message(s.ID, seq)
		if errors.Is(err, record.ErrNotFound) {
			continue
		}
		if s.fatalIf(err) {
			return high, false
		}
		full := r.add(&m)
		if full && seq < seqs[len(seqs)-1] {
			return seq + 1, false
		}
	}
	return high, more
}
