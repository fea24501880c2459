package ports

import (
	"context"
	"time"

	"github.com/holdfast-mq/holdfast/ingress/jsapi"
)

// Cluster is this node's view of its cluster and of itself.
type Cluster interface {
	// Layout returns the stream groups that exist now. It must be cheap.
	Layout() *Layout
	// Now is the time that all nodes share, in nanoseconds since 1970.
	Now() int64
	// AgesTrusted reports whether messages of a group may be deleted by age now.
	AgesTrusted(group uint32) bool
	// Open reports whether streams may be created now. A cluster that is still bootstrapping replies 10008, so that
	// nothing is acknowledged on one disk of three.
	Open() bool
	// GroupsOpening reports whether more groups are about to take streams. Creates wait for them, for up to half of
	// HoldFor.
	GroupsOpening() bool
	// FeatureLevel returns the feature level of the cluster.
	FeatureLevel() int
	// FeatureLevelHold returns what keeps that level from rising and the remedy, without double quotes, or "".
	FeatureLevelHold() string
	// GroupFull reports whether the leader of a group, or a majority of its voters, is low on disk space. Publishes and
	// stream creates are then rejected with 10023; acks, deletes, reads and deliveries continue. It must be cheap.
	GroupFull(group uint32) bool
	// DiskSpare returns how many bytes this node's disk has beyond what it needs to accept publishes, which may be
	// negative. Histories shrink when it runs out.
	DiskSpare() int64
	// ArchiverBehind reports whether an archiver is reading, and does not keep up with the cluster. Stream moves then slow
	// down.
	ArchiverBehind() bool
	// Voters returns the number of voters of a group. A stream with more replicas is rejected.
	Voters(group uint32) int
	// DescribeGroup describes the leader and the replicas of a group, for infos.
	DescribeGroup(group uint32) *jsapi.ClusterInfo
	// DescribeFromLeader is DescribeGroup as the leader of the group sees it, on any node.
	DescribeFromLeader(ctx context.Context, group uint32) *jsapi.ClusterInfo
	// ReadIndex returns when this replica of a group has applied what its leader had, under its lease, at the time of
	// the call.
	ReadIndex(ctx context.Context, group uint32) error
	// RepliesWithoutLeader reports whether this node is the one that rejects the API requests which no leader takes.
	RepliesWithoutLeader() bool
	// Resign asks this node to transfer the leadership of a group.
	Resign(group uint32)
	// StepDown moves the leadership of a group to a node, or to the best one if to is empty, for the step-down API.
	StepDown(ctx context.Context, group uint32, to string) error
	// ForTerm adapts Plan, QueueBytes and MaxLoadedStreams to a term that begins.
	ForTerm(cfg Config) Config
	// TurnObserver returns a function that takes the duration of each turn of a group's engine, during which the group
	// does nothing else.
	TurnObserver(group uint32) func(time.Duration)
	// ObservePublish is called on an engine's goroutine for each successful PubAck, with the level that was reached and
	// the time since the publish arrived.
	ObservePublish(level jsapi.AckLevel, took time.Duration)
}

// Peers calls methods of the ingress.Server on other nodes. A group's leader may also be this node.
type Peers interface {
	// AskLeader calls ServeQuery on the leader of a group.
	AskLeader(ctx context.Context, group uint32, query []byte) ([]byte, error)
	// PeerAPIStats returns the sum of APIStats on the other nodes.
	PeerAPIStats(ctx context.Context, account string) jsapi.APIStats
	// AwaitSuccessor returns once another term of the group serves, by calling Claim on its leader with these arguments.
	AwaitSuccessor(ctx context.Context, group uint32, term uint64, pulls bool) error
	// AnnounceHandover calls Handover on the other voters of a group, before a transfer. It waits only briefly for them.
	AnnounceHandover(ctx context.Context, group uint32, page []byte)
	// PassHandover calls Handover on the leader of a group, with the publishes that a transfer has left.
	PassHandover(ctx context.Context, group uint32, page []byte) error
	// PassWorkers calls WakeWorkers on the leader of a group.
	PassWorkers(ctx context.Context, group uint32, page []byte) error
	// CallMover calls Serve on the Mover of a group's leader.
	CallMover(ctx context.Context, group uint32, step []byte) ([]byte, error)
	// RelayGets calls ServeGets on a node.
	RelayGets(ctx context.Context, node string, group uint32, page []byte) error
	// CollectWorkers calls page, possibly concurrently, with everything that Workers returns on each node, this one
	// included. It keeps trying an unreachable node until ctx ends.
	CollectWorkers(ctx context.Context, group uint32, page func([]byte))
	// AskReceived calls CountReceived on the other nodes, and returns the replies that it got.
	AskReceived(ctx context.Context, group uint32, page []byte) [][]byte
	// PauseClient stops reading, for the given time, from the client that subscribes to inbox+".*" on any node; 0 resumes
	// it. Calls may overtake each other, and the one issued last counts.
	PauseClient(ctx context.Context, account, inbox string, issued time.Time, d time.Duration)
}

// Hub is this node's NATS server.
type Hub interface {
	// Accounts returns the accounts to serve.
	Accounts() []Account
	// Conn opens the CLIENT connection of an account.
	Conn(account string) (Conn, error)
	// Link opens the LEAF link of an account.
	Link(account string) (Link, error)
	// Receivers finds the deliveries that reach nobody.
	Receivers() Receivers
	// Origins names the clients of destructive actions in the log.
	Origins() Origins
	// Subscribed reports whether the hub knows a subscriber of a subject.
	Subscribed(account, subject string) bool
	// CheckSubject returns an error that names the limit if the hub would not accept a subscription.
	CheckSubject(subject string) error
	// Imported reports whether an account imports an API subject from another one, which replies to it.
	Imported(account, subject string) bool
	// BehindUplink reports whether a reply subject belongs to a client of the servers that an account is attached to.
	BehindUplink(account, subject string) bool
	// Detached reports whether the uplink of an account is down.
	Detached(account string) bool
	// Backlog returns how many bytes of deliveries may be sent until the next call, and the subscriptions that must get
	// none because their connection is behind, by account; the empty name means any.
	Backlog(ctx context.Context) (window int, slow map[string][]string)
}
