package seglog

import (
	"bytes"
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
			must(t, p.createZeroedFile("new", segmentHeader{number: 1, useID: 1, size: pieces * zeroPiece}))
			if took := time.Since(began); took != want {
				t.Errorf("with %d bytes appended per piece, zeroing took %v, want %v", appendedPerPiece, took, want)
			}
			if !bytes.Equal(readFile(t, p.fs, "new")[segmentHeaderSize:], make([]byte, pieces*zeroPiece-segmentHeaderSize)) {
				t.Error("the segment is not filled with zeros")
			}
		})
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
