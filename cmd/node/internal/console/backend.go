package console

import (
	"context"

	"github.com/holdfast-mq/holdfast/cmd/node/internal/monitor"
	"github.com/holdfast-mq/holdfast/ingress"
	"github.com/holdfast-mq/holdfast/ingress/jsapi"
)

// Backend is what the console needs of a node.
type Backend interface {
	Session() Session
	Cluster(ctx context.Context) Cluster
	// Report describes the selected streams of the whole cluster.
	Report(ctx context.Context, q ingress.ReportQuery) *monitor.Report
	// Streams counts the streams of the cluster, without a call to another node.
	Streams() int
	// Request calls the JetStream API of an account. subject follows the API's prefix.
	Request(ctx context.Context, account, subject string, body []byte) ([]byte, error)
}

// Session describes the node that serves the console.
type Session struct {
	Node    string `json:"node"`
	Version string `json:"version"`
	// Locked, if set, says why messages may not be read and streams not changed.
	Locked string `json:"locked,omitempty"`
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
}

// Node is a member of the cluster.
type Node struct {
	ID        string `json:"id"`
	Reachable bool   `json:"reachable"`
	Stopping  bool   `json:"stopping"`
	Voter     bool   `json:"voter"`
	Clients   string `json:"clients"` // the address
	Version   string `json:"version"`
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
}
