package storage

import (
	"strings"
	"sync/atomic"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"
)

const (
	// After paceSlice of work, the writer of a table pauses for paceFactor times as long, but for at most maxPacePause.
	paceSlice    = 500 * time.Microsecond
	paceFactor   = 4
	maxPacePause = 20 * time.Millisecond
	// maxPacedRate is the committed bytes per second that paced flushes can follow.
	maxPacedRate = 12 << 20
)

// A tablePacer spreads flushes and compactions over time. At full speed they take a core and the disk's queue from the
// commits, and all replicas flush at the same moment.
//
// A table pauses at most once per commit, so never in a store that is idle, closing or waiting for capacity.
type tablePacer struct {
	commits  atomic.Uint64
	behind   atomic.Bool  // the load is too high for pauses
	reclaims atomic.Int32 // running calls of Reclaim, which must not be delayed

	observedAt time.Time // guarded by Store.commitMu
}

// observeLoad is told the bytes that were committed since its last call, and whether background work has piled up.
func (p *tablePacer) observeLoad(bytes int, piledUp bool) {
	p.behind.Store(piledUp || float64(bytes) > maxPacedRate*time.Since(p.observedAt).Seconds())
	p.observedAt = time.Now()
}

// pacedFS applies a tablePacer to the tables that Pebble writes.
type pacedFS struct {
	vfs.FS
	pacer *tablePacer
}

// Create implements vfs.FS.
func (p pacedFS) Create(name string, category vfs.DiskWriteCategory) (vfs.File, error) {
	f, err := p.FS.Create(name, category)
	if err != nil || !strings.HasSuffix(name, ".sst") {
		return f, err
	}
	return &pacedFile{File: newBufferedFile(f), pacer: p.pacer, resumed: time.Now(), commits: p.pacer.commits.Load()}, nil
}

type pacedFile struct {
	vfs.File
	pacer   *tablePacer
	resumed time.Time // the end of the last pause
	commits uint64    // tablePacer.commits at the start of that pause
}

// Write implements vfs.File.
func (f *pacedFile) Write(b []byte) (int, error) {
	worked, commits := time.Since(f.resumed), f.pacer.commits.Load()
	urgent := f.pacer.behind.Load() || f.pacer.reclaims.Load() > 0
	if worked >= paceSlice && commits != f.commits && !urgent {
		f.commits = commits
		<-time.After(min(paceFactor*worked, maxPacePause))
		f.resumed = time.Now()
	}
	return f.File.Write(b)
}
