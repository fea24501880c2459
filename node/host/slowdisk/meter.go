package slowdisk

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"time"

	"go.uber.org/zap"

	"github.com/holdfast-mq/holdfast/node/host/task"
	"github.com/holdfast-mq/holdfast/storage"
)

const (
	windowSeconds = 20
	// longSync is the duration from which a sync counts against the disk, and maxCounted the most that one sync counts.
	longSync   = 250 * time.Millisecond
	maxCounted = 2 * time.Second
	// The disk becomes slow when the long syncs in the window count for slowFrom, and recovers below recoveredBelow.
	slowFrom       = 6 * time.Second
	recoveredBelow = time.Second
	// fasterBy is how many times shorter the syncs of another disk must be for a transfer to be worth its pause.
	fasterBy = 4

	probeFile = "SYNC-PROBE"
)

// A Reading is the state of one node's disk. Nodes exchange it as JSON.
type Reading struct {
	Slow bool `json:"slow,omitempty"`
	// Suspect means that the latest sync was long. An election needs two syncs on each voter within its timeout, so a
	// transfer to such a disk could leave the group without a leader.
	Suspect bool `json:"suspect,omitempty"`
	// Sync is the mean duration of the recent syncs, each weighted by its duration, so that thousands of earlier quick
	// syncs do not hide a few long ones. It is 0 if there were none.
	Sync time.Duration `json:"sync,omitempty"`
}

// Unfit reports whether a node with this disk should receive no group.
func (r Reading) Unfit() bool { return r.Slow || r.Suspect }

// MuchFasterThan reports whether a leader with the other disk would gain from moving to this one.
func (r Reading) MuchFasterThan(other Reading) bool {
	return !r.Unfit() && r.Sync*fasterBy <= other.Sync
}

// Warning describes a slow disk to an operator. It is empty for any other disk.
func (r Reading) Warning(node string) string {
	if !r.Slow {
		return ""
	}
	return fmt.Sprintf("the disk of %s is slow (an fsync takes about %v), so %s receives no groups, and transfers those "+
		"in which a majority of the voters has faster disks; check its volume",
		node, r.Sync.Round(10*time.Millisecond), node)
}

// A second holds the syncs that ended within it.
type second struct {
	number       int64
	sum, squares float64       // of their durations in seconds
	counted      time.Duration // of the long ones
}

// A Meter measures the disk of this node. It is safe for concurrent use.
type Meter struct {
	log     *zap.Logger
	started time.Time

	mu       sync.Mutex // guards the fields below
	seconds  [windowSeconds]second
	lastSync time.Time // when the last sync ended
	lastLong time.Time // when the last long sync ended
	slow     bool
}

// NewMeter returns the Meter of a disk that is not slow.
func NewMeter(log *zap.Logger) *Meter { return &Meter{log: log, started: time.Now()} }

func (m *Meter) secondOf(t time.Time) int64 { return int64(t.Sub(m.started) / time.Second) }

// Observe records a sync that has just ended.
func (m *Meter) Observe(took time.Duration) {
	m.mu.Lock()
	defer m.mu.Unlock()
	now := time.Now()
	number := m.secondOf(now)
	s := &m.seconds[number%windowSeconds]
	if s.number != number {
		*s = second{number: number}
	}
	s.sum += took.Seconds()
	s.squares += took.Seconds() * took.Seconds()
	m.lastSync = now
	if took >= longSync {
		s.counted += min(took, maxCounted, now.Sub(m.lastLong))
		m.lastLong = now
	}
}

// sumWindow returns the sums of the last windowSeconds. The caller holds mu.
func (m *Meter) sumWindow() (total second) {
	oldest := m.secondOf(time.Now()) - windowSeconds + 1
	for _, s := range &m.seconds {
		if s.number >= oldest {
			total.sum += s.sum
			total.squares += s.squares
			total.counted += s.counted
		}
	}
	return total
}

// Read returns the state of the disk. Only Run changes whether it is slow.
func (m *Meter) Read() Reading {
	m.mu.Lock()
	defer m.mu.Unlock()
	r := Reading{Slow: m.slow, Suspect: !m.lastLong.IsZero() && m.lastLong.Equal(m.lastSync)}
	if total := m.sumWindow(); total.sum > 0 {
		r.Sync = time.Duration(total.squares / total.sum * float64(time.Second))
	}
	return r
}

// Run decides once a second whether the disk is slow, and probes the directory dir if needed, until ctx ends.
func (m *Meter) Run(ctx context.Context, fs storage.FS, dir string) {
	task.Every(ctx, time.Second, func() bool {
		changed, needsProbe := m.update()
		if r := m.Read(); changed && r.Slow {
			m.log.Warn("the disk is slow; transferring leadership if a majority has faster disks",
				zap.Duration("fsync", r.Sync))
		} else if changed {
			m.log.Info("the disk is no longer slow")
		}
		if needsProbe && ctx.Err() == nil {
			if err := m.probe(fs, fs.PathJoin(dir, probeFile)); err != nil {
				m.log.Debug("cannot probe the disk", zap.Error(err)) // a full or failed disk is reported elsewhere
			}
		}
		return true
	})
}

func (m *Meter) update() (changed, needsProbe bool) {
	m.mu.Lock()
	defer m.mu.Unlock()
	counted, was := m.sumWindow().counted, m.slow
	m.slow = counted >= slowFrom || (was && counted >= recoveredBelow)
	return m.slow != was, counted > 0 && time.Since(m.lastSync) >= time.Second
}

// probe measures the sync of one page in a new file.
func (m *Meter) probe(fs storage.FS, name string) error {
	f, err := fs.Create(name, "unspecified") // the category is for Pebble's write statistics
	if err != nil {
		return err
	}
	_, err = f.Write(make([]byte, 4<<10))
	began := time.Now()
	if err == nil {
		err = f.SyncData()
	}
	if err == nil {
		m.Observe(time.Since(began))
	}
	return errors.Join(err, f.Close(), fs.Remove(name))
}
