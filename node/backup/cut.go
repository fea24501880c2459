package backup

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/holdfast-mq/holdfast/node/backup/shipping"
	"github.com/holdfast-mq/holdfast/node/cluster"
	"github.com/holdfast-mq/holdfast/replication"
	"github.com/holdfast-mq/holdfast/replication/clock"
	"github.com/holdfast-mq/holdfast/storage/record"
)

// applyTimeout bounds a leader's wait for its proposals. After it, the leader reports what it has applied, so that a slow
// group is still archived. Its other entries come with the next cut.
const applyTimeout = cluster.CallTimeout / 2

// CheckArchive returns an error unless an archiver may read from this node. clusterID is the one that it expects, if any.
func (s *Source) CheckArchive(clusterID string) error {
	switch own := s.host.ClusterID(); {
	case own == "" || s.view.Restoring() || s.view.Outdated():
		return errors.New("this node's cluster is not open yet; wait until it is ready")
	case clusterID != "" && clusterID != own:
		return fmt.Errorf("this node belongs to the cluster %s; give only addresses of one cluster", own)
	}
	return nil
}

// Cut asks every leader for its position, between two reads of group 0 that have the same groups and count of moves.
func (s *Source) Cut(ctx context.Context) (*shipping.Cut, error) {
	for {
		cut, err := s.tryCut(ctx)
		if cut != nil || err != nil {
			return cut, err
		}
	}
}

// tryCut returns nil if a stream has moved meanwhile, or if the clock's offset has changed.
func (s *Source) tryCut(ctx context.Context) (*shipping.Cut, error) {
	before, err := s.readDirectory(ctx)
	if err != nil {
		return nil, err
	}
	began, offset := s.host.ArchiveTime()
	cut := &shipping.Cut{
		Cluster: s.host.ClusterID(), Began: began, ClockOffset: &offset, Moves: before.moveCount(),
		Predecessors: before.predecessors(), IsRestored: len(before.ancestors()) > 0,
		Nodes: slices.Sorted(maps.Keys(s.view.Configured())),
	}
	positions := make([]datedPosition, len(before.groups))
	var all sync.WaitGroup
	for i, group := range before.groups {
		all.Go(func() { positions[i], _ = s.leaderPosition(ctx, group) }) // the zero value stands for no leader
	}
	all.Wait()
	// Group 0 comes last, so that its stream IDs and its feature level cover everything in the other groups.
	metadata, err := s.leaderPosition(ctx, replication.Metadata)
	if err != nil {
		return nil, fmt.Errorf("group 0: %w", err)
	}
	ended, offsetAtEnd := s.host.ArchiveTime()
	cut.Ended = latestReading(ended, slices.Concat(positions, []datedPosition{metadata}))
	after, err := s.readDirectory(ctx)
	if err != nil || offsetAtEnd != offset || after.moveCount() != cut.Moves || !slices.Equal(after.groups, before.groups) {
		return nil, err
	}
	cut.FeatureLevel = after.cluster.Feature
	cut.Groups = map[uint32]shipping.Position{replication.Metadata: metadata.Position}
	for i, group := range before.groups {
		positions[i].Directory = before.newestLive[group] // the position includes these streams
		if positions[i].Index == 0 {
			positions[i].Directory = after.newestLive[group] // an earlier position must include these
		}
		cut.Groups[group] = positions[i].Position
	}
	return cut, nil
}

// A datedPosition is a leader's reply. Time is later than each of its entries.
type datedPosition struct {
	shipping.Position
	Time time.Time `json:"time"`
}

// latestReading returns the latest of the nodes' archive times, which differ by the delays of heartbeats. It ignores a
// leader that has not yet learned of a correction of the clock.
func latestReading(own time.Time, positions []datedPosition) time.Time {
	latest := own
	for _, position := range positions {
		if position.Time.After(latest) && position.Time.Sub(own) <= clock.DefaultTolerance {
			latest = position.Time
		}
	}
	return latest
}

func (s *Source) leaderPosition(ctx context.Context, group uint32) (position datedPosition, err error) {
	leader, _ := s.view.Leader(group)
	if leader == "" {
		return position, errors.New("there is no leader")
	}
	ctx, cancel := context.WithTimeout(ctx, cluster.CallTimeout)
	defer cancel()
	reply, err := s.host.Transport().Call(ctx, leader, group, cluster.CallArchive, nil)
	if err == nil {
		err = json.Unmarshal(reply, &position)
	}
	return position, err
}

// replyPosition returns the position of a group that this node leads.
func replyPosition(ctx context.Context, g *replication.Group) ([]byte, error) {
	term := g.Term()
	if term == nil {
		return nil, record.ErrNotLeader
	}
	// The ack level "leader" confirms a message before it is applied. A barrier would add an fsync to the group's commits.
	ctx, cancel := context.WithTimeout(ctx, applyTimeout)
	defer cancel()
	lagging := term.Settle(ctx) != nil
	applied := g.Reader().Applied()
	if err := term.Check(); err != nil { // after the read, so that no other leader has confirmed anything before it
		return nil, err
	}
	position := shipping.Position{Index: applied.Index, Fence: shipping.FenceOf(applied.Fence), Lagging: lagging}
	return json.Marshal(datedPosition{position, term.ArchiveTime()})
}
