package archiver

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/holdfast-mq/holdfast/node/backup/chain"
	"github.com/holdfast-mq/holdfast/node/backup/shipping"
)

const (
	// segmentBytes is the size of the entries at which a segment ends. Each group may exceed its share by one page.
	segmentBytes = 16 << 20
	// idleEvery is the time between two segments of a cluster in which nothing changes.
	idleEvery      = time.Minute
	parallelGroups = 8
)

// ship stores the cuts of the backlog and then a new one, and returns the last segment.
func (a *archiver) ship(ctx context.Context, cut *shipping.Cut) (last *chain.Segment, err error) {
	began := time.Now()
	if a.progress.caughtUp.IsZero() {
		a.progress.caughtUp = began
	}
	if a.tipID == "" { // a chain begins in the present
		a.backlog = nil
	}
	a.backlog.add(cut)
	a.backlog.prune(a.tip)
	stop := a.takeCutsMeanwhile(ctx)
	defer stop()
	for ; len(a.backlog) > 0; a.backlog = a.backlog[1:] {
		last, err = a.shipCut(ctx, a.backlog[0])
		if err != nil {
			return nil, err
		}
	}
	a.progress.caughtUp = began
	return last, nil
}

// shipCut stores the entries up to a cut, in as many segments as they need, and returns the last of those.
func (a *archiver) shipCut(ctx context.Context, cut *shipping.Cut) (*chain.Segment, error) {
	a.bases.collect(a.monitor)
	for began := time.Now(); ; {
		s, err := a.readSegment(ctx, cut)
		if err != nil {
			return nil, err
		}
		if a.isIdle(s) {
			a.idle = s
			return s, nil
		}
		if !s.Continues(a.tip) { // no later segment could prove that nothing happened until then
			if err := a.storeIdle(ctx); err != nil {
				return nil, err
			}
		}
		if err := a.store(ctx, s); err != nil {
			return nil, err
		}
		var behind uint64
		for group, track := range s.Tracks {
			behind += max(cut.Groups[group].Index, track.Last.Index) - track.Last.Index
		}
		if behind == 0 {
			return s, nil
		}
		if time.Since(began) > progressEvery {
			a.monitor.line("Catching up: %d entries are left.", behind)
			began = time.Now()
		}
	}
}

// isIdle reports whether a segment adds nothing to the tip but a little time.
func (a *archiver) isIdle(s *chain.Segment) bool {
	sameState := func(a, b chain.Track) bool { return a.Last == b.Last && a.Base == b.Base }
	return s.Continues(a.tip) && maps.EqualFunc(s.Tracks, a.tip.Tracks, sameState) &&
		(s.Obstacle() == nil) == (a.tip.Obstacle() == nil) && s.Cut.Ended.Sub(a.tip.Cut.Ended).Abs() < idleEvery
}

func (a *archiver) storeIdle(ctx context.Context) error {
	if a.idle == nil {
		return nil
	}
	return a.store(ctx, a.idle)
}

func (a *archiver) store(ctx context.Context, s *chain.Segment) error {
	s.Parent = a.tipID
	id, err := a.archive.WriteSegment(ctx, s, a.tip)
	if err != nil {
		return fmt.Errorf("cannot store a segment: %w", err)
	}
	a.progress.add(s, a.tip)
	a.tip, a.tipID, a.idle = s, id, nil
	a.reportProgress(ctx)
	return nil
}

// readSegment returns the segment that follows the tip.
func (a *archiver) readSegment(ctx context.Context, cut *shipping.Cut) (*chain.Segment, error) {
	previous := a.tip
	if a.idle != nil {
		previous = a.idle // it knows better when each group last had a leader
	}
	groups := slices.Collect(maps.Keys(cut.Groups))
	tracks := make([]*chain.Track, len(groups))
	share := segmentShare(cut, previous)
	reads, ctx := errgroup.WithContext(ctx)
	reads.SetLimit(parallelGroups)
	for i, group := range groups {
		track, tracked := previous.Tracks[group]
		track.Entries = nil
		position := cut.Groups[group]
		switch {
		case position.Index == 0 && tracked:
			tracks[i] = &track
			continue
		case position.Index == 0:
			continue
		case a.tipID == "":
			track.Last.Index = position.Index
		case !tracked: // a new group starts empty
			track.Base = &chain.Base{From: a.tipID, Taken: cut.Ended}
		}
		track.Position, track.AsOf = position, cut.Began
		tracks[i] = &track
		reads.Go(func() error { return a.follow(ctx, cut, group, &track, share) })
	}
	if err := reads.Wait(); err != nil {
		return nil, err
	}
	s := &chain.Segment{Cut: *cut, Tracks: make(map[uint32]chain.Track)}
	for i, track := range tracks {
		if track != nil {
			a.bases.offer(groups[i], track)
			s.Tracks[groups[i]] = *track
		}
	}
	return s, nil
}

// segmentShare divides the size of a segment among the groups that have new entries.
func segmentShare(cut *shipping.Cut, previous *chain.Segment) int {
	busy := 0
	for group, position := range cut.Groups {
		if position.Index > previous.Tracks[group].Last.Index {
			busy++
		}
	}
	return segmentBytes / max(busy, 1)
}

// follow adds a group's next entries to its track. It asks even if there are none, because that verifies the last one.
func (a *archiver) follow(ctx context.Context, cut *shipping.Cut, group uint32, track *chain.Track, share int) error {
	through := track.Position.Index
	for {
		page := shipping.Page{Break: "the cluster is behind the archive"}
		if through >= track.Last.Index {
			var err error
			page, err = a.nodes.current.log(ctx,
				&shipping.Request{Cluster: cut.Cluster, Group: group, After: track.Last, Through: through})
			if err != nil {
				return err
			}
		}
		if page.Break != "" {
			a.monitor.warn(fmt.Sprintf("the log of group %d does not continue, so the archive has a gap until the "+
				"group's next base is stored: %s", group, page.Break))
			*track = chain.Track{
				Last: shipping.Mark{Index: through}, Breaks: track.Breaks + 1, Position: track.Position, AsOf: track.AsOf,
			}
			return nil
		}
		track.Last, track.Entries = page.Last, append(track.Entries, page.Entries...)
		track.LogBytes += int64(len(page.Entries))
		if track.Last.Index >= through || len(track.Entries) >= share {
			return nil
		}
	}
}
