package frontend

import (
	"bytes"
	"cmp"
	"context"
	"encoding/binary"
	"encoding/gob"
	"encoding/json"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"sync"
	"time"

	"github.com/holdfast-mq/holdfast/ingress/hub"
	"github.com/holdfast-mq/holdfast/ingress/jsapi"
	"github.com/holdfast-mq/holdfast/node/cluster"
	"github.com/holdfast-mq/holdfast/node/config"
	"github.com/holdfast-mq/holdfast/node/host/task"
	"github.com/holdfast-mq/holdfast/replication"
)

// A caller makes the calls to other nodes that ingress needs. It implements ports.Peers.
type caller struct {
	cfg   *config.Settings
	host  *replication.Host
	view  *cluster.View
	hub   *hub.Hub
	tasks *task.Group
}

const (
	// successorPoll is the pause between two calls of CallClaim.
	successorPoll = 5 * time.Millisecond
	// successorTimeout is how long a former leader waits for any leader to be known, and for one call.
	successorTimeout = time.Second
)

// claimRequest is the payload of CallClaim. The reply is "true" or "false".
type claimRequest struct {
	Term  uint64 `json:"term"`
	Pulls bool   `json:"pulls"`
}

// AwaitSuccessor implements ports.Peers.
func (c *caller) AwaitSuccessor(ctx context.Context, group uint32, term uint64, pulls bool) error {
	payload, err := json.Marshal(claimRequest{Term: term, Pulls: pulls})
	if err != nil {
		return err
	}
	serves, reached := false, time.Now()
	task.Every(ctx, successorPoll, func() bool {
		leader, _ := c.view.Leader(group)
		if leader == "" {
			return c.tasks.Context().Err() == nil && time.Since(reached) < successorTimeout
		}
		call, cancel := context.WithTimeout(ctx, successorTimeout)
		defer cancel()
		reply, err := c.host.Transport().Call(call, leader, group, cluster.CallClaim, payload)
		if err == nil {
			serves, reached = string(reply) == "true", time.Now()
		}
		return !serves && time.Since(reached) < successorTimeout
	})
	if !serves {
		return fmt.Errorf("group %d: %w", group, cmp.Or(ctx.Err(), errNoSuccessor))
	}
	return nil
}

var errNoSuccessor = errors.New("no leader can be reached")

// announceTimeout bounds the delay that an unreachable voter adds to a transfer. The leader still serves meanwhile.
const announceTimeout = 200 * time.Millisecond

// AnnounceHandover implements ports.Peers. A voter that misses the announcement rejects the publishes later.
func (c *caller) AnnounceHandover(ctx context.Context, group uint32, page []byte) {
	ctx, cancel := context.WithTimeout(ctx, announceTimeout)
	defer cancel()
	var wg sync.WaitGroup
	for _, m := range c.view.Members(group) {
		if m.Voter && m.Node != c.cfg.NodeID {
			wg.Go(func() { _, _ = c.host.Transport().Call(ctx, m.Node, group, cluster.CallHandover, page) })
		}
	}
	wg.Wait()
}

// PassHandover implements ports.Peers.
func (c *caller) PassHandover(ctx context.Context, group uint32, page []byte) error {
	return c.callLeader(ctx, group, cluster.CallHandover, page)
}

// callLeader sends a page to the successor in a planned transfer.
func (c *caller) callLeader(ctx context.Context, group uint32, kind uint8, page []byte) error {
	leader, _ := c.view.Leader(group)
	if leader == "" {
		return errNoSuccessor
	}
	ctx, cancel := context.WithTimeout(ctx, successorTimeout)
	defer cancel()
	_, err := c.host.Transport().Call(ctx, leader, group, kind, page)
	return err
}

const (
	// receivedTimeout bounds CallReceived, so that a partitioned node does not delay the replies of the others.
	receivedTimeout = time.Second
	// workersRetry is the pause before a node that could not be reached is asked again.
	workersRetry = 250 * time.Millisecond
	// workersTimeout bounds one call.
	workersTimeout = 5 * time.Second
)

// clientNodes returns the nodes to which the clients of a group may be connected.
func (c *caller) clientNodes(group uint32) []replication.Member {
	if c.view.Layout().Placed {
		group = replication.Metadata
	}
	return c.view.Members(group)
}

// AskLeader implements ports.Peers.
func (c *caller) AskLeader(ctx context.Context, group uint32, query []byte) ([]byte, error) {
	leader, _ := c.view.Leader(group)
	if leader == "" {
		return nil, errNoSuccessor
	}
	return c.host.Transport().Call(ctx, leader, group, cluster.CallQuery, query)
}

// CollectWorkers implements ports.Peers. A partitioned node is retried until it is back or is no
// longer a member, because its clients have lost their pulls too.
func (c *caller) CollectWorkers(ctx context.Context, group uint32, page func([]byte)) {
	ask := func(id string) error {
		// Each attempt is a new round, so a page whose reply was lost is sent again.
		payload := binary.BigEndian.AppendUint64(nil, rand.Uint64()) //nolint:gosec // not a secret
		for {
			call, cancel := context.WithTimeout(ctx, workersTimeout)
			reply, err := c.host.Transport().Call(call, id, group, cluster.CallWorkers, payload)
			cancel()
			if err != nil || len(reply) == 0 {
				return err
			}
			page(reply)
		}
	}
	var wg sync.WaitGroup
	for _, m := range c.clientNodes(group) {
		wg.Go(func() {
			task.Every(ctx, workersRetry, func() bool {
				return ask(m.Node) != nil &&
					slices.ContainsFunc(c.clientNodes(group), func(o replication.Member) bool { return o.Node == m.Node })
			})
		})
	}
	wg.Wait()
}

// AskReceived implements ports.Peers.
func (c *caller) AskReceived(ctx context.Context, group uint32, page []byte) [][]byte {
	ctx, cancel := context.WithTimeout(ctx, receivedTimeout)
	defer cancel()
	members := c.clientNodes(group)
	replies := make([][]byte, len(members))
	var wg sync.WaitGroup
	for i, m := range members {
		if m.Node != c.cfg.NodeID {
			// Without a reply, the deliveries wait for their acks.
			wg.Go(func() { replies[i], _ = c.host.Transport().Call(ctx, m.Node, group, cluster.CallReceived, page) })
		}
	}
	wg.Wait()
	return slices.DeleteFunc(replies, func(reply []byte) bool { return len(reply) == 0 })
}

// CallMover implements ports.Peers.
func (c *caller) CallMover(ctx context.Context, group uint32, step []byte) ([]byte, error) {
	return c.view.CallMover(ctx, group, cluster.CallMoveStep, step)
}

// PassWorkers implements ports.Peers.
func (c *caller) PassWorkers(ctx context.Context, group uint32, page []byte) error {
	return c.callLeader(ctx, group, cluster.CallWake, page)
}

// RelayGets implements ports.Peers.
func (c *caller) RelayGets(ctx context.Context, leader string, group uint32, page []byte) error {
	_, err := c.host.Transport().Call(ctx, leader, group, cluster.CallGets, page)
	return err
}

// apiStatsTimeout bounds how long account info waits for another node's counts.
const apiStatsTimeout = 250 * time.Millisecond

// PeerAPIStats implements ports.Peers. It runs on the metadata leader, and leaves out the nodes that
// are not in contact or do not reply.
func (c *caller) PeerAPIStats(ctx context.Context, account string) jsapi.APIStats {
	ctx, cancel := context.WithTimeout(ctx, apiStatsTimeout)
	defer cancel()
	peers := make(map[string]*jsapi.APIStats)
	var calls sync.WaitGroup
	g := c.host.Group(replication.Metadata)
	for _, m := range cluster.ReplicaStates(g, g.Status().Members, 0) {
		if m.Node == c.cfg.NodeID || peers[m.Node] != nil || m.Contact < 0 || m.Contact > cluster.SurveyTimeout {
			continue
		}
		stats := new(jsapi.APIStats)
		peers[m.Node] = stats
		calls.Go(func() {
			b, err := c.host.Transport().Call(ctx, m.Node, replication.Metadata, cluster.CallAPIStats, []byte(account))
			if err == nil {
				_ = json.Unmarshal(b, stats) // an unreadable reply counts nothing
			}
		})
	}
	calls.Wait()
	var sum jsapi.APIStats
	for _, stats := range peers {
		sum.Total += stats.Total
		sum.Errors += stats.Errors
	}
	return sum
}

// PauseClient implements ports.Peers. It notifies every hub, because the client may be connected to any.
// If a node misses the call, its client's publishes are rejected for overload instead.
func (c *caller) PauseClient(ctx context.Context, account, inbox string, issued time.Time, d time.Duration) {
	p := hub.ClientPause{Account: account, Inbox: inbox, From: c.cfg.NodeID, Issued: issued.UnixNano(), For: d}
	c.hub.PauseClient(p)
	peers, err := c.hub.RouteNames()
	var body bytes.Buffer
	if err != nil || len(peers) == 0 || gob.NewEncoder(&body).Encode(p) != nil {
		return
	}
	ctx, cancel := context.WithTimeout(ctx, time.Second)
	defer cancel()
	var wg sync.WaitGroup
	for _, id := range peers {
		wg.Go(func() {
			_, _ = c.host.Transport().Call(ctx, id, replication.Metadata, cluster.CallPauseClient, body.Bytes())
		})
	}
	wg.Wait()
}
