package backup

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/holdfast-mq/holdfast/node/backup/archive"
	"github.com/holdfast-mq/holdfast/node/host/task"
	"github.com/holdfast-mq/holdfast/replication"
	"github.com/holdfast-mq/holdfast/storage"
	"github.com/holdfast-mq/holdfast/storage/record"
)

const (
	// captureTimeout bounds the wait for leaders, and for the holders to catch up with them.
	captureTimeout = 30 * time.Second
	captureRetry   = 250 * time.Millisecond
)

// A Capture is the content of one backup: a checkpoint of each stream group.
type Capture struct {
	manifest archive.Manifest
	metadata []record.MetaWrite     // the rows of group 0 that a new cluster needs
	taken    map[uint32]*checkpoint // by the group's number in the source cluster
	lost     chan error             // receives why a holder dropped its checkpoint
}

// Release removes the checkpoints, even if ctx has ended.
func (c *Capture) Release(ctx context.Context) {
	var all errgroup.Group
	for _, taken := range c.taken {
		all.Go(func() error {
			taken.release(ctx)
			return nil
		})
	}
	_ = all.Wait() // none fails
}

func (c *Capture) noteLoss(err error) {
	select {
	case c.lost <- err:
	default:
	}
}

// orderedCheckpoints returns the checkpoints in the order of the archive, whose stream groups are numbered from 1 without
// gaps.
func (c *Capture) orderedCheckpoints() []*checkpoint {
	return slices.SortedFunc(maps.Values(c.taken), func(a, b *checkpoint) int { return cmp.Compare(a.group, b.group) })
}

// Capture takes checkpoints that hold everything acknowledged before the call. It tries again after an election.
func (s *Source) Capture(ctx context.Context) (*Capture, error) {
	switch {
	case s.host.ClusterID() == "":
		return nil, errors.New("this node has not joined a cluster yet; wait until it is ready, or use another node")
	case s.view.Restoring() && s.view.Layout().Placed: // some parts may be missing
		return nil, errors.New("the restored cluster is not open yet; wait until it is ready")
	}
	ctx, cancel := context.WithTimeout(ctx, captureTimeout)
	defer cancel()
	var c *Capture
	var err error
	began := time.Now().UTC()
	task.Every(ctx, captureRetry, func() bool {
		c = &Capture{taken: make(map[uint32]*checkpoint), lost: make(chan error, 1)}
		failure := s.tryCapture(ctx, c)
		if failure == nil || err == nil || ctx.Err() == nil { // an attempt that the timeout interrupted explains less
			err = failure
		}
		if failure != nil {
			c.Release(ctx)
		}
		return failure != nil && !errors.Is(failure, record.ErrDamaged)
	})
	if err != nil {
		return nil, fmt.Errorf("%w; check \"holdfast cluster status\", or use another node", err)
	}
	c.manifest.Created = began
	c.manifest.Warnings = s.differenceWarnings(c)
	return c, nil
}

// tryCapture takes a checkpoint of every group, and again of those that a stream has moved to meanwhile. It reads group 0
// last, so that its stream IDs and its feature level cover everything in the other groups.
func (s *Source) tryCapture(ctx context.Context, c *Capture) error {
	first, err := s.readDirectory(ctx)
	if err != nil {
		return err
	}
	now, stale := first, first.groupsInUse()
	for {
		if err := s.takeCheckpoints(ctx, c, stale, now); err != nil {
			return err
		}
		now, err = s.readDirectory(ctx)
		if err != nil {
			return err
		}
		var chosen map[record.StreamID]*streamCopy
		chosen, stale = chooseCopies(c.taken, first, now)
		if len(stale) > 0 {
			continue
		}
		c.manifest = archive.Manifest{
			Cluster: s.host.ClusterID(), Node: s.cfg.NodeID, Version: s.cfg.Version, FeatureLevel: s.view.Level(),
			RowFormat: storage.FormatVersion,
		}
		return c.completeManifest(chosen, now)
	}
}

// takeCheckpoints takes or replaces the checkpoints of some groups, all at once.
func (s *Source) takeCheckpoints(ctx context.Context, c *Capture, groups []uint32, before *directory) error {
	taken := make([]*checkpoint, len(groups))
	var all errgroup.Group
	for i, group := range groups {
		old := c.taken[group]
		all.Go(func() (err error) {
			if old != nil {
				old.release(ctx)
			}
			taken[i], err = s.takeCheckpoint(ctx, checkpoint{group: group}, c.noteLoss)
			if err != nil {
				return fmt.Errorf("group %d: %w", group, err)
			}
			return nil
		})
	}
	err := all.Wait()
	for _, t := range taken {
		if t != nil {
			t.before, c.taken[t.group] = before, t
		}
	}
	return err
}

// completeManifest completes the manifest, and derives the rows of group 0 and each checkpoint's omissions from the
// chosen copies.
func (c *Capture) completeManifest(chosen map[record.StreamID]*streamCopy, now *directory) error {
	if err := checkPartners(chosen, now); err != nil {
		return err
	}
	c.manifest.Groups = []archive.Position{now.position}
	var rows []record.StreamRow
	for i, taken := range c.orderedCheckpoints() {
		c.manifest.Groups = append(c.manifest.Groups, taken.position)
		for j := range taken.streams {
			s := &taken.streams[j]
			if chosen[s.Row.ID] != s {
				taken.omit = append(taken.omit, s.Row.ID)
				continue
			}
			s.Row.Group = uint32(i + 1)
			rows = append(rows, s.Row)
			if s.Row.Phase == record.StreamLive {
				c.manifest.Streams++
				c.manifest.Messages += s.Messages
			}
		}
	}
	for len(c.manifest.Groups) <= now.cluster.Groups { // a cluster has at least --groups groups
		c.manifest.Groups = append(c.manifest.Groups, archive.Position{})
	}
	if now.isPlaced() {
		c.manifest.MinGroups, c.manifest.Copies = now.cluster.Groups, now.cluster.Copies
	}
	c.metadata = now.rows
	c.manifest.RestoredFrom = now.ancestors()
	for _, row := range rows {
		value, err := json.Marshal(row)
		if err != nil {
			return err
		}
		key := replication.StreamKey(strings.ReplaceAll(row.Account, "/", "%2F"), row.Name)
		c.metadata = append(c.metadata, record.MetaWrite{Key: key, Value: value})
	}
	return checkClaims(rows, now.streams)
}
