package replication

import (
	"errors"
	"fmt"
	"math/rand/v2"
	"strings"
	"sync"
	"syscall"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/cockroachdb/pebble/v2/vfs/errorfs"
	"go.uber.org/zap"
)

// diskError is what fails of a disk: operations on the files of a group.
type diskError struct {
	what  string // says it
	file  string // a part of the path
	op    errorfs.OpKind
	group string
	skip  int  // of the operations go well before
	once  bool // or for good
}

var diskErrors = []diskError{
	{what: "write of the log", file: "/log/", op: errorfs.OpFileWriteAt},
	{what: "sync of the log", file: "/log/", op: errorfs.OpFileSyncData},
	{what: "read of the log", file: "/log/", op: errorfs.OpFileReadAt},
	{what: "sync of the log's list", file: "/log/", op: errorfs.OpFileSync},
	{what: "rename in the log", file: "/log/", op: errorfs.OpRename},
	{what: "new file in the log", file: "/log/", op: errorfs.OpCreate},
	{what: "write of a table", file: ".sst", op: errorfs.OpFileWrite},
	{what: "sync of a table", file: ".sst", op: errorfs.OpFileSyncData},
	{what: "read of a table", file: ".sst", op: errorfs.OpFileReadAt},
	{what: "open of a table", file: ".sst", op: errorfs.OpOpen},
	{what: "link in the state", file: "/state/", op: errorfs.OpLink},
	{what: "new directory in the state", file: "/state/", op: errorfs.OpMkdirAll},
	{what: "sync in the state", file: "/state/", op: errorfs.OpFileSync},
	{what: "write of a manifest", file: "MANIFEST-", op: errorfs.OpFileWrite},
	{what: "sync of a manifest", file: "MANIFEST-", op: errorfs.OpFileSync},
	{what: "write of the pointer", file: "POINTER", op: errorfs.OpFileWrite},
	{what: "rename of the pointer", file: "POINTER", op: errorfs.OpRename},
}

func drawDiskError(rng *rand.Rand) diskError {
	e := diskErrors[rng.IntN(len(diskErrors))]
	e.group, e.skip, e.once = fmt.Sprintf("groups/%d", rng.IntN(2)), rng.IntN(4), rng.IntN(2) == 0
	return e
}

func (e diskError) String() string {
	often := "each"
	if e.once {
		often = "one"
	}
	return fmt.Sprintf("%s %s in %s, after %d", often, e.what, e.group, e.skip)
}

// reads: what cannot be read counts as damaged.
func (e diskError) reads() bool { return e.op == errorfs.OpFileReadAt }

// faulty is the disk of a node, from one start to the next, and what is wrong with it.
type faulty struct {
	mu     sync.Mutex // guards what follows
	wrong  *diskError // nil: nothing
	passed int        // operations of its kind
	hits   int        // of them failed
}

// fails is EIO for what fails.
func (f *faulty) fails(op errorfs.Op) error {
	f.mu.Lock()
	defer f.mu.Unlock()
	e := f.wrong
	if e == nil || op.Kind != e.op || !strings.Contains(op.Path, e.file) || !strings.Contains(op.Path, e.group) {
		return nil
	}
	f.passed++
	alreadyFailed := e.once && f.passed > e.skip+1
	if f.passed <= e.skip || alreadyFailed {
		return nil
	}
	f.hits++
	return osError(op, syscall.EIO)
}

// set makes e wrong with the disk, or nothing with nil.
func (f *faulty) set(e *diskError) {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.wrong, f.passed = e, 0
}

// hit says whether an operation has failed.
func (f *faulty) hit() bool {
	if f == nil {
		return false
	}
	f.mu.Lock()
	defer f.mu.Unlock()
	return f.hits > 0
}

// faultyDisks gives every node a disk that can fail.
func (s *sim) faultyDisks() {
	for _, n := range s.nodes {
		n.wrap = func(fs vfs.FS) vfs.FS {
			f := &faulty{}
			f.set(n.next)
			n.next = nil
			n.faulty.Store(f)
			return guarded(s.world, fs, 0, f.fails).FS()
		}
	}
}

// drawDisk draws a fault of a disk, and what comes after it: a sound disk, perhaps after
// a start from one that fails, too.
func (s *sim) drawDisk(n *node, at, end time.Duration, add func(time.Duration, string, func())) {
	what, again := drawDiskError(s.rng), drawDiskError(s.rng)
	if len(s.nodes) == 1 && what.reads() {
		what = diskErrors[0] // nobody would replace it
	}
	add(at, "disk of "+n.name+" fails: "+what.String(), func() { s.arm(n, &what) })
	if !again.reads() && s.rng.IntN(2) == 0 {
		add(end-20*time.Millisecond, "start of "+n.name+", whose disk fails: "+again.String(), func() {
			if n.host() == nil {
				n.next = &again
				s.startFaulty(n)
			}
		})
		end += s.between(0, 500)
	}
	add(end, "sound disk of "+n.name, func() {
		s.heal(n)
		n.up()
	})
}

// startFaulty starts a node from a disk that fails, which may end its start.
func (s *sim) startFaulty(n *node) {
	err := n.start()
	if err == nil {
		return
	}
	if !errors.Is(err, syscall.EIO) {
		s.t.Errorf("start of %s from a disk that fails: %v", n.name, err)
	}
	s.ends.Add(1)
	for len(n.fatal) > 0 {
		s.log.Debug("it had to stop", zap.Error(<-n.fatal))
	}
}

// arm makes the disk of a node fail.
func (s *sim) arm(n *node, what *diskError) {
	if n.host() == nil {
		return
	}
	if what.reads() {
		if !s.sound() {
			return
		}
		s.heal(s.nodes...)
		s.hurtNodes[n] = true
	}
	n.faulty.Load().set(what)
}

// heal makes the disks of nodes sound ones.
func (s *sim) heal(nodes ...*node) {
	for _, n := range nodes {
		n.faulty.Load().set(nil)
	}
	s.endings()
}

// mend starts the nodes that had to end.
func (s *sim) mend() {
	s.endings()
	for _, n := range s.nodes {
		n.up()
	}
}

// wait lets time pass, and takes away the nodes that have to end meanwhile.
func (s *sim) wait(d time.Duration) {
	for end := time.Now().Add(d); ; {
		s.endings()
		left := time.Until(end)
		if left <= 0 {
			return
		}
		s.pause(min(left, 10*time.Millisecond))
	}
}

// endings takes away the nodes whose disks made them end, as their processes would.
// Half of them lose what was not synced.
func (s *sim) endings() {
	for _, n := range s.nodes {
		if n.host() == nil || len(n.fatal) == 0 || !n.faulty.Load().hit() {
			continue
		}
		s.ends.Add(1)
		n.planner().dead.Store(true)
		if s.flip() {
			n.fellPowerless()
		} else {
			n.fell()
		}
	}
}

// shortDisks has every node find its disk short of space for a third of the time, one after another: it keeps as little log
// as it can then, whoever is behind.
func (s *sim) shortDisks() {
	const each = 2 * time.Second
	tune := s.tune
	s.tune = func(c *Config) {
		tune(c)
		turn := time.Duration(c.NodeID[0]) * each
		c.Short = func() bool { return (time.Since(s.start)+turn)%(3*each) < each }
	}
}
