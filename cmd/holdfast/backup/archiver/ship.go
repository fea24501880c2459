package archiver

import (
	"cmp"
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

// ship stores the cuts that the cluster has kept and then a new one, and returns the last segment.
func (a *archiver) ship(ctx context.Context, newest *shipping.Cut) (*chain.Segment, error) {
	began := time.Now()
	if a.progress.caughtUp.IsZero() {
		a.progress.caughtUp = began
	}
	kept, err := a.keptCuts(ctx, newest)
	if err != nil {
		return nil, err
	}
	for _, cut := range kept {
		if !a.isBetween(cut, newest) {
			continue
		}
		if _, err := a.shipCut(ctx, cut, newest); err != nil {
			return nil, err
		}
	}
	last, err := a.shipCut(ctx, newest, newest)
	if err != nil {
		return nil, err
	}
	a.progress.caughtUp = began
	if len(kept) > 0 { // the cluster can now drop those cuts, and retire the groups that were emptied
		a.progress.hasJumped = true
		a.reportProgress(ctx)
	}
	return last, nil
}

// latest returns the idle segment if there is one, and otherwise the tip.
func (a *archiver) latest() *chain.Segment { return cmp.Or(a.idle, a.tip) }

// shipCut stores the entries up to a cut, in as many segments as they need, and returns the last of those.
func (a *archiver) shipCut(ctx context.Context, cut, newest *shipping.Cut) (*chain.Segment, error) {
	a.bases.collect(a.monitor)
	for began := time.Now(); ; {
		s, err := a.readSegment(ctx, cut, newest)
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
		behind := entriesLeft(s)
		if behind == 0 {
			return s, nil
		}
		if time.Since(began) > progressEvery {
			a.monitor.Line("Catching up: %d entries are left.", behind)
			began = time.Now()
		}
	}
}

// entriesLeft returns how many entries up to the cut of a segment belong to later segments.
func entriesLeft(s *chain.Segment) (left uint64) {
	for group, track := range s.Tracks {
		left += max(s.Cut.Groups[group].Index, track.Last.Index) - track.Last.Index
	}
	return left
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
	if s.Parent == "" && a.tip.Loss != nil {
		s.Loss = a.tip.Loss
		s.Loss.Noticed = s.Cut.Ended
	}
	id, err := a.archive.WriteSegment(ctx, s, a.tip)
	if err != nil {
		return fmt.Errorf("cannot store a segment: %w", err)
	}
	a.progress.add(s, a.tip)
	if gap := a.gaps.add(s, a.tip); gap != nil {
		a.monitor.noteGap(fmt.Sprintf("the moments from %s to %s are not restorable",
			gap.From.Format(chain.TimeLayout), gap.To.Format(chain.TimeLayout)))
	}
	a.tip, a.tipID, a.idle = s, id, nil
	a.reportProgress(ctx)
	return nil
}

// readSegment returns the segment that follows the tip.
func (a *archiver) readSegment(ctx context.Context, cut, newest *shipping.Cut) (*chain.Segment, error) {
	previous := a.latest() // it knows best when each group last had a leader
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
		if newest.Groups[group].Index != 0 { // of any other group, the archive has all that a kept cut needs
			reads.Go(func() error { return a.follow(ctx, cut, group, &track, share) })
		}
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
			a.monitor.Warn(fmt.Sprintf("the log of group %d does not continue, so the archive has a gap until the "+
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
