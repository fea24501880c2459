package console

import (
	"context"

	"github.com/holdfast-mq/holdfast/ingress/engine"
	"github.com/holdfast-mq/holdfast/ingress/jsapi"
	"github.com/holdfast-mq/holdfast/ingress/ports"
	"github.com/holdfast-mq/holdfast/node/cluster"
	"github.com/holdfast-mq/holdfast/node/monitor"
	"github.com/holdfast-mq/holdfast/storage/record"
)

// Backend is the interface of the node that serves the console.
type Backend interface {
	Session() Session
	Cluster(ctx context.Context) Cluster
	// Report describes the selected streams of the whole cluster.
	Report(ctx context.Context, q engine.ReportQuery) *monitor.Report
	// Streams counts the streams of the cluster, without a call to another node.
	Streams() int
	// Request calls the JetStream API of an account. subject follows the API's prefix.
	Request(ctx context.Context, account, subject string, body []byte) ([]byte, error)
	// Publish sends a message in an account, and returns the reply.
	Publish(ctx context.Context, account string, m *ports.Msg) ([]byte, error)
}

// Session describes the node that serves the console.
type Session struct {
	Node    string `json:"node"`
	Version string `json:"version"`
	// Locked, if set, says why messages may not be read and streams not changed.
	Locked string `json:"locked,omitempty"`
	// ReadOnly is set by the API for a request that must change nothing.
	ReadOnly bool `json:"read_only,omitempty"`
	// HidesPayloads and User are set by the API from WithHiddenPayloads and WithUser.
	HidesPayloads bool   `json:"hides_payloads,omitempty"`
	User          string `json:"user,omitempty"`
}

// Cluster is the state of all nodes and groups.
type Cluster struct {
	// Majority is true if every group has one. MayFail is how many more nodes may then fail.
	Majority bool    `json:"majority"`
	MayFail  int     `json:"may_fail"`
	Nodes    []Node  `json:"nodes"`
	Groups   []Group `json:"groups"`
	// Problems and Notes come from the health and readiness checks of this node.
	Problems []string `json:"problems,omitempty"`
	Notes    []string `json:"notes,omitempty"`
	// Copies is how many nodes store each stream; 0 means all.
	Copies      int                 `json:"copies,omitempty"`
	StreamMoves []record.MoveStatus `json:"stream_moves,omitempty"`
}

// Node is a member of the cluster.
type Node struct {
	ID        string `json:"id"`
	Reachable bool   `json:"reachable"`
	Stopping  bool   `json:"stopping"`
	Voter     bool   `json:"voter"`
	Clients   string `json:"clients"` // the address
	Version   string `json:"version"`
	// The remaining fields are those of cluster.Reachability.
	Zone     string `json:"zone,omitempty"`
	Leaving  bool   `json:"leaving,omitempty"`
	Needed   string `json:"needed,omitempty"`
	DiskUsed int64  `json:"disk_used,omitempty"`
	DiskFree int64  `json:"disk_free,omitempty"`
}

// Group is a Raft group.
type Group struct {
	ID     uint32 `json:"id"`
	Leader string `json:"leader"`
	// Healthy and Needed count voters.
	Healthy  int      `json:"healthy"`
	Needed   int      `json:"needed"`
	Problems []string `json:"problems,omitempty"`
	// Replicas are the followers, as the leader sees them.
	Replicas []jsapi.PeerInfo `json:"replicas,omitempty"`
	// Placement is nil in a cluster that has never had a number of copies.
	Placement *cluster.GroupPlacement `json:"placement,omitempty"`
}
