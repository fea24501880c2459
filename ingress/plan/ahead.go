package plan

import (
	"cmp"
	"container/list"
	"errors"
	"slices"

	"github.com/holdfast-mq/holdfast/storage/record"
)

const (
	// maxReadAheadMessages and maxStretchBytes bound what one read ahead brings into memory.
	maxReadAheadMessages = 1024
	maxReadAheadBytes    = 256 << 10
	// maxReadAheads bounds the stretches of one stream: so many consumers read it
	// at different places without disturbing each other.
	maxReadAheads = 32
	// readAheadGrowth is how much longer the stretch is that follows on another.
	// The first is one message, so that a single read costs no more than itself.
	readAheadGrowth = 4
)

// A stretch is a part of the applied state below the tail that one scan read:
// all messages with low ≤ sequence < high that match the filters, without those
// removed since. Consumers go through a stream in order, and an iterator of
// the store costs as much as hundreds of messages do.
type readAhead struct {
	stream      *Stream
	filters     []string
	low, high   uint64
	msgs        []*record.Message // by sequence
	maxMessages int               // messages asked for
	bytes       int
	element     *list.Element // in Planner.ahead
}

func (r *readAhead) indexOf(seq uint64) (int, bool) {
	return slices.BinarySearchFunc(r.msgs, seq, func(m *record.Message, seq uint64) int { return cmp.Compare(m.Seq, seq) })
}

// firstFrom returns the first message at or above from, nil if the stretch has none.
func (r *readAhead) firstFrom(from uint64) *record.Message {
	if i, _ := r.indexOf(from); i < len(r.msgs) {
		return r.msgs[i]
	}
	return nil
}

func (r *readAhead) add(m *record.Message) (full bool) {
	r.msgs = append(r.msgs, m)
	r.bytes += tailSize(m)
	return len(r.msgs) >= r.maxMessages || r.bytes >= min(maxReadAheadBytes, r.stream.planner.cfg.AheadBytes/4)
}

// addReadAhead keeps a stretch as the one used last, and drops those that were not
// used for longest while there are too many of them.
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

// dropReadAheads drops all stretches of the stream.
func (s *Stream) dropReadAheads() {
	for len(s.readAheads) > 0 {
		s.planner.dropReadAhead(s.readAheads[0])
	}
}

// findReadAhead returns the newest stretch of these filters that reaches from.
func (s *Stream) findReadAhead(filters []string, from uint64) *readAhead {
	for _, r := range slices.Backward(s.readAheads) {
		if r.low <= from && from <= r.high && slices.Equal(r.filters, filters) {
			return r
		}
	}
	return nil
}

// getFromReadAheads returns the message of seq if a stretch holds it.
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

// removeFromReadAheads forgets the message of seq.
func (s *Stream) removeFromReadAheads(seq uint64) {
	for _, r := range s.readAheads {
		if r.low <= seq && seq < r.high {
			if i, ok := r.indexOf(seq); ok {
				r.bytes -= tailSize(r.msgs[i])
				s.planner.readAheadBytes -= tailSize(r.msgs[i])
				copy(r.msgs[1:], r.msgs[:i]) // the oldest messages go first
				r.msgs[0], r.msgs = nil, r.msgs[1:]
			}
		}
	}
}

// searchStore is Search for what is below the tail. more says that it looked at
// limit messages and goes on at next; otherwise nothing below the tail matches
// if it returns no message.
func (s *Stream) searchStore(from uint64, filters []string, limit int) (m *record.Message, next uint64, more bool) {
	size := 1
	for r := s.findReadAhead(filters, from); r != nil; r = s.findReadAhead(filters, from) {
		s.planner.readAheads.MoveToBack(r.element)
		if m := r.firstFrom(from); m != nil {
			return m, m.Seq + 1, false
		}
		size = min(r.maxMessages*readAheadGrowth, maxReadAheadMessages)
		if from == r.high {
			break
		}
		from = r.high
	}
	if from >= s.tail.Base() {
		return nil, s.tail.Base(), false
	}
	r := &readAhead{stream: s, filters: slices.Clone(filters), low: from, maxMessages: size}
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

// fillByScan fills a stretch by one scan of the messages and returns where it ends; more
// says that it looked at limit messages.
func (s *Stream) fillByScan(r *readAhead, limit int) (high uint64, more bool) {
	high = s.tail.Base()
	scanned := 0
	visit := func(seq uint64, b []byte) bool {
		if seq >= s.tail.Base() {
			return false
		}
		if scanned++; scanned > limit {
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
		if r.add(m) {
			high = seq + 1
			return false
		}
		return true
	}
	if stopped := s.scanLimited(limit, func(store Store) error { return store.Scan(s.ID, r.low, visit) }); stopped != nil && stopped.Seq < high {
		return stopped.Seq + 1, true
	}
	return high, more
}

// fillBySubject fills a stretch with the messages of one subject, by its index, and returns where it ends.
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
		switch {
		case errors.Is(err, record.ErrNotFound):
		case err != nil:
			s.planner.Fatal(err)
			return high, false
		case r.add(&m) && seq < seqs[len(seqs)-1]:
			return seq + 1, false
		}
	}
	return high, more
}
