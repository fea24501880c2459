package backup

import (
	"context"
	"crypto/rand"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/holdfast-mq/holdfast/node/backup/archive"
	"github.com/holdfast-mq/holdfast/node/backup/shipping"
	"github.com/holdfast-mq/holdfast/node/cluster"
	"github.com/holdfast-mq/holdfast/node/host/task"
	"github.com/holdfast-mq/holdfast/node/verify"
	"github.com/holdfast-mq/holdfast/replication/transport"
	"github.com/holdfast-mq/holdfast/storage"
	"github.com/holdfast-mq/holdfast/storage/record"
)

// closeTimeout bounds the wait for a holder to remove a checkpoint. One that is not reached lets it expire.
const closeTimeout = 2 * time.Second

var errNoHolder = errors.New("no node with a replica is known")

// A checkpoint is the state of one stream group at one instant. Its files stay on the node that holds the replica.
type checkpoint struct {
	group    uint32
	position archive.Position
	streams  []streamCopy
	// before is the directory as it was read before the checkpoint was taken, and after the backup began.
	before *directory
	// omit are the streams that the backup takes from another group, or not at all.
	omit []record.StreamID

	// isBase is set for the base of a continuous archive, which has every row, and head in place of position.
	isBase bool
	head   shipping.BaseHead
	// local is the state if no holder has it; see WriteStates.
	local *storage.Store

	calls       *transport.Transport
	node, token string
	page        uint64 // the next one to read
	stopKeeping func()
}

// takeCheckpoint takes the checkpoint that wanted describes on the first holder that can. lost is called if the holder
// drops it.
func (s *Source) takeCheckpoint(ctx context.Context, wanted checkpoint, lost func(error)) (*checkpoint, error) {
	var failures []error
	holders := s.holdersOf(wanted.group)
	if wanted.isBase { // nobody would read a warning, so avoid a replica that is known to differ
		outcomes := verify.ReadOutcomes(s.view)
		holders = slices.DeleteFunc(holders, func(node string) bool { return outcomes.Differs(wanted.group, node) })
		if len(holders) == 0 {
			holders = s.holdersOf(wanted.group)
		}
	}
	for _, node := range holders {
		c := new(wanted)
		c.calls, c.node = s.host.Transport(), node
		c.token, c.stopKeeping = rand.Text(), func() {}
		err := c.openOnHolder(ctx, lost)
		if err == nil {
			return c, nil
		}
		c.release(ctx)
		failures = append(failures, err)
		if ctx.Err() != nil {
			break
		}
	}
	if len(failures) == 0 {
		return nil, errNoHolder
	}
	return nil, failures[0]
}

// holdersOf returns the nodes to ask for a checkpoint, the best first: this node, the voters that follow, the leader, and
// then those that seem to be down.
func (s *Source) holdersOf(group uint32) []string {
	var nodes []string
	for _, m := range s.view.Members(group) {
		if m.Voter && m.Node != s.cfg.NodeID {
			nodes = append(nodes, m.Node)
		}
	}
	leader, _ := s.view.Leader(group)
	live := s.view.Peers.Live()
	rank := func(node string) int {
		switch {
		case !slices.Contains(live, node):
			return 2
		case node == leader:
			return 1
		}
		return 0
	}
	slices.SortStableFunc(nodes, func(a, b string) int { return rank(a) - rank(b) })
	if s.host.Group(group) == nil {
		return nodes
	}
	if layout := s.view.Layout(); layout.Placed && !slices.Contains(layout.Desired(group).Voters, s.cfg.NodeID) {
		return append(nodes, s.cfg.NodeID)
	}
	return append([]string{s.cfg.NodeID}, nodes...)
}

func (c *checkpoint) openOnHolder(ctx context.Context, lost func(error)) error {
	reply, err := c.callHolder(ctx, request{Op: opOpen})
	if err != nil {
		return err
	}
	var position any = &c.position
	if c.isBase {
		position = &c.head
	}
	if err := json.Unmarshal(reply, position); err != nil {
		return err
	}
	keeper := task.NewGroup(ctx)
	keeper.Go(func(ctx context.Context) { c.keepAlive(ctx, lost) })
	c.stopKeeping = func() {
		keeper.Cancel()
		keeper.Wait()
	}
	return c.readSeries(ctx, func(_, value []byte) error {
		c.streams = append(c.streams, streamCopy{})
		return json.Unmarshal(value, &c.streams[len(c.streams)-1])
	})
}

// keepAlive prevents the expiry of the checkpoint until ctx ends.
func (c *checkpoint) keepAlive(ctx context.Context, lost func(error)) {
	task.Every(ctx, keepInterval, func() bool {
		err := c.callWithRetries(ctx, request{Op: opKeep}, nil)
		if err != nil && ctx.Err() == nil {
			lost(err)
		}
		return err == nil
	})
}

// exportRows calls put for every row, except those of the streams in c.omit.
func (c *checkpoint) exportRows(ctx context.Context, put func(key, value []byte) error) error {
	if c.local != nil {
		return c.local.ExportStreams(c.omit, put)
	}
	if err := c.callWithRetries(ctx, request{Op: opExport, Omit: c.omit}, nil); err != nil {
		return err
	}
	return c.readSeries(ctx, put)
}

// readSeries reads pages up to the next empty one.
func (c *checkpoint) readSeries(ctx context.Context, put func(key, value []byte) error) error {
	for {
		var page []byte
		if err := c.callWithRetries(ctx, request{Op: opRead, Page: c.page}, &page); err != nil {
			return err
		}
		c.page++
		if len(page) == 0 {
			return nil
		}
		if err := shipping.EachRow(page, put); err != nil {
			return err
		}
	}
}

// release has the holder remove the checkpoint, even if ctx has ended. It may be called more than once.
func (c *checkpoint) release(ctx context.Context) {
	if c.stopKeeping == nil {
		return
	}
	c.stopKeeping()
	c.stopKeeping = nil
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), closeTimeout)
	defer cancel()
	_, _ = c.callHolder(ctx, request{Op: opClose})
}

// callWithRetries repeats a call that does not reach the holder, for as long as the holder would keep the checkpoint.
func (c *checkpoint) callWithRetries(ctx context.Context, r request, reply *[]byte) error {
	limited, cancel := context.WithTimeout(ctx, exportExpiry)
	defer cancel()
	var page []byte
	var err error
	task.Every(limited, cluster.FastTick, func() bool {
		page, err = c.callHolder(limited, r)
		_, rejected := errors.AsType[*transport.RemoteError](err)
		return err != nil && !rejected
	})
	if ctx.Err() != nil {
		return context.Cause(ctx)
	}
	if err != nil {
		return fmt.Errorf("group %d: %w", c.group, err)
	}
	if reply != nil {
		*reply = page
	}
	return nil
}

func (c *checkpoint) callHolder(ctx context.Context, r request) ([]byte, error) {
	r.Token, r.Base = c.token, c.isBase
	payload, err := json.Marshal(r)
	if err != nil {
		return nil, err
	}
	return c.calls.Call(ctx, c.node, c.group, cluster.CallCheckpoint, payload)
}
