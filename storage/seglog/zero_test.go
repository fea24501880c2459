package seglog

import (
	"bytes"
	"runtime"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/cockroachdb/pebble/v2/vfs/errorfs"
)

func TestZeroingPausesOnlyUnderALightLoad(t *testing.T) {
	t.Parallel()
	const pieces = 8
	for appendedPerPiece, want := range map[uint64]time.Duration{0: 0, 100: (pieces - 1) * zeroPause, zeroPiece / zeroLead: 0} {
		synctest.Test(t, func(t *testing.T) {
			p := &pool{appended: new(atomic.Uint64)}
			p.fs = errorfs.Wrap(vfs.NewMem(), errorfs.InjectorFunc(func(op errorfs.Op) error {
				if op.Kind == errorfs.OpFileWrite {
					p.appended.Add(appendedPerPiece)
				}
				return nil
			}))
			began := time.Now()
			_, err := p.createFile("new", segmentHeader{number: 1, useID: 1, size: pieces * zeroPiece})
			must(t, err)
			if took := time.Since(began); took != want {
				t.Errorf("with %d bytes appended per piece, zeroing took %v, want %v", appendedPerPiece, took, want)
			}
			if !bytes.Equal(readFile(t, p.fs, "new")[segmentHeaderSize:], make([]byte, pieces*zeroPiece-segmentHeaderSize)) {
				t.Error("the segment is not filled with zeros")
			}
		})
	}
}

// rotateUnderBatches appends batches of a size until the log has a new segment, and returns that segment.
func rotateUnderBatches(t *testing.T, l *Log, size int) *segment {
	t.Helper()
	for first := l.view.state.activeSegment(); l.view.state.activeSegment() == first; {
		must(t, l.Append([]Entry{entry(l.LastIndex()+1, 1, strings.Repeat("x", size))}))
	}
	return l.view.state.activeSegment()
}

func TestLargeBatchesLeaveANewSegmentUnwritten(t *testing.T) {
	t.Parallel()
	cfg := Config{FS: vfs.Default, Dir: t.TempDir(), SegmentSize: 16 << 20, SyncPrepare: true}
	l := mustOpen(t, cfg)
	if seg := rotateUnderBatches(t, l, largeBatch/2); seg.reserved != 0 {
		t.Errorf("under small batches, %d bytes of a new segment are unwritten", seg.reserved)
	}
	seg := rotateUnderBatches(t, l, 2*largeBatch)
	if runtime.GOOS == "linux" {
		if ahead := seg.size - seg.reserved - seg.end; ahead >= pageSize || allocatedBytes(seg.file) < seg.size {
			t.Errorf("%d bytes are written ahead, and %d of %d are allocated", ahead, allocatedBytes(seg.file), seg.size)
		}
	}

	last := entry(l.LastIndex()+1, 1, strings.Repeat("y", pageSize))
	must(t, l.Append([]Entry{last}))
	if ahead := seg.size - seg.reserved - seg.end; ahead < zeroPiece {
		t.Errorf("after a small batch, only %d bytes are written ahead", ahead)
	}
	must(t, l.Close())
	if got := mustOpen(t, cfg).LastIndex(); got != last.Index {
		t.Errorf("the log ends at %d after a restart, want %d", got, last.Index)
	}
}

func TestASegmentIsZeroedWhereNothingIsReserved(t *testing.T) {
	t.Parallel()
	l := mustOpen(t, Config{FS: vfs.NewMem(), Dir: "log", SegmentSize: 16 << 20, SyncPrepare: true})
	if seg := rotateUnderBatches(t, l, 2*largeBatch); seg.reserved != 0 {
		t.Errorf("%d bytes of a new segment have no disk space", seg.reserved)
	}
}

func TestAppendWritesTheWholeOfANewPage(t *testing.T) {
	t.Parallel()
	fs := vfs.NewMem()
	l := mustOpen(t, testConfig(fs))
	defer l.Close()
	seg := l.view.state.activeSegment()
	_, err := seg.file.WriteAt(bytes.Repeat([]byte{1}, 2*pageSize), pageSize) // as from an earlier use
	must(t, err)
	must(t, l.Append([]Entry{entry(1, 1, strings.Repeat("x", pageSize))}))
	if rest := readFile(t, fs, seg.name)[seg.end:]; seg.end+int64(bytes.IndexByte(rest, 1)) != 2*pageSize {
		t.Errorf("the write ended %d bytes after the batch, which ends at %d", bytes.IndexByte(rest, 1), seg.end)
	}
}
