package archiver

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/holdfast-mq/holdfast/node/backup/chain"
	"github.com/holdfast-mq/holdfast/node/backup/shipping"
)

const (
	// A base is taken early once the log since the last one exceeds both that base and minLogBytes.
	minLogBytes = 1e9
	// maxBasePause bounds the pause after a task with a failure, which doubles with each failure in a row.
	maxBasePause = time.Minute
)

// A baseCopier is the state of the copies of bases. One task at a time copies some groups, one after the other.
type baseCopier struct {
	results   chan copiedBase // nil unless a task runs; closed by the task
	cancel    context.CancelFunc
	isUrgent  bool // the task's groups have no base
	hasFailed bool // it has failed to copy one of them

	// stored has the bases that no stored segment names yet.
	stored  map[uint32]copiedBase
	pause   time.Duration
	retryAt time.Time
}

type copiedBase struct {
	group  uint32
	breaks int // of the group's track when the copy began
	base   *chain.Base
	err    error
}

func (c *baseCopier) stop() {
	if c.results != nil {
		c.cancel()
		c.results = nil
	}
}

// collect takes the results of the task, without waiting.
func (c *baseCopier) collect(m *monitor) {
	for {
		select {
		case result, running := <-c.results:
			switch {
			case !running && c.hasFailed:
				c.pause = min(max(2*c.pause, retryAfter), maxBasePause)
				c.retryAt = time.Now().Add(c.pause)
				c.stop()
			case !running:
				c.pause = 0
				c.stop()
			case result.err != nil:
				c.hasFailed = true
				m.Warn(fmt.Sprintf("cannot store a base of group %d: %v", result.group, result.err))
			default:
				c.stored[result.group] = result
			}
		default:
			return
		}
	}
}

// offer gives a track its group's new base, once the track has caught up with that.
func (c *baseCopier) offer(group uint32, track *chain.Track) {
	result, ok := c.stored[group]
	if ok && result.breaks == track.Breaks && result.base.Index <= track.Last.Index && track.Base != result.base {
		track.Base, track.LogBytes = result.base, 0
	}
}

// tendBases starts copying the groups without a base, or else those whose bases are due.
func (a *archiver) tendBases(ctx context.Context) {
	c := &a.bases
	maps.DeleteFunc(c.stored, func(group uint32, result copiedBase) bool {
		track, tracked := a.tip.Tracks[group]
		return !tracked || track.Base == result.base || track.Breaks != result.breaks
	})
	missing, due := a.basesToCopy()
	if len(missing) > 0 && !c.isUrgent {
		c.stop()
	}
	if c.results != nil || len(missing)+len(due) == 0 || time.Now().Before(c.retryAt) {
		return
	}
	c.isUrgent, c.hasFailed = len(missing) > 0, false
	if c.isUrgent {
		due = missing
	}
	if c.stored == nil {
		c.stored = make(map[uint32]copiedBase)
	}
	results := make(chan copiedBase, len(due))
	ctx, cancel := context.WithCancel(ctx)
	c.results, c.cancel = results, cancel
	source, tip, tipID := a.nodes.current, a.tip, a.tipID
	a.background.Go(func() {
		defer close(results)
		for _, group := range due {
			base, err := a.copyBase(ctx, source, tip, tipID, group)
			results <- copiedBase{group: group, breaks: tip.Tracks[group].Breaks, base: base, err: err}
		}
	})
}

func (a *archiver) basesToCopy() (missing, due []uint32) {
	now := a.latest().Cut
	for _, group := range slices.Sorted(maps.Keys(a.tip.Tracks)) {
		track := a.tip.Tracks[group]
		_, isStored := a.bases.stored[group]
		switch {
		case isStored || now.Groups[group].Index == 0:
		case track.Base == nil:
			missing = append(missing, group)
		case a.tip.Cut.Ended.Sub(track.Base.Taken).Abs() >= a.BaseEvery, track.LogBytes > max(track.Base.Bytes, minLogBytes):
			due = append(due, group)
		}
	}
	return missing, due
}

// copyBase runs in the background.
func (a *archiver) copyBase(
	ctx context.Context, source *node, tip *chain.Segment, tipID string, group uint32,
) (*chain.Base, error) {
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	silent := time.AfterFunc(a.Client.Timeout, func() {
		cancel(fmt.Errorf("the node sent nothing for %v (--timeout)", a.Client.Timeout))
	})
	defer silent.Stop()
	body, err := source.post(ctx, "base", &shipping.Request{Cluster: tip.Cut.Cluster, Group: group})
	if err != nil {
		return nil, err
	}
	defer func() { _ = body.Close() }() // read only
	began, reported, copied := time.Now(), time.Now(), 0
	base, err := a.archive.WriteBase(ctx, tip, tipID, group, readerFunc(func(p []byte) (int, error) {
		if time.Since(reported) > progressEvery {
			a.monitor.Line("Copying a base of group %d: %d MiB so far.", group, copied>>20)
			reported = time.Now()
		}
		silent.Reset(a.Client.Timeout)
		defer silent.Stop() // slow storage is not the node's fault
		n, err := body.Read(p)
		copied += n
		return n, err
	}))
	if err == nil {
		a.monitor.Line("Stored a base of group %d: %d KiB in %v.",
			group, (base.Bytes+1023)>>10, time.Since(began).Round(time.Millisecond))
	}
	return base, err
}

type readerFunc func(p []byte) (int, error)

// Read implements io.Reader.
func (f readerFunc) Read(p []byte) (int, error) { return f(p) }
