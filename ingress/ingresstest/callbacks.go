package ingresstest

import (
	"context"
	"math"
	"reflect"
	"slices"
	"strings"
	"time"

	"go.uber.org/zap"

	"github.com/holdfast-mq/holdfast/ingress"
	"github.com/holdfast-mq/holdfast/ingress/jsapi"
	"github.com/holdfast-mq/holdfast/ingress/ports/scope"
	"github.com/holdfast-mq/holdfast/storage/record"
)

// Defaults returns the callbacks that a healthy node sets; see node/frontend. Calls between nodes reach the
// other servers of the Cluster. The test alone decides who leads, so requests to transfer leadership have no effect.
//
// Layout and GroupFull are left to ingress.New, which derives them from Groups and Full.
func (n *Node) Defaults() ingress.Config {
	return ingress.Config{
		// The node.
		Now:            func() int64 { return time.Now().UnixNano() },
		AgesTrusted:    func(uint32) bool { return true },
		Open:           func() bool { return true },
		DiskSpare:      func() int64 { return 1 << 40 },
		ForTerm:        func(_ uint32, cfg ingress.Config) ingress.Config { return cfg },
		ObserveTurn:    func(time.Duration) {},
		ObservePublish: func(jsapi.AckLevel, time.Duration) {},

		// Its view of the cluster.
		FeatureLevel:         func() int { return math.MaxInt },
		FeatureLevelHold:     func() string { return "" },
		GroupsOpening:        func() bool { return false },
		Voters:               func(uint32) int { return 1 },
		Cluster:              func(uint32) *jsapi.ClusterInfo { return &jsapi.ClusterInfo{Leader: n.Name} },
		LeaderCluster:        n.describeGroup,
		ReadIndex:            n.readIndex,
		RepliesWithoutLeader: n.isFirstReachable,
		Resign:               func(uint32) {},
		StepDown:             func(context.Context, uint32, string) error { return record.ErrRefused },

		// Its hub.
		Subscribed:   n.isSubscribed,
		Receivers:    receivers{n},
		Origins:      noOrigins{},
		CheckSubject: func(string) error { return nil },
		Imported:     func(_, _ string) bool { return false },
		BehindUplink: func(_, _ string) bool { return false },
		Detached:     func(string) bool { return false },
		Backlog:      func(context.Context) (int, map[string][]string) { return 4 << 20, nil },
		PauseClient:  func(context.Context, string, string, time.Time, time.Duration) {},

		// Its calls to other nodes.
		AskLeader:      n.askLeader,
		AskReceived:    n.askReceived,
		AwaitSuccessor: n.awaitSuccessor,
		CallMover:      n.callMover,
		CollectWorkers: n.collectWorkers,
		PassWorkers:    n.passWorkers,
		PeerAPIStats:   n.peerAPIStats,
		RelayGets:      n.relayGets,
		Successors:     successors{n},
	}
}

// withDefaults sets the fields of cfg that the test has left zero.
func (n *Node) withDefaults(cfg ingress.Config) ingress.Config {
	defaults := reflect.ValueOf(n.Defaults())
	for field, value := range reflect.ValueOf(&cfg).Elem().Fields() {
		if value.IsZero() {
			value.Set(defaults.FieldByIndex(field.Index))
		}
	}
	return cfg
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

func (n *Node) isFirstReachable() bool { return slices.Index(n.reachable(), n) == 0 }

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

// readIndex need not wait, because all nodes share one store.
func (n *Node) readIndex(context.Context, uint32) error {
	if n.DirectoryLags.Load() {
		return record.ErrNotLeader
	}
	return nil
}

func (n *Node) describeGroup(_ context.Context, group uint32) *jsapi.ClusterInfo {
	return &jsapi.ClusterInfo{Leader: n.leaderName(group)}
}

// isSubscribed knows the servers' subscriptions to acks. Any other subject has a subscriber unless it is Gone.
func (n *Node) isSubscribed(_, subject string) bool {
	if !strings.HasPrefix(subject, "$JS.ACK.") {
		return n.Hub.Leaf.Interest(subject, time.Time{})
	}
	return slices.ContainsFunc(n.reachable(), func(other *Node) bool { return other.Hub.Client.subscribes(subject) })
}

func (n *Node) askLeader(_ context.Context, group uint32, query []byte) ([]byte, error) {
	leader, err := n.serverNamed(n.leaderName(group))
	if err != nil {
		return nil, err
	}
	return leader.ServeQuery(group, query)
}

func (n *Node) askReceived(_ context.Context, group uint32, page []byte) (replies [][]byte) {
	for _, peer := range n.peers() {
		if reply, _ := peer.Server.CountReceived(group, page); len(reply) > 0 {
			replies = append(replies, reply)
		}
	}
	return replies
}

func (n *Node) awaitSuccessor(ctx context.Context, group uint32, term uint64, pulls bool) error {
	for {
		leader, err := n.serverNamed(n.leaderName(group))
		if err == nil && leader.Claim(group, term, pulls) {
			return nil
		}
		if !scope.Sleep(ctx, time.Millisecond) {
			return ctx.Err()
		}
	}
}

func (n *Node) callMover(ctx context.Context, group uint32, step []byte) ([]byte, error) {
	leader, err := n.serverNamed(n.leaderName(group))
	if err != nil {
		return nil, err
	}
	mover, err := leader.Mover(group)
	if err != nil {
		return nil, err
	}
	return mover.Serve(ctx, step)
}

func (n *Node) collectWorkers(ctx context.Context, group uint32, each func([]byte)) {
	const retryEvery = 250 * time.Millisecond
	collect := func(other *Node) (finished bool) {
		round := n.workerRounds.Add(1)
		for !other.crashed.Load() {
			page, err := other.Server.Workers(group, round)
			if page == nil {
				return err == nil
			}
			each(page)
		}
		return true
	}
	remaining := slices.DeleteFunc(n.reachable(), collect)
	for len(remaining) > 0 && scope.Sleep(ctx, retryEvery) {
		remaining = slices.DeleteFunc(remaining, collect)
	}
}

func (n *Node) passWorkers(_ context.Context, group uint32, page []byte) error {
	leader, err := n.serverNamed(n.leaderName(group))
	if err != nil {
		return err
	}
	return leader.WakeWorkers(group, page)
}

func (n *Node) peerAPIStats(_ context.Context, account string) (sum jsapi.APIStats) {
	for _, peer := range n.peers() {
		stats := peer.Server.APIStats(account)
		sum.Total += stats.Total
		sum.Errors += stats.Errors
	}
	return sum
}

func (n *Node) relayGets(_ context.Context, node string, group uint32, page []byte) error {
	server, err := n.serverNamed(node)
	if err != nil {
		return err
	}
	return server.ServeGets(group, page) //nolint:contextcheck // the gets outlive the call
}

// successors implements ingress.Successors.
type successors struct{ node *Node }

func (s successors) Announce(_ context.Context, group uint32, page []byte) {
	for _, peer := range s.node.peers() {
		_ = peer.Server.Handover(group, page) // a voter that misses it rejects the publishes later
	}
}

func (s successors) Pass(_ context.Context, group uint32, page []byte) error {
	leader, err := s.node.serverNamed(s.node.leaderName(group))
	if err != nil {
		return err
	}
	return leader.Handover(group, page)
}

// receivers implements ingress.Receivers. Every inbox is a subscription on the node's own hub, until it is Gone.
type receivers struct{ node *Node }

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

// noOrigins implements ingress.Config.Origins for a hub without connections.
type noOrigins struct{}

// Note does nothing.
func (noOrigins) Note(_, _ string) {}

// Describe names nobody.
func (noOrigins) Describe(context.Context, string, string) []zap.Field { return nil }
