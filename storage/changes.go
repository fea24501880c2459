package storage

import (
	"maps"
	"slices"
	"sync"

	"github.com/holdfast-mq/holdfast/storage/record"
)

// maxChangedStreams bounds the IDs that a store remembers for TakeChangedStreams.
const maxChangedStreams = 1 << 16

// streamChanges remembers the streams whose description or counters were written or deleted.
type streamChanges struct {
	mu  sync.Mutex
	ids map[record.StreamID]struct{} // nil while changes are not tracked
}

// TakeChangedStreams returns the streams whose description or counters have changed since the previous call, deleted
// ones included. It serves one caller. If known is false, any stream may have changed: this is the first call, a
// snapshot was installed, or there were too many. A store tracks nothing until the first call.
func (s *Store) TakeChangedStreams() (ids []record.StreamID, known bool) {
	c := &s.changes
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.ids != nil && len(c.ids) == 0 {
		return nil, true
	}
	ids, known = slices.Collect(maps.Keys(c.ids)), c.ids != nil
	c.ids = make(map[record.StreamID]struct{})
	return ids, known
}

// recordBatch records the streams that a batch has changed. The batch must already be visible to readers.
func (c *streamChanges) recordBatch(b *Batch) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.ids == nil {
		return
	}
	for _, o := range b.ops[prefixIndex(prefixStream)] {
		c.ids[keyStream(b.arena[o.keyStart:o.valueStart])] = struct{}{}
	}
	for _, r := range b.ranges {
		if b.arena[r.start] == prefixStream {
			c.ids[keyStream(b.arena[r.start:r.mid])] = struct{}{}
		}
	}
	if len(c.ids) > maxChangedStreams {
		c.ids = nil
	}
}

func (c *streamChanges) stopTracking() {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.ids = nil
}
