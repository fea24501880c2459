package disk

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"math"
	"math/rand/v2"
	"sync"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"
	"go.uber.org/zap"
)

const (
	// DefaultMinFree is the default of Config.MinFree, in bytes.
	DefaultMinFree = 256 << 20
	// DefaultBallast is the default of Config.Ballast, in bytes. It is the size of a log segment or a memtable.
	DefaultBallast = 64 << 20
	// BallastFile is the name of the ballast in the data directory.
	BallastFile = "BALLAST"
	// MinMargin is the least free space beyond MinFree at which a node accepts data again, so that it does not flap.
	MinMargin = 16 << 20
	// PollEvery is how often Run checks the free space.
	PollEvery = time.Second
	// RetryAfter is the delay between a failed write of a table and the creation of the next one.
	RetryAfter = time.Second

	// shortAfter is how long a node must have been rejecting data before Short returns true.
	shortAfter = 2 * time.Second
	// The margin is 1/marginShare of MinFree.
	marginShare = 8
	// ballastChunk is how many bytes of the ballast are written between two syncs.
	ballastChunk = 4 << 20
)

// Config describes a Guard.
type Config struct {
	// FS is the file system of Dir. Required.
	FS vfs.FS
	// Dir is the data directory, which exists. Required.
	Dir string
	// MinFree is the free space in bytes below which the node rejects new data. With 0 it does so only on a full disk.
	MinFree int64
	// Ballast is the size of the ballast in bytes; 0 = none.
	Ballast int64
	// Free returns the bytes available to this process on the disk of Dir. If it is nil, FS is asked.
	Free func() (int64, error)
	// Logger may be nil, which discards the log.
	Logger *zap.Logger
}

// Status is the current state of a Guard.
type Status struct {
	// Free is the free space in bytes at the last poll, or -1 if it could not be read.
	Free int64
	// MinFree is Config.MinFree, and Ballast the current size of the ballast.
	MinFree, Ballast int64
	// Refusing is true while new data must be rejected. Reason then explains that to an operator.
	Refusing bool
	Reason   string
	// Full counts the writes that found the disk full.
	Full uint64
}

// Guard watches one data directory. It is safe for concurrent use. Create it with New.
type Guard struct {
	cfg Config
	log *zap.Logger
	fs  vfs.FS
	// allocated makes Run poll early. It has a capacity of one.
	allocated chan struct{}

	ballastMu   sync.Mutex // guards the ballast file; taken before mu
	ballastFile vfs.File   // open while the ballast is being written

	// mu guards the fields below. It is never held during I/O. Every publish takes it, and would otherwise block on a
	// hanging disk at a place where such hangs are not detected.
	mu            sync.Mutex
	free          int64
	ballastBytes  int64 // changed only while ballastMu is held too
	rejecting     bool
	changedAt     time.Time // when rejecting last changed
	fullCount     uint64
	tableFailedAt time.Time
	freeUnknown   bool // the last poll failed
}

// New returns a Guard that has polled the disk once. It writes nothing; Run creates the ballast.
func New(cfg Config) (*Guard, error) {
	switch {
	case cfg.FS == nil:
		return nil, errors.New("disk: Config.FS is missing")
	case cfg.Dir == "":
		return nil, errors.New("disk: Config.Dir is empty")
	case cfg.MinFree < 0:
		return nil, fmt.Errorf("disk: Config.MinFree is %d, want 0 or more bytes", cfg.MinFree)
	case cfg.Ballast < 0:
		return nil, fmt.Errorf("disk: Config.Ballast is %d, want 0 or more bytes", cfg.Ballast)
	}
	if cfg.Logger == nil {
		cfg.Logger = zap.NewNop()
	}
	if cfg.Free == nil {
		disk, dir := cfg.FS, cfg.Dir
		cfg.Free = func() (int64, error) {
			u, err := disk.GetDiskUsage(dir)
			return int64(min(u.AvailBytes, 1<<62)), err
		}
	}
	g := &Guard{cfg: cfg, log: cfg.Logger, free: -1, allocated: make(chan struct{}, 1)}
	g.fs = guardedFS{FS: vfs.OnDiskFull(quotaFS{cfg.FS}, g.onFull), guard: g}
	if st, err := cfg.FS.Stat(g.ballastPath()); err == nil {
		g.ballastBytes = st.Size()
	}
	g.Poll()
	return g, nil
}

func (g *Guard) ballastPath() string { return g.cfg.FS.PathJoin(g.cfg.Dir, BallastFile) }

// FS returns the file system to use for all files in the data directory. If a write finds the disk full, it removes the
// ballast and retries.
func (g *Guard) FS() vfs.FS { return g.fs }

// Refusing reports whether new data must be rejected now.
func (g *Guard) Refusing() bool {
	g.mu.Lock()
	defer g.mu.Unlock()
	return g.rejecting
}

// Short reports whether the node has been rejecting data for long enough that followers have received all earlier
// entries. Its groups may then truncate the part of the log that is kept only for followers.
func (g *Guard) Short() bool {
	g.mu.Lock()
	defer g.mu.Unlock()
	return g.rejecting && time.Since(g.changedAt) >= shortAfter
}

// Spare returns the usable bytes beyond those at which a rejecting node accepts again. It may be negative, and is
// math.MaxInt64 while the free space is unknown.
func (g *Guard) Spare() int64 {
	g.mu.Lock()
	defer g.mu.Unlock()
	if g.freeUnknown {
		return math.MaxInt64
	}
	return g.free - g.missingBallast() - g.cfg.MinFree - g.resumeMargin()
}

// setRejecting sets whether new data is rejected, and reports whether that has changed. The caller holds mu.
func (g *Guard) setRejecting(rejecting bool) (changed bool) {
	changed = rejecting != g.rejecting
	if changed {
		g.rejecting, g.changedAt = rejecting, time.Now()
	}
	return changed
}

// Status returns the state as of the last poll or full disk.
func (g *Guard) Status() Status {
	g.mu.Lock()
	defer g.mu.Unlock()
	s := Status{Free: g.free, MinFree: g.cfg.MinFree, Ballast: g.ballastBytes, Refusing: g.rejecting, Full: g.fullCount}
	if g.rejecting {
		s.Reason = fmt.Sprintf("low disk space in %s: %s free; publishes are rejected until %s are free", g.cfg.Dir,
			formatMiB(g.free), formatMiB(g.cfg.MinFree+g.resumeMargin()+g.missingBallast()))
	}
	return s
}

func formatMiB(n int64) string {
	if n < 0 {
		return "an unknown number of MiB"
	}
	return fmt.Sprintf("%d MiB", n>>20)
}

func (g *Guard) resumeMargin() int64 { return max(g.cfg.MinFree/marginShare, MinMargin) }

// missingBallast returns the bytes by which the ballast is smaller than its configured size.
func (g *Guard) missingBallast() int64 { return max(g.cfg.Ballast-g.ballastBytes, 0) }

// Run polls the disk and keeps the ballast, until ctx ends. It polls every PollEvery, and after each table and log segment:
// a busy node can write more than its reserve within that time.
func (g *Guard) Run(ctx context.Context) {
	t := time.NewTicker(PollEvery)
	defer t.Stop()
	for {
		g.Poll()
		g.Restore(ctx)
		select {
		case <-ctx.Done():
			return
		case <-t.C:
		case <-g.allocated:
		}
	}
}

func (g *Guard) pollSoon() {
	select {
	case g.allocated <- struct{}{}:
	default:
	}
}

// Poll reads the free space, and starts or stops rejecting new data. Run calls it.
func (g *Guard) Poll() {
	free, err := g.cfg.Free()
	g.mu.Lock()
	defer g.mu.Unlock()
	if err != nil {
		if !g.freeUnknown {
			g.log.Warn("cannot read the free disk space", zap.String("dir", g.cfg.Dir), zap.Error(err))
		}
		g.freeUnknown, g.free = true, -1
		return // keep the previous decision
	}
	g.freeUnknown, g.free = false, free
	usable := free - g.missingBallast()
	changed := false
	switch {
	case usable < g.cfg.MinFree:
		changed = g.setRejecting(true)
	case usable >= g.cfg.MinFree+g.resumeMargin():
		changed = g.setRejecting(false)
	}
	if changed {
		g.logChange()
	}
}

func (g *Guard) logChange() {
	fields := []zap.Field{
		zap.String("dir", g.cfg.Dir), zap.Int64("free", g.free), zap.Int64("min_free", g.cfg.MinFree),
		zap.Int64("ballast", g.ballastBytes),
	}
	if g.rejecting {
		g.log.Warn("low disk space; rejecting publishes", fields...)
	} else {
		g.log.Info("disk space has recovered; accepting publishes", fields...)
	}
}

// onFull is called when a write finds the disk full. It starts rejecting and removes the ballast. Every write waits for it.
func (g *Guard) onFull() {
	g.mu.Lock()
	g.fullCount++
	began := g.setRejecting(true) // this also stops growBallast
	g.mu.Unlock()
	g.ballastMu.Lock()
	defer g.ballastMu.Unlock()
	freed, err := g.removeBallast()
	if err != nil {
		g.log.Error("cannot remove the ballast file", zap.String("file", g.ballastPath()), zap.Error(err))
	}
	if began || freed > 0 {
		g.log.Error("the disk is full; rejecting publishes and deleting the ballast file",
			zap.String("dir", g.cfg.Dir), zap.Int64("ballast", freed))
	}
}

// removeBallast removes the ballast, complete or not, and returns its size. The caller holds ballastMu.
func (g *Guard) removeBallast() (size int64, err error) {
	if g.ballastFile != nil {
		err = g.ballastFile.Close() // an open file would keep its blocks
		g.ballastFile = nil
	}
	g.mu.Lock()
	size, g.ballastBytes = g.ballastBytes, 0
	g.mu.Unlock()
	removeErr := g.cfg.FS.Remove(g.ballastPath())
	if errors.Is(removeErr, fs.ErrNotExist) {
		removeErr = nil
	}
	return size, errors.Join(err, removeErr)
}

// Restore creates the ballast if it does not have its configured size, unless the node is rejecting data. Run calls it.
func (g *Guard) Restore(ctx context.Context) {
	for first := true; ctx.Err() == nil; first = false {
		more, err := g.growBallast(first)
		if err != nil {
			g.log.Warn("cannot create the ballast file", zap.String("file", g.ballastPath()), zap.Error(err))
		}
		if !more || err != nil {
			break
		}
	}
	g.ballastMu.Lock()
	defer g.ballastMu.Unlock()
	if g.ballastFile != nil {
		_ = g.ballastFile.Close() // if it is incomplete, the next call starts over
		g.ballastFile = nil
	}
}

// growBallast writes the next chunk of the ballast, and reports whether more are needed. If first is set, it replaces an
// existing ballast of the wrong size.
func (g *Guard) growBallast(first bool) (more bool, err error) {
	g.ballastMu.Lock()
	defer g.ballastMu.Unlock()
	g.mu.Lock()
	rejecting, size := g.rejecting, g.ballastBytes
	g.mu.Unlock()
	switch {
	case rejecting || size == g.cfg.Ballast || (!first && g.ballastFile == nil):
		return false, nil // the last case means that onFull has removed the file meanwhile
	case g.ballastFile == nil:
		if _, err := g.removeBallast(); err != nil || g.cfg.Ballast == 0 {
			return false, err
		}
		g.ballastFile, err = g.cfg.FS.Create(g.ballastPath(), vfs.WriteCategoryUnspecified)
		if err != nil {
			g.ballastFile = nil
			return false, err
		}
		size = 0
	}
	b := make([]byte, min(ballastChunk, g.cfg.Ballast-size))
	random := rand.NewChaCha8([32]byte{byte(size >> 22)})
	_, _ = random.Read(b) // never fails
	_, err = g.ballastFile.Write(b)
	if err == nil {
		err = g.ballastFile.Sync()
	}
	if err != nil {
		_, failed := g.removeBallast()
		return false, errors.Join(err, failed)
	}
	size += int64(len(b))
	g.mu.Lock()
	g.ballastBytes = size
	g.mu.Unlock()
	return size < g.cfg.Ballast, nil
}
