package node

import (
	"strings"
	"sync"
	"sync/atomic"

	"go.uber.org/zap"

	"github.com/holdfast-mq/holdfast/node/admin"
	"github.com/holdfast-mq/holdfast/node/backup"
	"github.com/holdfast-mq/holdfast/node/cluster"
	"github.com/holdfast-mq/holdfast/node/cluster/bootstrap"
	"github.com/holdfast-mq/holdfast/node/cluster/lifecycle"
	"github.com/holdfast-mq/holdfast/node/config"
	"github.com/holdfast-mq/holdfast/node/datadir"
	"github.com/holdfast-mq/holdfast/node/frontend"
	"github.com/holdfast-mq/holdfast/node/host/descriptors"
	"github.com/holdfast-mq/holdfast/node/host/outage"
	"github.com/holdfast-mq/holdfast/node/host/reload"
	"github.com/holdfast-mq/holdfast/node/host/slowdisk"
	"github.com/holdfast-mq/holdfast/node/host/task"
	"github.com/holdfast-mq/holdfast/node/metrics"
	"github.com/holdfast-mq/holdfast/node/peerauth"
	"github.com/holdfast-mq/holdfast/node/verify"
	"github.com/holdfast-mq/holdfast/replication"
	"github.com/holdfast-mq/holdfast/storage"
	"github.com/holdfast-mq/holdfast/storage/disk"
)

// Node is a running node. Its parts are listed in the order in which Start builds them.
type Node struct {
	state     *lifecycle.State
	latencies *metrics.Latencies
	log       *zap.Logger
	files     *reload.Watcher

	cfg         *config.Settings
	auth        *peerauth.Auth
	credentials *admin.Credentials
	descriptors *descriptors.Guard

	tasks     *task.Group
	peers     *cluster.Peers
	outages   *outage.Filter
	lock      *datadir.Lock
	disk      *disk.Guard
	diskSpeed *slowdisk.Meter
	caches    config.CacheSizes
	shared    *storage.Shared

	host     *replication.Host
	view     *cluster.View
	clocks   *cluster.Clocks
	surveyor *cluster.Surveyor
	front    *frontend.Frontend
	backups  *backup.Source
	verifier *verify.Verifier
	boot     *bootstrap.Bootstrapper
	member   *lifecycle.Member
	admin    *admin.Server

	wasReady atomic.Bool // the node has been ready at least once
	stopOnce sync.Once
	stopErr  error
}

// Failed receives an error when the node cannot continue. The caller must then call Stop.
func (n *Node) Failed() <-chan error { return n.state.Failed() }

// Left is closed when an operator has removed the node from its cluster. The process should then exit.
func (n *Node) Left() <-chan struct{} { return n.member.Left() }

// AdminURL returns the URL of the admin listener, or "" if there is none.
func (n *Node) AdminURL() string {
	if n.admin == nil {
		return ""
	}
	return n.admin.URL()
}

// FeatureLevel is the feature level of the cluster, as this node has applied it; 0 before it belongs to one.
func (n *Node) FeatureLevel() int { return n.view.Level() }

// Routes returns the IDs of the nodes to which this node has a NATS route.
func (n *Node) Routes() ([]string, error) { return n.front.Hub.RouteNames() }

// ClientURL returns the URL at which NATS clients connect.
func (n *Node) ClientURL() string { return n.front.Hub.ClientURL() }

// ClientListener describes how clients reach a node.
type ClientListener struct {
	// URL has the advertised address if there is one, and is ClientURL otherwise.
	URL string
	// Addr is the address that the listener is bound to, which may be unspecified (0.0.0.0).
	Addr string
	// Open is true if clients from the network need no credentials.
	Open bool
	// Token is true if clients log in with the client token.
	Token bool
}

// ClientListener describes the node's client listener.
func (n *Node) ClientListener() ClientListener {
	scheme, _, _ := strings.Cut(n.ClientURL(), "://")
	l := ClientListener{URL: scheme + "://" + n.front.Hub.AdvertisedClientAddr(), Addr: n.front.Hub.ListenAddr()}
	l.Open = !config.IsLoopback(l.Addr) && n.front.Hub.AcceptsAnonymous()
	l.Token = n.cfg.ClientToken != "" || n.cfg.ClientTokenFile != ""
	return l
}

// Attachment describes a node that serves the clients of existing NATS servers.
type Attachment struct {
	// Domain is the JetStream domain under which those clients reach the node.
	Domain string
	// Exclusive is true if the node's own client listener rejects everybody.
	Exclusive bool
}

// Attachment reports whether the node has an uplink and a domain, and describes them.
func (n *Node) Attachment() (Attachment, bool) {
	h := n.front.Hub
	return Attachment{Domain: h.Domain(), Exclusive: h.RejectsClients()}, frontend.DependsOnUplinks(h)
}
