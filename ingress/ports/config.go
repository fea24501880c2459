package ports

import (
	"context"
	"time"

	"go.uber.org/zap"

	"github.com/holdfast-mq/holdfast/ingress/jsapi"
	"github.com/holdfast-mq/holdfast/ingress/plan"
	"github.com/holdfast-mq/holdfast/ingress/plan/quota"
	"github.com/holdfast-mq/holdfast/storage/record"
)

// Config is the configuration of an ingress.Server, which its parts share and do not change. Zero fields take the
// defaults.
type Config struct {
	// Node is this node's id, shown as leader in infos.
	Node string
	// Domain is the JetStream domain, if any.
	Domain string
	// Version is shown as _nats.ver.
	Version string
	// MinAck is the weakest ack level that any stream accepts. Default none.
	MinAck jsapi.AckLevel
	// QueueBytes bounds the events that wait for one group's engine. Default 64 MiB.
	QueueBytes int
	// HoldFor is how long a leader works on a request that waits for other commits. Default 4 s. A request that
	// finds no leader waits for one at least 30 s.
	HoldFor time.Duration
	// HoldMax is how many requests may wait for a leader. Default 1,024.
	HoldMax int
	// Groups is the number of event groups that new streams are spread over. Default 1.
	Groups uint32
	// Layout returns the stream groups that exist now. It must be cheap. nil = every node holds the groups 1 to Groups.
	Layout func() *Layout
	// RateWindow is the period over which message rates are averaged. Default 5 min.
	RateWindow time.Duration
	// AskLeader calls ServeQuery on the leader of a group, which may be this node. A Layout that is Placed requires it.
	AskLeader func(ctx context.Context, group uint32, query []byte) ([]byte, error)
	// MaxLoadedStreams is how many streams of a group stay in memory. Beyond it, idle ones are unloaded until their next
	// use. 0 = no limit.
	MaxLoadedStreams int
	// Plan bounds the planners.
	Plan plan.Config
	// AgesTrusted reports whether messages of a group may be deleted by age now. nil = always.
	AgesTrusted func(group uint32) bool
	// Now is the time that all nodes share, in nanoseconds since 1970; nil = this node's wall clock.
	Now func() int64
	// Open reports whether streams may be created now. A cluster that is still bootstrapping replies 10008, so that
	// nothing is acknowledged on one disk of three. nil = always.
	Open func() bool
	// GroupsOpening reports whether more groups are about to take streams. Creates wait for them, for up to half of
	// HoldFor. nil = never.
	GroupsOpening func() bool
	// FeatureLevel returns the feature level of the cluster. nil = clients may use every feature.
	FeatureLevel func() int
	// FeatureLevelHold returns what keeps that level from rising and the remedy, without double quotes, or "". May be nil.
	FeatureLevelHold func() string
	// Full reports whether this node is low on disk space. Publishes and stream creates are then rejected with 10023;
	// acks, deletes, reads and deliveries continue. nil = never.
	Full func() bool
	// GroupFull reports whether the leader of a group, or a majority of its voters, is low on disk space. It takes the
	// place of Full, and is called for every publish. nil = Full.
	GroupFull func(group uint32) bool
	// DiskSpare returns how many bytes this node's disk has beyond what it needs to accept publishes, which may be
	// negative. Histories shrink when it runs out. nil = they do not.
	DiskSpare func() int64
	// Quotas are the limits at the start; see SetQuotas. nil = none.
	Quotas *quota.Limits
	// PeerAPIStats returns the sum of APIStats on the other nodes. nil = account info counts this node alone.
	PeerAPIStats func(ctx context.Context, account string) jsapi.APIStats
	// LeaderCluster is Cluster as the leader of the group sees it, on any node. nil = stream lists show no cluster.
	LeaderCluster func(ctx context.Context, group uint32) *jsapi.ClusterInfo
	// Voters returns the number of voters of a group. A stream with more replicas is rejected. nil = 1.
	Voters func(group uint32) int
	// Resign asks this node to transfer the leadership of a group.
	Resign func(group uint32)
	// AwaitSuccessor returns once another term of the group serves, by calling Claim on its leader with these
	// arguments. nil = Transfer does not wait for a successor.
	AwaitSuccessor func(ctx context.Context, group uint32, term uint64, pulls bool) error
	// PassWorkers calls WakeWorkers on the leader of a group. nil = the predecessor ends its pulls itself.
	PassWorkers func(ctx context.Context, group uint32, page []byte) error
	// Successors passes the publishes of a transfer to the next leader. nil = they get "outcome unknown".
	Successors Successors
	// CallMover calls Serve on the Mover of a group's leader, which may be this node. nil = streams do not move.
	CallMover func(ctx context.Context, group uint32, step []byte) ([]byte, error)
	// MoveRate is how many bytes of stored rows a move copies per second. 0 = no limit.
	MoveRate int64
	// RelayGets calls ServeGets on a node. nil = every node receives every direct get.
	RelayGets func(ctx context.Context, node string, group uint32, page []byte) error
	// CollectWorkers calls page, possibly concurrently, with everything that Workers returns on each node,
	// this one included. It keeps trying an unreachable node until ctx ends. nil = workers are not watched or woken.
	CollectWorkers func(ctx context.Context, group uint32, page func([]byte))
	// Subscribed reports whether this node's hub knows a subscriber of a subject. CollectWorkers requires it.
	Subscribed func(account, subject string) bool
	// Receivers finds the deliveries that reach nobody. nil = only Link.Interest is asked.
	Receivers Receivers
	// AskReceived calls CountReceived on the other nodes, and returns the replies that it got. nil = a delivery
	// that reaches nobody on another node waits for its ack.
	AskReceived func(ctx context.Context, group uint32, page []byte) [][]byte
	// Origins names the clients of destructive actions in the log. nil = those lines have no origin.
	Origins Origins
	// BehindUplink reports whether a reply subject belongs to a client of the servers that an account is attached to.
	// nil = never.
	BehindUplink func(account, subject string) bool
	// Detached reports whether the uplink of an account is down. nil = never.
	Detached func(account string) bool
	// CheckSubject returns an error that names the limit if the hub would not accept a subscription. nil = it accepts all.
	CheckSubject func(subject string) error
	// RepliesWithoutLeader reports whether this node is the one that rejects the API requests which no leader takes.
	// nil = such requests get no reply.
	RepliesWithoutLeader func() bool
	// Imported reports whether an account imports an API subject from another one, which replies to it. nil = never.
	Imported func(account, subject string) bool
	// Backlog returns how many bytes of deliveries may be sent until the next call, and the subscriptions that must get
	// none because their connection is behind, by account; the empty name means any. nil = receivers are not measured.
	Backlog func(ctx context.Context) (window int, slow map[string][]string)
	// PauseClient stops reading, for the given time, from the client that subscribes to inbox+".*" on any node; 0 resumes
	// it. Calls may overtake each other, and the one issued last counts. nil = clients are not paused.
	PauseClient func(ctx context.Context, account, inbox string, issued time.Time, d time.Duration)
	// StepDown moves the leadership of a group to a node, or to the best one if to is empty, for the step-down API.
	// nil = step-downs are rejected.
	StepDown func(ctx context.Context, group uint32, to string) error
	// Cluster describes the leader and the replicas of a group, for infos. nil = this node alone.
	Cluster func(group uint32) *jsapi.ClusterInfo
	// ReadIndex returns when this replica of a group has applied what its leader had, under its
	// lease, at the time of the call; nil = at once.
	ReadIndex func(ctx context.Context, group uint32) error
	// ForTerm may adapt Plan, QueueBytes, MaxLoadedStreams and ObserveTurn to a group whose term begins.
	ForTerm func(group uint32, cfg Config) Config
	// ObserveTurn is called with the duration of each turn of an engine, during which its group does nothing else.
	ObserveTurn func(time.Duration)
	// ObservePublish is called on an engine's goroutine for each successful PubAck, with the level that was reached and
	// the time since the publish arrived.
	ObservePublish func(jsapi.AckLevel, time.Duration)
	Logger         *zap.Logger
}

// Layout is a snapshot of the stream groups. It must not be changed.
type Layout struct {
	// Groups are the groups that exist, and Open those that take new streams. Both ascend, and Groups is not empty.
	Groups, Open []uint32
	// Placed is true if a node may lack a group, groups come and go, and streams move between them.
	Placed bool
	// OpenWhile holds, for groups in Open, a condition on group 0 under which the group is still open.
	OpenWhile map[uint32]record.MetaCond
}

// RoutesGets reports whether a direct get reaches only the leader and the node of its client. It is not a method, because
// package ingress exports Config.
func RoutesGets(c *Config) bool {
	if c.RelayGets == nil {
		return false
	}
	l := c.Layout()
	return l.Placed || len(l.Groups) == 1
}

// LocalGets follows the API prefix in the subscription to all direct gets, which the hub keeps off the routes.
const LocalGets = "DIRECT.GET.>"

// RoutedGets returns the subject that attracts the direct gets of a stream from the other nodes, or with "*" those of all
// streams. It matches the gets of Key-Value and Object Store clients. Gets with a shorter subject reach every node.
func RoutedGets(stream string) string { return "DIRECT.GET." + stream + ".*.>" }
