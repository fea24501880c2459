package node

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"sync"
	"sync/atomic"

	"go.uber.org/zap"

	"github.com/holdfast-mq/holdfast/cmd/node/internal/backup"
	"github.com/holdfast-mq/holdfast/cmd/node/internal/bootstrap"
	"github.com/holdfast-mq/holdfast/cmd/node/internal/cluster"
	"github.com/holdfast-mq/holdfast/cmd/node/internal/config"
	"github.com/holdfast-mq/holdfast/cmd/node/internal/datadir"
	"github.com/holdfast-mq/holdfast/cmd/node/internal/frontend"
	"github.com/holdfast-mq/holdfast/cmd/node/internal/lifecycle"
	"github.com/holdfast-mq/holdfast/cmd/node/internal/peerauth"
	"github.com/holdfast-mq/holdfast/cmd/node/internal/task"
	"github.com/holdfast-mq/holdfast/replication"
	"github.com/holdfast-mq/holdfast/replication/transport"
	"github.com/holdfast-mq/holdfast/storage"
	"github.com/holdfast-mq/holdfast/storage/disk"
	"github.com/holdfast-mq/holdfast/storage/seglog"
)

// Node is a running node.
type Node struct {
	cfg     *config.Settings
	log     *zap.Logger
	host    *replication.Host
	disk    *disk.Guard
	backups *backup.Source
	front   *frontend.Frontend
	meta    *cluster.Meta
	admin   *admin
	lock    *datadir.Lock
	tasks   *task.Group
	once    sync.Once
	failed  error

	latencies *latencies

	auth     *peerauth.Auth
	security security

	caches config.CacheSizes
	shared *storage.Shared

	peers    *cluster.Peers
	view     *cluster.View
	surveyor *cluster.Surveyor
	clocks   *cluster.Clocks

	wasReady atomic.Bool // readiness has found nothing to wait for, at least once

	state  *lifecycle.State
	member *lifecycle.Member
	boot   *bootstrap.Bootstrapper
}

// Start builds and starts a node. ctx bounds the start only. What was started is
// stopped again if it fails.
func Start(ctx context.Context, cfg Config) (*Node, error) {
	n := &Node{
		log: cfg.Logger, state: lifecycle.NewState(),
		latencies: newLatencies(),
	}
	if err := n.preflight(cfg, zap.NewNop()); err != nil { // the hub logs its warnings when it starts
		return nil, err
	}
	n.tasks, n.peers = task.NewGroup(ctx), cluster.NewPeers(n.cfg)
	for _, step := range []func(context.Context) error{
		n.cfg.AwaitAdvertisedName, n.claimDataDir, n.watchDisk,
		n.startGroups, n.startFrontend, n.join, n.startAdmin,
	} {
		if err := step(ctx); err != nil {
			return nil, errors.Join(err, n.Stop(ctx))
		}
	}
	return n, nil
}

// Failed is told when the node can not go on; it must be stopped then.
func (n *Node) Failed() <-chan error { return n.state.Failed() }

func (n *Node) startGroups(context.Context) error {
	gate := frontend.NewGate()
	host, err := replication.Open(n.tasks.Context(), replication.Config{
		NodeID: n.cfg.NodeID, Dir: n.cfg.DataDir, FS: n.disk.FS(), Groups: n.cfg.Groups, Timeouts: n.cfg.Timeouts(),
		Transport: n.auth.SecureRaft(transport.Config{Listen: n.cfg.RaftListen, Resolve: n.peers.Resolve}), LastAddress: n.peers.LastHeard,
		Log: seglog.Config{
			SegmentSize: n.cfg.SegmentSize, SealAfter: seglog.DefaultSealAfter, ObserveSync: n.latencies.observeFsync,
			TailBytes: n.cfg.LogTailBytes(),
		},
		Retention: n.cfg.LogRetention(), Short: n.disk.Short, RecoveryWait: n.cfg.RecoveryWait, Store: n.openCaches(),
		Handler: gate.Handler, Nodes: n.peers.Live, Others: n.cfg.ExpectsOthers(), Logger: n.log.Named("raft"), Fatal: n.state.Fail,
		Restarting: n.state.Restarting,
	})
	if err != nil {
		return fmt.Errorf("data directory %s: %w", n.cfg.DataDir, err)
	}
	n.host, n.view = host, cluster.NewView(n.cfg, host, n.peers, n.tasks)
	n.meta, n.clocks = n.view.Meta, cluster.NewClocks(n.view)
	n.surveyor = cluster.NewSurveyor(n.view, n.state.Stopping, n.disk.Refusing)
	n.front = frontend.New(n.cfg, n.view, gate, n.tasks, frontend.Node{
		Auth: n.auth, Clocks: n.clocks, Release: Version, Open: n.open, DiskFull: n.disk.Refusing, Fail: n.state.Fail,
		ObserveTurn: n.latencies.observeTurn, ObservePublish: n.latencies.observePublish,
	})
	return cmp.Or(n.cfg.CheckLevel(n.view.Level()), n.cfg.CheckGroups(n.view.ClusterRow().Groups))
}

func (n *Node) claimDataDir(ctx context.Context) (err error) {
	if n.lock, err = datadir.Claim(ctx, n.cfg); err != nil {
		return err
	}
	return datadir.Adopt(n.cfg)
}

func (n *Node) startFrontend(ctx context.Context) error {
	if err := n.front.StartHub(ctx); err != nil {
		return err
	}
	n.backups = backup.NewSource(n.cfg, n.view, n.disk.Status)
	n.backups.HandleCalls()
	n.view.HandleSendCommit()
	return n.front.StartIngress(ctx)
}
