package ingresstest

import (
	"context"
	"slices"
	"strings"
	"time"

	"github.com/holdfast-mq/holdfast/ingress"
	"github.com/holdfast-mq/holdfast/ingress/jsapi"
	"github.com/holdfast-mq/holdfast/ingress/ports"
	"github.com/holdfast-mq/holdfast/ingress/ports/scope"
	"github.com/holdfast-mq/holdfast/storage/record"
)

// member is the surroundings of a Node. Its calls between nodes reach the other servers of the Cluster.
type member struct {
	Alone
	node *Node
}

// reachable returns the nodes that n can call, itself included, in the order in which they were added.
func (n *Node) reachable() []*Node {
	if n.crashed.Load() {
		return nil
	}
	n.mu.Lock()
	defer n.mu.Unlock()
	return slices.DeleteFunc(slices.Clone(n.nodes), func(other *Node) bool { return other.crashed.Load() })
}

func (n *Node) peers() []*Node {
	return slices.DeleteFunc(n.reachable(), func(other *Node) bool { return other == n })
}

func (m member) RepliesWithoutLeader() bool { return slices.Index(m.node.reachable(), m.node) == 0 }

func (n *Node) serverNamed(name string) (*ingress.Server, error) {
	for _, other := range n.reachable() {
		if other.Name == name {
			return other.Server, nil
		}
	}
	return nil, record.ErrNotLeader
}

func (n *Node) leaderName(group uint32) string {
	name, _ := n.metaView().GroupLeader(group)
	return name
}

// ReadIndex need not wait, because all nodes share one store.
func (m member) ReadIndex(context.Context, uint32) error {
	if m.node.DirectoryLags.Load() {
		return record.ErrNotLeader
	}
	return nil
}

func (m member) DescribeFromLeader(_ context.Context, group uint32) *jsapi.ClusterInfo {
	return &jsapi.ClusterInfo{Leader: m.node.leaderName(group)}
}

// Subscribed knows the servers' subscriptions to acks. Any other subject has a subscriber unless the test has removed it.
func (m member) Subscribed(_, subject string) bool {
	if !strings.HasPrefix(subject, "$JS.ACK.") {
		return m.node.Hub.Leaf.Interest(subject, time.Time{})
	}
	return slices.ContainsFunc(m.node.reachable(), func(other *Node) bool { return other.Hub.Client.subscribes(subject) })
}

func (m member) AskLeader(_ context.Context, group uint32, query []byte) ([]byte, error) {
	leader, err := m.node.serverNamed(m.node.leaderName(group))
	if err != nil {
		return nil, err
	}
	return leader.ServeQuery(group, query)
}

func (m member) AskReceived(_ context.Context, group uint32, page []byte) (replies [][]byte) {
	for _, peer := range m.node.peers() {
		if reply, _ := peer.Server.CountReceived(group, page); len(reply) > 0 {
			replies = append(replies, reply)
		}
	}
	return replies
}

func (m member) AwaitSuccessor(ctx context.Context, group uint32, term uint64, pulls bool) error {
	for {
		leader, err := m.node.serverNamed(m.node.leaderName(group))
		if err == nil && leader.Claim(group, term, pulls) {
			return nil
		}
		if !scope.Sleep(ctx, time.Millisecond) {
			return ctx.Err()
		}
	}
}

func (m member) CallMover(ctx context.Context, group uint32, step []byte) ([]byte, error) {
	leader, err := m.node.serverNamed(m.node.leaderName(group))
	if err != nil {
		return nil, err
	}
	mover, err := leader.Mover(group)
	if err != nil {
		return nil, err
	}
	return mover.Serve(ctx, step)
}

func (m member) CollectWorkers(ctx context.Context, group uint32, each func([]byte)) {
	const retryEvery = 250 * time.Millisecond
	collect := func(other *Node) (finished bool) {
		round := m.node.workerRounds.Add(1)
		for !other.crashed.Load() {
			page, err := other.Server.Workers(group, round)
			if page == nil {
				return err == nil
			}
			each(page)
		}
		return true
	}
	remaining := slices.DeleteFunc(m.node.reachable(), collect)
	for len(remaining) > 0 && scope.Sleep(ctx, retryEvery) {
		remaining = slices.DeleteFunc(remaining, collect)
	}
}

func (m member) PassWorkers(_ context.Context, group uint32, page []byte) error {
	leader, err := m.node.serverNamed(m.node.leaderName(group))
	if err != nil {
		return err
	}
	return leader.WakeWorkers(group, page)
}

func (m member) PeerAPIStats(_ context.Context, account string) (sum jsapi.APIStats) {
	for _, peer := range m.node.peers() {
		stats := peer.Server.APIStats(account)
		sum.Total += stats.Total
		sum.Errors += stats.Errors
	}
	return sum
}

func (m member) RelayGets(_ context.Context, node string, group uint32, page []byte) error {
	server, err := m.node.serverNamed(node)
	if err != nil {
		return err
	}
	return server.ServeGets(group, page) //nolint:contextcheck // the gets outlive the call
}

func (m member) AnnounceHandover(_ context.Context, group uint32, page []byte) {
	for _, peer := range m.node.peers() {
		_ = peer.Server.Handover(group, page) // a voter that misses it rejects the publishes later
	}
}

func (m member) PassHandover(_ context.Context, group uint32, page []byte) error {
	leader, err := m.node.serverNamed(m.node.leaderName(group))
	if err != nil {
		return err
	}
	return leader.Handover(group, page)
}

func (m member) Receivers() ports.Receivers { return receivers{node: m.node} }

// receivers implements ports.Receivers. Every inbox is a subscription on the node's own hub, until the test removes it.
type receivers struct {
	UncountedReceivers
	node *Node
}

// inboxSubscription is not a plain string, which a job queue would take for the name of a worker.
type inboxSubscription string

func (r receivers) Find(_, subject string) (subscription any, reachable bool) {
	if !r.node.Hub.Leaf.Interest(subject, time.Time{}) {
		return nil, false
	}
	return inboxSubscription(subject), true
}

func (r receivers) Received(subscription any) uint64 {
	subject, _ := subscription.(inboxSubscription)
	return r.node.Hub.Leaf.countReceived(string(subject))
}

func (r receivers) Server(any) (id string, routed bool) { return r.node.Name, false }
