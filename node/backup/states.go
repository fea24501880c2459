package backup

import (
	"context"
	"errors"
	"fmt"
	"io"
	"time"

	"github.com/holdfast-mq/holdfast/node/backup/archive"
	"github.com/holdfast-mq/holdfast/replication"
	"github.com/holdfast-mq/holdfast/storage"
)

// WriteStates writes a backup of the states of all groups, by their numbers, as of one moment.
func WriteStates(
	ctx context.Context,
	states map[uint32]*storage.Store,
	moment time.Time,
	version string,
	w io.Writer,
) error {
	d, err := directoryOf(states[replication.Metadata])
	if err != nil {
		return err
	}
	c := &Capture{taken: make(map[uint32]*checkpoint), manifest: archive.Manifest{
		Created: moment.UTC(), Cluster: d.cluster.ID, Version: version, FeatureLevel: d.cluster.Feature,
		RowFormat: storage.FormatVersion,
	}}
	for _, group := range d.groupsInUse() {
		state := states[group]
		if state == nil && d.newestLive[group] == 0 { // it has never had a leader
			continue
		}
		if state == nil {
			return fmt.Errorf("group %d has streams, but no state", group)
		}
		a := state.Applied()
		taken := &checkpoint{group: group, before: d, local: state}
		taken.position = archive.Position{Index: a.Index, Term: a.Term, Time: a.Time}
		taken.streams, err = readStreams(state)
		if err != nil {
			return fmt.Errorf("group %d: %w", group, err)
		}
		c.taken[group] = taken
	}
	chosen, _ := chooseCopies(c.taken, d, d) // nothing is stale, because the directory has not changed
	if err := c.completeManifest(chosen, d); err != nil {
		return fmt.Errorf("%w; choose another moment", err)
	}
	return c.Write(ctx, w)
}

// CheckMoves returns an error if a stream is not in the group that group 0 names. That happens if the groups have stopped on
// different sides of a move, because the clocks of their leaders differ.
func CheckMoves(states map[uint32]*storage.Store) error {
	d, err := directoryOf(states[replication.Metadata])
	if err != nil {
		return err
	}
	for group, state := range states {
		streams, err := readStreams(state)
		if err != nil {
			return fmt.Errorf("group %d: %w", group, err)
		}
		for _, s := range streams {
			if s.State != copyPartial && d.streams[s.Row.ID].group == group {
				delete(d.streams, s.Row.ID)
			}
		}
	}
	for _, missing := range d.streams {
		if missing.isLive {
			return errors.New("a stream has moved at that very moment; choose a moment 0.2 s earlier or later")
		}
	}
	return nil
}
