package storage

import (
	"bytes"
	"slices"
	"sync"

	"github.com/cockroachdb/pebble/v2"

	"github.com/holdfast-mq/holdfast/storage/record"
)

const (
	// A stream is busy once it has written 1/busyShare of a memtable within one round.
	busyShare = 8
	// maxBusyStreams bounds the additional tables of a flush.
	maxBusyStreams = 2 * busyShare
)

// busyStreams decides where Pebble splits its tables. A table that holds a stream's newest messages together with rows of a
// lower key spans all its older messages, and every compaction of that table would rewrite them. The streams that write the
// most therefore get tables of their own.
type busyStreams struct {
	// Message bytes of the current round, which lasts until they total one memtable; guarded by Store.commitMu.
	written map[record.StreamID]int
	total   int

	mu  sync.Mutex
	ids []record.StreamID // guarded by mu; the most recently busy one last
}

// countMessages adds the messages of a batch to the current round, and marks the streams that have become busy.
func (s *busyStreams) countMessages(b *Batch, memTable int) {
	if s.written == nil || s.total > memTable {
		s.written, s.total = make(map[record.StreamID]int), 0
	}
	for ops := b.ops[prefixIndex(prefixMessage)]; len(ops) > 0; {
		stream, size := keyStream(b.keyOf(&ops[0])), 0
		for ; len(ops) > 0 && keyStream(b.keyOf(&ops[0])) == stream; ops = ops[1:] {
			size += messageKeySize + len(ops[0].external)
		}
		s.total += size
		s.written[stream] += size
		if s.written[stream] >= memTable/busyShare {
			delete(s.written, stream)
			s.markBusy(stream)
		}
	}
}

func (s *busyStreams) markBusy(stream record.StreamID) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.ids = append(slices.DeleteFunc(s.ids, func(id record.StreamID) bool { return id == stream }), stream)
	s.ids = s.ids[max(len(s.ids)-maxBusyStreams, 0):]
}

// growingPrefixes are the rows that a stream mostly adds in key order; subject rows do while it has one subject,
// and message IDs do from one generation to the next.
const growingPrefixes = string(prefixID) + string(prefixSubject) + string(prefixMessage)

// spanPolicy implements pebble.SpanPolicyFunc: a table that begins at start ends at the next edge of a busy stream's
// growingPrefixes.
func (s *busyStreams) spanPolicy(start []byte) (policy pebble.SpanPolicy, end []byte, err error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, id := range s.ids {
		for _, prefix := range []byte(growingPrefixes) {
			first := appendStream(nil, prefix, id)
			for _, edge := range [][]byte{first, appendSuccessor(nil, first)} {
				if bytes.Compare(start, edge) < 0 && (end == nil || bytes.Compare(edge, end) < 0) {
					end = edge
				}
			}
		}
	}
	return policy, end, nil
}
