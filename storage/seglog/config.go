package seglog

import (
	"cmp"
	"errors"
	"fmt"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"
	"go.uber.org/zap"
)

const (
	// DefaultSegmentSize is the size of a segment file of an event group.
	DefaultSegmentSize = 64 << 20
	// MinSegmentSize leaves space for the head record and an entry of a useful size.
	MinSegmentSize = 16 << 10
	// MaxSegmentSize keeps offsets within 32 bits.
	MaxSegmentSize = 1 << 30
	// DefaultTailBytes is the default budget of the in-memory tail.
	DefaultTailBytes = 16 << 20
	// DefaultSealAfter is how long a server's log is idle before its last batch is sealed.
	DefaultSealAfter = 50 * time.Millisecond
	// DefaultRecycle is the default number of spare segments.
	DefaultRecycle = 3

	// MaxCandidate bounds the candidate of a vote, in bytes.
	MaxCandidate = 512
	// MaxSealPayload bounds the payload of a seal, in bytes.
	MaxSealPayload = 2 << 10
	// MaxExt bounds Entry.Ext, in bytes (a 16-bit length on disk).
	MaxExt = 1<<16 - 1
)

// Config configures one log. It cannot be changed after Open.
type Config struct {
	// FS holds the files. Required.
	FS vfs.FS
	// Dir is the log's own directory, which Open creates if it is missing. Required. The log takes no lock, so the caller
	// must ensure that only one process uses the directory.
	Dir string
	// SegmentSize is the size of new segment files in bytes; 0 means DefaultSegmentSize. It bounds the size
	// of one entry (maxEntryBytes). Files of another size stay readable and writable.
	SegmentSize int64
	// SmallSegments, if it is below SegmentSize, is the size of new segment files until an entry needs a larger one.
	// From then until Close they have SegmentSize. 0 means SegmentSize.
	SmallSegments int64
	// TailBytes bounds the entries kept in memory for Get; 0 means DefaultTailBytes, negative none.
	TailBytes int64
	// SealAfter is how long after the last write the idle sealer seals; 0 starts no sealer and leaves
	// sealing to the caller. A server sets DefaultSealAfter.
	SealAfter time.Duration
	// AwaitConfirm keeps a log that Open found unsealed from being sealed until Confirm is called, so that
	// the next Open finds it unsealed too.
	AwaitConfirm bool
	// Recycle is the number of dropped segments kept for re-use; 0 means DefaultRecycle, negative none.
	Recycle int
	// SyncPrepare prepares the next segment inside the call that needs it, instead of ahead of it on a
	// goroutine. With SealAfter 0 the log then starts no goroutine at all, which tests in virtual time need.
	SyncPrepare bool
	// ObserveSync, if set, is called with the duration of each data sync. It must not block.
	ObserveSync func(time.Duration)
	// Logger receives warnings and errors for operators; nil discards them.
	Logger *zap.Logger
}

func (c Config) withDefaults() Config {
	c.SegmentSize = cmp.Or(c.SegmentSize, DefaultSegmentSize)
	c.SmallSegments = min(cmp.Or(c.SmallSegments, c.SegmentSize), c.SegmentSize)
	c.TailBytes = cmp.Or(c.TailBytes, DefaultTailBytes)
	c.TailBytes = max(c.TailBytes, 0)
	c.Recycle = cmp.Or(c.Recycle, DefaultRecycle)
	c.Recycle = max(c.Recycle, 0)
	if c.Logger == nil {
		c.Logger = zap.NewNop()
	}
	return c
}

func (c Config) validate() error {
	switch {
	case c.FS == nil:
		return errors.New("seglog: Config.FS is missing")
	case c.Dir == "":
		return errors.New("seglog: Config.Dir is empty")
	case c.SegmentSize < MinSegmentSize || c.SegmentSize > MaxSegmentSize || c.SegmentSize%4096 != 0:
		return fmt.Errorf("seglog: Config.SegmentSize is %d, want a multiple of 4096 from %d to %d",
			c.SegmentSize, MinSegmentSize, MaxSegmentSize)
	case c.SmallSegments < MinSegmentSize || c.SmallSegments%4096 != 0:
		return fmt.Errorf("seglog: Config.SmallSegments is %d, want a multiple of 4096 from %d",
			c.SmallSegments, MinSegmentSize)
	case c.SealAfter < 0:
		return fmt.Errorf("seglog: Config.SealAfter is %v, want 0 (no sealer) or more", c.SealAfter)
	}
	return nil
}

// controlReserve is the space at a segment's end that entries may not use. It lets votes and truncations succeed when the
// disk has no space for another segment, and truncations free space.
func controlReserve(segmentSize int64) int64 {
	return min(segmentSize/16, 64<<10)
}

// maxEntryBytes is the largest Ext plus Data of an entry, which must fit into a new segment after the
// largest possible head record.
func maxEntryBytes(segmentSize int64) int64 {
	return freshCapacity(segmentSize) - entryOverhead
}

// freshCapacity is the space for entry records in a segment that holds only its head record.
func freshCapacity(segmentSize int64) int64 {
	return segmentSize - controlReserve(segmentSize) - segmentHeaderSize - batchHeaderSize -
		maxHeadRecord - batchAlign
}
