package frontend

import (
	"context"
	"fmt"
	"net"
	"sync/atomic"
	"time"

	"go.uber.org/zap"

	"github.com/holdfast-mq/holdfast/ingress"
	"github.com/holdfast-mq/holdfast/ingress/hub"
	"github.com/holdfast-mq/holdfast/ingress/jsapi"
	"github.com/holdfast-mq/holdfast/ingress/ports"
	"github.com/holdfast-mq/holdfast/node/cluster"
	"github.com/holdfast-mq/holdfast/node/config"
	"github.com/holdfast-mq/holdfast/node/frontend/cutoff"
	"github.com/holdfast-mq/holdfast/node/frontend/origins"
	"github.com/holdfast-mq/holdfast/node/host/slowdisk"
	"github.com/holdfast-mq/holdfast/node/host/task"
	"github.com/holdfast-mq/holdfast/node/monitor"
	"github.com/holdfast-mq/holdfast/node/peerauth"
	"github.com/holdfast-mq/holdfast/replication"
)

// Node holds the parts of the node that a Frontend uses.
type Node struct {
	Auth   *peerauth.Auth
	Clocks *cluster.Clocks
	// Release is the version that the JetStream API shows.
	Release string
	// Open reports whether streams may be created, and DiskFull whether publishes must be rejected.
	Open, DiskFull func() bool
	// DiskSpare is ports.Cluster.DiskSpare.
	DiskSpare func() int64
	// DiskSpeed returns how fast this node's disk is.
	DiskSpeed func() slowdisk.Reading
	// Fail reports an error after which the node cannot continue.
	Fail func(error)

	TurnObserver   func(group uint32) func(time.Duration)
	ObservePublish func(jsapi.AckLevel, time.Duration)
	// AdmitClient and MaxClients keep clients from using all file descriptors.
	AdmitClient func(net.Conn) bool
	MaxClients  int
}

// A Frontend is the NATS side of a node. Call StartHub, then StartIngress; Drain and Close also work after either failed.
type Frontend struct {
	// Hub is set by StartHub; Server and Reports are set by StartIngress.
	Hub     *hub.Hub
	Server  *ingress.Server
	Reports *monitor.Source // of the streams of the whole cluster
	// Transfers is set by New.
	Transfers *Transfers

	cfg   *config.Settings
	log   *zap.Logger
	host  *replication.Host
	view  *cluster.View
	tasks *task.Group
	node  Node
	gate  *Gate

	routes       *routeKeeper
	groups       *groupInfo
	cutOff       *cutoff.Watcher
	linkUnstable atomic.Bool // see watchLinks
}

// New returns a frontend that has not started. gate must be the one that supplied the handlers of the view's host.
func New(cfg *config.Settings, view *cluster.View, gate *Gate, tasks *task.Group, node Node) *Frontend {
	return &Frontend{
		cfg: cfg, log: cfg.Logger, host: view.Host, view: view, tasks: tasks, node: node, gate: gate,
		Transfers: &Transfers{
			cfg: cfg, log: cfg.Logger, host: view.Host, view: view, tasks: tasks, gate: gate, ownDisk: node.DiskSpeed,
		},
	}
}

// routeBacklogShare is the ratio of the memory to the requests from other nodes that may wait in the hub.
const routeBacklogShare = 10

// StartHub starts the embedded NATS server and keeps its routes. A restarted node holds its clients back.
func (f *Frontend) StartHub(ctx context.Context) error {
	cfg := f.cfg.HubConfig(f.log, f.node.Auth.Keyring)
	cfg.OnFatal, cfg.RouteBacklog = f.node.Fail, f.cfg.MemoryBudget()/routeBacklogShare
	cfg.Admit, cfg.MaxClients = f.node.AdmitClient, f.node.MaxClients
	cfg.HoldClients = f.host.ClusterID() != "" // only a restarted node has clients that are waiting to reconnect
	if f.node.Auth.Keyring != nil {
		cfg.ClusterID, cfg.OnRouteRejected = f.host.ClusterID, f.node.Auth.RouteRejected
	}
	h, err := hub.Start(ctx, cfg)
	if err != nil {
		return err
	}
	f.Hub, f.Transfers.hub = h, h
	f.routes = &routeKeeper{cfg: f.cfg, log: f.log, view: f.view, hub: h, secured: f.node.Auth.Keyring != nil}
	f.groups = &groupInfo{cfg: f.cfg, host: f.host, view: f.view, hub: h, gate: f.gate}
	f.host.Transport().Handle(cluster.CallServing, f.onServing)
	f.tasks.Go(f.routes.keepRoutes)
	if cfg.HoldClients {
		f.tasks.Go(f.admitClients)
	}
	return nil
}

// StartIngress starts to serve the JetStream API, and opens the gate.
func (f *Frontend) StartIngress(context.Context) error {
	minAck, err := jsapi.ParseAckLevel(f.cfg.MinAck)
	if err != nil {
		return fmt.Errorf("min-ack: %w", err)
	}
	receivers, err := f.Hub.NewReceivers()
	if err != nil {
		return err
	}
	announcer := cluster.NewAnnouncer(f.view, f.node.DiskFull)
	backlog := &backlogMeter{
		hub: f.Hub, host: f.host, routes: f.Hub.NewRouteMeter(), sentWhenClear: make(map[string]int64),
	}
	f.Server, err = ingress.New(f.cfg.SizeBuffers(ports.Config{
		Cluster: &clusterPort{
			layoutAdapter: layoutAdapter{view: f.view}, groupInfo: f.groups, front: f, announcer: announcer,
		},
		Peers: &caller{cfg: f.cfg, host: f.host, view: f.view, hub: f.Hub, tasks: f.tasks},
		Hub: natsHub{
			backlogMeter: backlog, hub: f.Hub, node: f.cfg.NodeID, log: f.log, receivers: receivers,
			origins: origins.Start(f.cfg.NodeID, f.view, f.Hub, receivers),
		},
		Node: f.cfg.NodeID, Domain: f.Hub.Domain(), Version: f.node.Release, MinAck: minAck, Quotas: f.Quotas(),
		MoveRate: int64(f.cfg.MoveBytesPerSecond()), RateWindow: f.cfg.PlacementRules().Window,
		Logger: f.log.Named("ingress"),
	}, f.Hub.MaxPayload(), 0), f.view.Meta, f.readReplica)
	if err != nil {
		return err
	}
	(&callHandler{host: f.host, hub: f.Hub, server: f.Server}).handleCalls()
	f.host.Transport().Handle(cluster.CallClusterInfo, f.groups.onClusterInfo)
	f.Reports = f.serveReports()
	f.tasks.Go(f.watchLinks)
	f.startUplinkWatch()
	f.startCutOffWatch()
	f.tasks.Go(f.logUnreachableStreams)
	f.tasks.Go(func(ctx context.Context) { announcer.Run(ctx, f.Server) })
	f.gate.open(f.view, f.Server, announcer)
	return nil
}

// Reload reads the NATS configuration file again, and applies its limits.
func (f *Frontend) Reload() error {
	err := f.Hub.Reload()
	f.Server.SetQuotas(f.Quotas())
	return err
}

// drainTimeout bounds the wait for the publishes that are in flight when the node stops.
const drainTimeout = 2 * time.Second

// Drain waits for the publishes in flight. Requests that end from here on get "Server Shutdown".
func (f *Frontend) Drain(ctx context.Context) {
	if f.Server == nil {
		return
	}
	f.Server.Drain()
	ctx, cancel := context.WithTimeout(ctx, drainTimeout)
	defer cancel()
	f.Server.Settle(ctx)
}

// Close stops ingress before the hub, so that the last replies are still sent.
func (f *Frontend) Close(ctx context.Context) {
	if f.Server != nil {
		f.Server.Close()
	}
	if f.Hub != nil {
		f.stopHub(ctx)
	}
}

// stopHub notifies the clients of a graceful shutdown and stops the hub. This node's own replies have been sent.
func (f *Frontend) stopHub(ctx context.Context) {
	if ctx.Err() == nil {
		if routes, _ := f.Hub.RouteNames(); len(routes) > 0 {
			_ = f.Hub.Drain(ctx) // if ctx ends, it closes the remaining clients at once
			return
		}
		f.Hub.AnnounceStop() // without a route, no reply can still arrive
	}
	f.Hub.Stop()
}
