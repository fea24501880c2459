package ports

import (
	"time"

	"go.uber.org/zap"

	"github.com/holdfast-mq/holdfast/ingress/jsapi"
	"github.com/holdfast-mq/holdfast/ingress/plan"
	"github.com/holdfast-mq/holdfast/ingress/plan/quota"
	"github.com/holdfast-mq/holdfast/storage/record"
)

// Config is the configuration of an ingress.Server, which its parts share and do not change. The three interfaces, Node
// and Logger are required. Other zero fields take the defaults.
type Config struct {
	Cluster
	Peers
	Hub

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
	// RateWindow is the period over which message rates are averaged. Default 5 min.
	RateWindow time.Duration
	// MaxLoadedStreams is how many streams of a group stay in memory. Beyond it, idle ones are unloaded until their next
	// use. 0 = no limit.
	MaxLoadedStreams int
	// Plan bounds the planners.
	Plan plan.Config
	// Quotas are the limits at the start; see SetQuotas. nil = none.
	Quotas *quota.Limits
	// MoveRate is how many bytes of stored rows a move copies per second. 0 = no limit.
	MoveRate int64
	Logger   *zap.Logger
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

// RoutesGets reports whether a direct get reaches only the leader and the node of its client.
func (c *Config) RoutesGets() bool {
	l := c.Layout()
	return l.Placed || len(l.Groups) == 1
}

// LocalGets follows the API prefix in the subscription to all direct gets, which the hub keeps off the routes.
const LocalGets = "DIRECT.GET.>"

// RoutedGets returns the subject that attracts the direct gets of a stream from the other nodes, or with "*" those of all
// streams. It matches the gets of Key-Value and Object Store clients. Gets with a shorter subject reach every node.
func RoutedGets(stream string) string { return "DIRECT.GET." + stream + ".*.>" }
