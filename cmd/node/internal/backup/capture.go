package backup

import (
	"context"
	"errors"
	"fmt"
	"time"

	"go.uber.org/zap"
	"golang.org/x/sync/errgroup"

	"github.com/holdfast-mq/holdfast/cmd/internal/archive"
	"github.com/holdfast-mq/holdfast/cmd/node/internal/cluster"
	"github.com/holdfast-mq/holdfast/cmd/node/internal/task"
	"github.com/holdfast-mq/holdfast/replication"
	"github.com/holdfast-mq/holdfast/replication/transport"
	"github.com/holdfast-mq/holdfast/storage"
	"github.com/holdfast-mq/holdfast/storage/record"
)

const (
	// captureTimeout bounds the wait for leaders, and for this node to catch up with them.
	captureTimeout = 30 * time.Second
	captureRetry   = 250 * time.Millisecond
)

// A Capture is the content of one backup: a checkpoint of each of this node's replicas.
type Capture struct {
	log      *zap.Logger
	manifest archive.Manifest
	groups   []checkpoint
	metadata []record.MetaWrite // the rows of group 0 that a new cluster needs
}

// checkpoint is a storage.Checkpoint that can be released more than once.
type checkpoint struct{ files *storage.Checkpoint }

func (c *checkpoint) read(f func(*storage.Store) error) error {
	s, err := c.files.Open()
	if err != nil {
		return err
	}
	return errors.Join(f(s), s.Close())
}

func (c *checkpoint) release(log *zap.Logger) {
	if c.files == nil {
		return
	}
	if err := c.files.Close(); err != nil {
		log.Warn("cannot remove the checkpoint of a backup; the next start removes it", zap.Error(err))
	}
	c.files = nil
}

// Release removes the checkpoints.
func (c *Capture) Release() {
	for i := range c.groups {
		c.groups[i].release(c.log)
	}
}

// Capture takes checkpoints that hold everything acknowledged before the call. It tries again after an election.
func (s *Source) Capture(ctx context.Context) (*Capture, error) {
	if s.host.ClusterID() == "" {
		return nil, errors.New("this node has not joined a cluster yet; wait until it is ready, or use another node")
	}
	ctx, cancel := context.WithTimeout(ctx, captureTimeout)
	defer cancel()
	var c *Capture
	var err error
	began := time.Now().UTC()
	task.Every(ctx, captureRetry, func() bool {
		c = &Capture{log: s.log, groups: make([]checkpoint, len(s.host.Groups()))}
		failure := s.tryCapture(ctx, c)
		if failure == nil || err == nil || ctx.Err() == nil { // an attempt that the timeout interrupted explains less
			err = failure
		}
		if failure != nil {
			c.Release()
		}
		return failure != nil && !errors.Is(failure, record.ErrDamaged)
	})
	if err != nil {
		return nil, fmt.Errorf("%w; check \"holdfast cluster status\", or use another node", err)
	}
	c.manifest.Created = began
	return c, nil
}

func (s *Source) tryCapture(ctx context.Context, c *Capture) error {
	streamGroups := s.host.Groups()[1:]
	if err := eachGroup(streamGroups, func(g *replication.Group) error { return s.awaitAcknowledged(ctx, g) }); err != nil {
		return err
	}
	take := func(g *replication.Group) (err error) {
		c.groups[g.ID()].files, err = g.Reader().Checkpoint()
		return err
	}
	if err := eachGroup(streamGroups, take); err != nil {
		return err
	}
	// Group 0 comes last, so that its stream IDs and its feature level cover everything in the other groups.
	err := eachGroup(s.host.Groups()[:1], func(g *replication.Group) error {
		if err := s.view.ReadIndex(ctx, g.ID()); err != nil {
			return err
		}
		return take(g)
	})
	if err != nil {
		return err
	}
	c.manifest = archive.Manifest{
		Cluster: s.host.ClusterID(), Node: s.cfg.NodeID, Version: s.cfg.Version, FeatureLevel: s.view.Level(),
		RowFormat: storage.FormatVersion,
	}
	for _, g := range c.groups {
		a := g.files.Applied()
		c.manifest.Groups = append(c.manifest.Groups, archive.Position{Index: a.Index, Term: a.Term, Time: a.Time})
	}
	return s.captureDirectory(ctx, c)
}

// eachGroup calls f for all groups at once, and returns the first error.
func eachGroup(groups []*replication.Group, f func(*replication.Group) error) error {
	var all errgroup.Group
	for _, g := range groups {
		all.Go(func() error {
			if err := f(g); err != nil {
				return fmt.Errorf("group %d: %w", g.ID(), err)
			}
			return nil
		})
	}
	return all.Wait()
}

// awaitAcknowledged returns when this replica has applied everything that the leader has acknowledged. The leader's
// applied index alone would miss publishes at the level "leader", which are acknowledged before they commit.
func (s *Source) awaitAcknowledged(ctx context.Context, g *replication.Group) error {
	status := g.Status()
	switch {
	case status.Damage != nil:
		return fmt.Errorf("%w: this node's replica is out of service", record.ErrDamaged)
	case status.Leader == "":
		return errors.New("there is no leader")
	}
	ctx, cancel := context.WithTimeout(ctx, cluster.ChangeTimeout)
	defer cancel()
	_, err := s.host.Transport().Call(ctx, status.Leader, g.ID(), cluster.CallBarrier, nil)
	if errors.Is(err, transport.ErrRefused) {
		return fmt.Errorf("its leader %s rejected the request, as releases without backups do: %w", status.Leader, err)
	}
	if err == nil {
		err = s.view.ReadIndex(ctx, g.ID())
	}
	if err != nil {
		return fmt.Errorf("cannot catch up with the leader %s: %w", status.Leader, err)
	}
	return nil
}

// onBarrier serves CallBarrier.
func (s *Source) onBarrier(ctx context.Context, _ string, group uint32, _ []byte) ([]byte, error) {
	g := s.host.Group(group)
	if g == nil {
		return nil, record.ErrNotFound
	}
	t := g.Term()
	if t == nil {
		return nil, record.ErrNotLeader
	}
	return nil, t.Barrier(ctx)
}
