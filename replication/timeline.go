package replication

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"time"

	"go.uber.org/zap"

	"github.com/holdfast-mq/holdfast/replication/clock"
	"github.com/holdfast-mq/holdfast/replication/command"
	"github.com/holdfast-mq/holdfast/storage/record"
	"github.com/holdfast-mq/holdfast/storage/timeline"
)

// This file is the leader's side of the cluster clock. Package replication/clock has the clock itself, which never goes
// back, and storage/timeline has the record of its corrections, the timeline:
//
//   - A gap is cluster time that did not really pass. A wait, such as a job's delay, that spans a gap is extended by it.
//   - The offset is how far the clock is permanently ahead of wall time. A set time, which is a wall time that a user has
//     given, is due that much later in cluster time.
//
// "The wall clocks" means the median of the voters' wall clocks. If they are an hour ahead of the clock for long enough,
// the clock jumps an hour and records a gap, so a 10-minute delay still takes 10 minutes. If they are an hour behind, the
// clock stays ahead until an operator confirms an offset of an hour, so that a job set for 09:00 runs at 09:00 again.

const (
	// timelineKey is the row in which each group, and not only the metadata group, stores its timeline.
	timelineKey = "clock"
	// sameOffset is how far two groups' clocks may differ and still get one offset.
	sameOffset = time.Second
	// clockWait is how long a leader without a clock waits for better sources than its own wall clock, and clockPoll how
	// often it checks.
	clockWait = 2 * time.Second
	clockPoll = 10 * time.Millisecond
)

// loadTimeline gives the clock the replica's stored timeline if that has changed. It returns by how much the clock jumped.
func (r *replica) loadTimeline() (time.Duration, error) {
	c := r.clock
	c.loading.Lock()
	defer c.loading.Unlock()
	row, err := r.store.Meta(timelineKey)
	if err != nil || row.Version == c.version {
		return 0, err
	}
	var stored *timeline.Timeline
	if row.Version != 0 {
		if err := json.Unmarshal(row.Value, &stored); err != nil {
			return 0, fmt.Errorf("%w: row %s: %w", record.ErrFormat, timelineKey, err)
		}
	}
	c.version = row.Version
	jumped := c.SetTimeline(stored)
	select {
	case c.changed <- struct{}{}:
	default:
	}
	return jumped, nil
}

// outdated reports whether the cluster's level is unknown or below BaseLevel. A leader then stores no timeline, because a
// node of any release may still be among its replicas.
func (h *Host) outdated() bool {
	if h.meta.group.Load() == nil {
		return true
	}
	row, _, _ := Row[ClusterRow](h.meta, ClusterKey) // zero if unreadable
	return row.Feature < BaseLevel
}

// A clockKeeper starts and corrects the clock of a group for one leadership term: runTerm calls start, and then run. It
// commits each correction before the clock and the timers follow it, so the next leader knows every correction that has
// had an effect.
type clockKeeper struct {
	term    *Term
	group   *Group
	replica *replica
	// turn is held by the goroutine that changes the timeline.
	turn chan struct{}
	// unsaved is the timeline of the clock's start while the cluster is outdated.
	unsaved *timeline.Timeline
}

func newClockKeeper(t *Term) *clockKeeper {
	return &clockKeeper{term: t, group: t.instance.group, replica: t.instance.replica, turn: make(chan struct{}, 1)}
}

// commitTimeline stores a timeline and applies it. It returns by how much the clock jumped.
func (k *clockKeeper) commitTimeline(ctx context.Context, next *timeline.Timeline) (time.Duration, error) {
	value, err := json.Marshal(next)
	if err != nil {
		return 0, err
	}
	id := k.term.NextID()
	entry, err := command.AppendMetaBatch(nil, &command.MetaBatch{
		Proposal: id, Writes: []record.MetaWrite{{Key: timelineKey, Value: value}},
		Conditions: []record.MetaCond{{Key: timelineKey, Version: k.replica.clock.timelineVersion()}},
	})
	if err != nil {
		return 0, err
	}
	done := make(chan error, 1)
	k.term.Propose(&record.Proposal{ID: id, Entry: entry, Done: func(err error) { done <- err }})
	select {
	case err = <-done:
	case <-ctx.Done():
		err = fmt.Errorf("%w: %w", record.ErrUnknownOutcome, ctx.Err())
	}
	if err != nil {
		return 0, err
	}
	k.unsaved = nil
	return k.replica.loadTimeline()
}

// metadataClock returns this node's clock of the metadata group, or nil if that is the group's own or is not running.
func (k *clockKeeper) metadataClock() *clock.Clock {
	meta := k.group.host.meta.group.Load()
	if meta == nil || k.group.id == Metadata || !meta.Clock().Running() {
		return nil
	}
	_, _ = meta.replica.Load().loadTimeline() // the group reports its own errors
	return meta.Clock()
}

// wallTime returns the wall time according to a cluster clock, which is its time minus its offset.
func wallTime(c *clock.Clock) int64 {
	now, _ := c.Now()
	return now - c.Timeline().Ahead()
}

// start runs before the leader serves any request. After an election, the clock is already running and continues. After
// all nodes have rebooted, or in a new group, start has to choose the time at which the clock starts.
func (k *clockKeeper) start(ctx context.Context) error {
	c, applied := k.replica.clock, k.replica.store.Applied().Time
	c.Stored(applied)
	if _, err := k.replica.loadTimeline(); err != nil {
		return err
	}
	c.SetTimeline(c.Timeline()) // the last leader may have stopped between the commit of a jump and the jump
	isNew := applied == 0 && k.group.id != Metadata
	k.awaitSources(ctx, isNew)
	stoppedAt, running := c.Now() // a clock that is not running returns the last stored time, or 0
	var err error
	switch metadata := k.metadataClock(); {
	case running:
	case isNew && metadata != nil:
		err = k.copyClock(ctx, metadata)
	case stoppedAt != 0:
		err = k.restartClock(ctx, metadata)
	}
	if err != nil {
		return err
	}
	c.Lead(applied == 0)
	if k.group.host.sparse.Load() { // streams move between the groups, whose clocks must therefore agree
		c.CatchUp()
	}
	return ctx.Err()
}

// awaitSources waits up to clockWait for the wall clocks of enough voters, or for the metadata group's clock. The clock can
// never go back, so a single wall clock that is a year ahead must not decide when it starts.
func (k *clockKeeper) awaitSources(ctx context.Context, isNew bool) {
	c := k.replica.clock
	for waited := time.Duration(0); waited < clockWait && ctx.Err() == nil && !c.Running(); waited += clockPoll {
		// With placement rows, a new group starts with one voter, and so with one wall clock.
		needsMetadataClock := isNew && k.group.host.sparse.Load()
		if !c.Health().Split && (!needsMetadataClock || k.metadataClock() != nil) {
			return
		}
		sleep(ctx, clockPoll)
	}
}

// copyClock starts the clock of a group without data from that of the metadata group.
func (k *clockKeeper) copyClock(ctx context.Context, metadata *clock.Clock) error {
	c := k.replica.clock
	if copied := metadata.Timeline(); copied != nil {
		now, _ := metadata.Now()
		c.Stored(now)
		if _, err := k.commitTimeline(ctx, copied); err != nil {
			return err
		}
	}
	now, _ := metadata.Now()
	c.Observe(now, 0)
	return nil
}

// restartClock starts the clock at the median of the wall clocks, after a reboot or a restore. It records from where the
// clock has jumped, so that correctClock can turn the jump into a gap if those wall clocks turn out to be ahead.
func (k *clockKeeper) restartClock(ctx context.Context, metadata *clock.Clock) error {
	c := k.replica.clock
	health, began := c.Health(), c.cfg.Boottime()
	start := health.Median
	if metadata != nil { // that clock may have kept running, and then limits the effect of wall clocks that are ahead
		if shared := wallTime(metadata) + c.Timeline().Ahead(); time.Duration(start-shared) > c.tolerance() {
			start = shared
		}
	}
	start = max(start, health.Now)
	k.unsaved = c.Timeline().Restarted(health.Now, start)
	if !k.group.host.outdated() {
		if _, err := k.commitTimeline(ctx, k.unsaved); err != nil {
			return err
		}
	}
	var pause time.Duration
	if k.replica.store.Applied().Time != 0 {
		pause = c.acceptAfter()
	}
	c.Adopt(start+int64(c.cfg.Boottime()-began), pause)
	return nil
}

// run corrects the clock until the term ends.
func (k *clockKeeper) run(ctx context.Context) {
	ticker := time.NewTicker(clockTick)
	defer ticker.Stop()
	for {
		select {
		case <-ctx.Done():
			return
		case <-ticker.C:
		}
		err := k.exclusively(ctx, func() error { return k.correctClock(ctx) })
		if err != nil && ctx.Err() == nil && !errors.Is(err, errOutdated) {
			k.group.log.Warn("cannot correct the cluster clock; trying again", zap.Error(err))
		}
	}
}

// exclusively runs change as the only writer of the timeline, after it has brought the stored timeline up to date.
func (k *clockKeeper) exclusively(ctx context.Context, change func() error) error {
	if k.group.host.outdated() {
		return errOutdated
	}
	select {
	case k.turn <- struct{}{}:
	case <-ctx.Done():
		return ctx.Err()
	}
	defer func() { <-k.turn }()
	if _, err := k.replica.loadTimeline(); err != nil { // a commit of unknown outcome may have been applied
		return err
	}
	if k.unsaved != nil {
		if _, err := k.commitTimeline(ctx, k.unsaved); err != nil {
			return err
		}
	}
	return change()
}

// correctClock moves the clock forward if it has been behind the wall clocks for long enough. It also records a
// correction if the wall clocks turn out to have been ahead when the clock started.
func (k *clockKeeper) correctClock(ctx context.Context) error {
	c := k.replica.clock
	if k.group.host.sparse.Load() { // streams move only between groups whose clocks agree
		c.Slew()
	}
	if lag := c.Overdue(); lag != 0 && k.behindMetadataClock() {
		by, err := k.jumpForward(ctx, lag)
		if by != 0 {
			k.group.log.Warn("the cluster clock was behind the wall clocks and has been moved forward",
				zap.Duration("by", by))
		}
		return err
	}
	health, current := c.Health(), c.Timeline()
	if current == nil || !health.Ahead || time.Duration(health.Now-current.Started) > c.aheadAtStartWindow() {
		return nil
	}
	next := current.Overshot(health.Now-health.Median, int64(c.tolerance()))
	if next == current {
		return nil
	}
	k.group.log.Warn("the wall clocks were ahead when the cluster clock started; earlier messages and waits keep their time",
		zap.Duration("by", time.Duration(next.LastGap().Length)))
	_, err := k.commitTimeline(ctx, next)
	return err
}

// aheadAtStartWindow is how long after its start a clock can be blamed on wrong wall clocks. For example, the nodes boot
// an hour ahead, and NTP corrects them a minute later. Expiry pauses for this long after a start.
func (c *groupClock) aheadAtStartWindow() time.Duration { return c.acceptAfter() + c.tolerance() }

// behindAtStartWindow is the same for wall clocks that were behind at the start. It is longer, because NTP has one
// acceptAfter to correct them, and the clock then waits for another before it jumps.
func (c *groupClock) behindAtStartWindow() time.Duration { return 2*c.acceptAfter() + c.tolerance() }

// behindMetadataClock reports whether the clock is also behind that of the metadata group, or there is none to compare with.
// The few voters of a stream group may all be wrong.
func (k *clockKeeper) behindMetadataClock() bool {
	metadata := k.metadataClock()
	return metadata == nil || time.Duration(wallTime(metadata)-wallTime(k.replica.clock.Clock)) > sameOffset
}

// jumpForward moves the clock forward by lag, without shortening a wait.
func (k *clockKeeper) jumpForward(ctx context.Context, lag time.Duration) (time.Duration, error) {
	c := k.replica.clock
	current, now := c.Timeline(), c.time()
	var since int64 // the waits that began at or after it are extended; 0 means all
	// If the clock started from wall clocks that were behind, the jump is downtime that really passed. The waits from
	// before the start are then not extended.
	if current != nil && time.Duration(now-current.Started) <= c.behindAtStartWindow() {
		since = current.Started
	}
	return k.commitTimeline(ctx, current.Jumped(since, now, int64(lag)))
}

// acceptWallClocks corrects a clock that is behind, and ends the pause of expiry.
func (k *clockKeeper) acceptWallClocks(ctx context.Context) (by time.Duration, err error) {
	c := k.replica.clock
	switch health := c.Health(); {
	case health.Behind:
		by, err = k.jumpForward(ctx, time.Duration(health.Median-health.Now))
	case health.Ahead && health.AgeWait > 0: // correctClock may not have noticed it yet
		err = k.correctClock(ctx)
	}
	if err != nil {
		return 0, err
	}
	return by + c.Accept(), nil
}

var (
	errOutdated    = fmt.Errorf("%w: the cluster is not open yet: wait until it is ready", record.ErrRefused)
	errWallsDiffer = fmt.Errorf("%w: the wall clocks of the group's voters disagree: correct them first", record.ErrRefused)
)

// raiseOffset records how far the clock is ahead of the wall clocks as its offset. It does not move the clock. It prefers
// an offset from known, those of the other groups, if one is within sameOffset.
func (k *clockKeeper) raiseOffset(ctx context.Context, known []time.Duration) error {
	c := k.replica.clock
	health, current := c.Health(), c.Timeline()
	offset := time.Duration(current.Ahead() + health.Now - health.Median)
	needed := health.Ahead
	for _, other := range known {
		if (other-offset).Abs() <= sameOffset && int64(other) > current.Ahead() {
			offset, needed = other, true
			break
		}
	}
	switch {
	case !needed:
		return nil
	case health.Spread > c.tolerance():
		return errWallsDiffer
	}
	next := current.Rewound(health.Now, int64(offset), int64(c.tolerance()))
	if _, err := k.commitTimeline(ctx, next); err != nil {
		return err
	}
	k.group.log.Info("set times and schedules follow the wall clocks again", zap.Duration("offset", offset))
	return nil
}

// AcceptClock confirms that the wall clocks are right. A clock that is behind jumps forward, and expiry by age resumes. It
// returns the size of the jump.
func (t *Term) AcceptClock(ctx context.Context) (by time.Duration, err error) {
	if err := t.Check(); err != nil {
		return 0, err
	}
	err = t.clock.exclusively(ctx, func() (err error) {
		by, err = t.clock.acceptWallClocks(ctx)
		return err
	})
	return by, err
}

// RewindClock confirms that the wall clocks are right although the clock is ahead of them. The clock does not go back: its
// offset is raised, so that set times and schedules follow the wall clocks from then on. Streams move only between groups
// with one offset, so known lists those of the other groups.
func (t *Term) RewindClock(ctx context.Context, known []time.Duration) error {
	if err := t.Check(); err != nil {
		return err
	}
	return t.clock.exclusively(ctx, func() error { return t.clock.raiseOffset(ctx, known) })
}

// Timeline returns the corrections of the cluster clock, or nil if it has none.
func (t *Term) Timeline() *timeline.Timeline { return t.instance.replica.clock.Timeline() }

// TimelineChanged receives a value after the Timeline has changed. It is for the term's Handler alone.
func (t *Term) TimelineChanged() <-chan struct{} { return t.instance.replica.clock.changed }
