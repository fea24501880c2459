package seglog

import (
	"errors"
	"syscall"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"
)

// The log's own syncs queue behind the zeros of a new segment. While the log is in use, those are therefore written in
// pieces of zeroPiece bytes, each followed by a sync and by zeroPause.
const (
	zeroPiece = 256 << 10
	zeroPause = 20 * time.Millisecond
	// zeroLead is how many bytes are zeroed, without a pause, for each appended one. A preparation starts when half of
	// the active segment is left, so it ends in half of the available time at any rate.
	zeroLead = 4
	// zeroChunk is the most bytes that are zeroed between two syncs.
	zeroChunk = 4 << 20
)

// createZeroedFile creates a file of the segment's size. It writes all blocks, because the first sync of a block that is
// only reserved costs a commit of the file system's journal.
func (p *pool) createZeroedFile(name string, h segmentHeader) error {
	f, err := p.fs.Create(name, vfs.WriteCategoryUnspecified)
	if err != nil {
		return err
	}
	if err := p.fillZero(f, h); err != nil {
		_ = f.Close()
		return err
	}
	return f.Close()
}

func (p *pool) fillZero(f vfs.File, h segmentHeader) error {
	appendedAtStart := p.appended.Load()
	appendedAtPause := appendedAtStart
	if err := f.Preallocate(0, h.size); err != nil && !isUnsupported(err) {
		return err
	}
	b := make([]byte, min(h.size, zeroPiece))
	for off := int64(0); off < h.size; off += int64(len(b)) {
		b = b[:min(int64(len(b)), h.size-off)]
		clear(b) // vfs.File.Write may modify its argument
		// Nothing is appended while the log is idle, closing or waiting for this segment, so none of these is delayed.
		appended := p.appended.Load()
		pause := appended > appendedAtPause && uint64(off) > zeroLead*(appended-appendedAtStart)
		if off == 0 {
			copy(b, h.encode())
		} else if pause || off%zeroChunk == 0 {
			if err := f.SyncData(); err != nil {
				return err
			}
		}
		if pause {
			appendedAtPause = appended
			<-time.After(zeroPause)
		}
		if _, err := f.Write(b); err != nil {
			return err
		}
	}
	return f.Sync()
}

// isUnsupported reports whether Preallocate failed because the file system does not support it.
func isUnsupported(err error) bool {
	return errors.Is(err, syscall.EOPNOTSUPP) || errors.Is(err, syscall.ENOSYS) || errors.Is(err, syscall.EINVAL)
}
