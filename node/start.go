package node

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"time"

	"go.uber.org/zap"

	"github.com/holdfast-mq/holdfast/node/admin"
	"github.com/holdfast-mq/holdfast/node/backup"
	"github.com/holdfast-mq/holdfast/node/cluster"
	"github.com/holdfast-mq/holdfast/node/cluster/bootstrap"
	"github.com/holdfast-mq/holdfast/node/cluster/controller"
	"github.com/holdfast-mq/holdfast/node/cluster/lifecycle"
	"github.com/holdfast-mq/holdfast/node/datadir"
	"github.com/holdfast-mq/holdfast/node/frontend"
	"github.com/holdfast-mq/holdfast/node/host/descriptors"
	"github.com/holdfast-mq/holdfast/node/host/idle"
	"github.com/holdfast-mq/holdfast/node/host/outage"
	"github.com/holdfast-mq/holdfast/node/host/reload"
	"github.com/holdfast-mq/holdfast/node/host/slowdisk"
	"github.com/holdfast-mq/holdfast/node/host/systemd"
	"github.com/holdfast-mq/holdfast/node/host/task"
	"github.com/holdfast-mq/holdfast/node/metrics"
	"github.com/holdfast-mq/holdfast/node/recovery"
	"github.com/holdfast-mq/holdfast/node/sysreport"
	"github.com/holdfast-mq/holdfast/node/verify"
	"github.com/holdfast-mq/holdfast/replication"
	"github.com/holdfast-mq/holdfast/replication/transport"
	"github.com/holdfast-mq/holdfast/storage"
	"github.com/holdfast-mq/holdfast/storage/disk"
	"github.com/holdfast-mq/holdfast/storage/seglog"
)

// Start builds and starts a node. ctx bounds the start only. If a step fails, the earlier ones are undone.
func Start(ctx context.Context, cfg Config) (*Node, error) {
	n := &Node{log: cfg.Logger, state: lifecycle.NewState(), latencies: metrics.NewLatencies()}
	n.files = reload.NewWatcher(func() string { return fingerprintFiles(&cfg) }, n.loadFiles)
	if err := n.validateSettings(cfg, zap.NewNop()); err != nil { // the hub logs its warnings when it starts
		return nil, err
	}
	n.tasks = task.NewGroup(ctx)
	n.peers = cluster.NewPeers(n.cfg)
	n.outages = outage.NewFilter(n.log, n.peers.NodeAt)
	n.log = n.outages.Logger()
	n.cfg.Logger = n.log
	n.descriptors = descriptors.NewGuard(n.log)
	for _, step := range []func(context.Context) error{
		n.cfg.AwaitAdvertisedName, n.claimDataDir, n.checkStoredPeers, n.watchDisk,
		n.startGroups, n.checkEarlierClaim, n.startFrontend, n.joinCluster, n.serveSystemAccount, n.startAdmin,
	} {
		if err := step(ctx); err != nil {
			return nil, errors.Join(err, n.Stop(ctx))
		}
	}
	n.tasks.Go(func(ctx context.Context) { n.files.Run(ctx, n.log) })
	if cfg.NotifySocket != "" {
		n.tasks.Go(n.reportToSystemd)
	}
	return n, nil
}

func (n *Node) reportToSystemd(ctx context.Context) {
	systemd.Report(ctx, n.cfg.NotifySocket, systemd.Node{
		Readiness: n.Readiness, Stopping: n.state.Stopping,
		LacksPeers: func(ctx context.Context) bool { // peers that reject this node's settings are not missing
			return n.auth.Mismatch() == "" && n.boot.Disagreement() == "" && n.surveyor.LacksPeers(ctx)
		},
	}, n.log)
}

func (n *Node) claimDataDir(ctx context.Context) (err error) {
	n.lock, err = datadir.Claim(ctx, n.cfg)
	if err != nil {
		return err
	}
	return datadir.Adopt(n.cfg)
}

func (n *Node) checkStoredPeers(ctx context.Context) error {
	return cluster.CheckStoredPeers(ctx, n.cfg, n.auth.SecureRaft(transport.Config{}))
}

func (n *Node) watchDataDir(ctx context.Context) {
	if err := datadir.Watch(ctx, n.cfg, n.lock, n.host); err != nil {
		n.state.Fail(err)
	}
}

// watchDisk starts the guard through which all writes to the data directory go. It precedes opening the files, which
// may need the ballast too.
func (n *Node) watchDisk(context.Context) error {
	guard, err := disk.New(disk.Config{
		FS: n.cfg.FileSystem(), Dir: n.cfg.DataDir, MinFree: int64(n.cfg.DiskMinFree), Ballast: int64(n.cfg.DiskBallast),
		Logger: n.log.Named("disk"),
	})
	if err != nil {
		return err
	}
	n.disk = guard
	n.tasks.Go(guard.Run)
	n.diskSpeed = slowdisk.NewMeter(n.log.Named("disk"))
	// A probe bypasses the guard, because it is not worth the ballast.
	n.tasks.Go(func(ctx context.Context) { n.diskSpeed.Run(ctx, n.cfg.FileSystem(), n.cfg.DataDir) })
	return nil
}

func (n *Node) observeFsync(took time.Duration) {
	n.latencies.ObserveFsync(took)
	n.diskSpeed.Observe(took)
}

// openCaches creates the caches that all groups share and returns the configuration of their stores.
func (n *Node) openCaches() storage.Config {
	n.caches = n.cfg.CacheSizes()
	n.shared = storage.NewShared(n.caches.Total, n.descriptors.TableFiles())
	n.log.Debug("sized the storage caches", zap.Int64("block_bytes", n.caches.Blocks),
		zap.Int64("memtable_bytes", n.caches.MemTable), zap.Int64("total_bytes", n.caches.Total))
	return storage.Config{Shared: n.shared, MemTableSize: int(n.caches.MemTable)}
}

func (n *Node) startGroups(context.Context) error {
	gate := frontend.NewGate()
	host, err := replication.Open(n.tasks.Context(), replication.Config{
		NodeID: n.cfg.NodeID, Dir: n.cfg.DataDir, FS: n.disk.FS(), Groups: n.cfg.Groups, Timeouts: n.cfg.Timeouts(),
		Transport: n.auth.SecureRaft(transport.Config{Listen: n.cfg.RaftListen, Resolve: n.peers.Resolve}),
		Log: seglog.Config{
			SegmentSize: max(n.cfg.SegmentSize, seglog.DefaultSegmentSize), SmallSegments: n.cfg.SegmentSize,
			SealAfter: seglog.DefaultSealAfter, ObserveSync: n.observeFsync,
			TailBytes: n.cfg.LogTailBytes(),
		},
		Retention: n.cfg.LogRetention(), Short: n.disk.Short, RecoveryWait: n.cfg.RecoveryWait, Store: n.openCaches(),
		ElectAfter: n.cfg.ElectAfter,
		Handler:    gate.Handler, Nodes: n.peers.Live, LastAddress: n.peers.LastHeard, Others: n.cfg.ExpectsOthers(),
		MoveRate: int64(n.cfg.MoveBytesPerSecond()), Buffers: n.cfg.ReplicaBuffers,
		Spare: n.disk.Spare, Restarting: n.state.Restarting, Fatal: n.state.Fail, Logger: n.log.Named("raft"),
	})
	if err != nil {
		return fmt.Errorf("data directory %s: %w", n.cfg.DataDir, err)
	}
	n.host = host
	n.tasks.Go(n.watchDataDir)
	n.view = cluster.NewView(n.cfg, host, n.peers, n.tasks)
	n.tasks.Go(func(ctx context.Context) { n.outages.Run(ctx, n.view.Connected) })
	n.tasks.Go(func(ctx context.Context) { idle.ReleaseMemory(ctx, n.view.Applied, n.shared.EvictBlocks) })
	n.tasks.Go(n.limitBlockCache)
	n.clocks = cluster.NewClocks(n.view)
	n.surveyor = cluster.NewSurveyor(n.view, n.state.Stopping, n.disk.Refusing)
	n.front = frontend.New(n.cfg, n.view, gate, n.tasks, frontend.Node{
		Auth: n.auth, Clocks: n.clocks, Release: Version, Open: n.mayCreateStreams, DiskFull: n.disk.Refusing,
		Fail: n.state.Fail, TurnObserver: n.latencies.TurnObserver, ObservePublish: n.latencies.ObservePublish,
		DiskSpare: n.spareWithoutArchiveLog, AdmitClient: n.descriptors.AdmitClient, MaxClients: n.descriptors.MaxClients(),
		DiskSpeed: n.diskSpeed.Read,
	})
	return cmp.Or(n.cfg.CheckLevel(n.view.Level()), n.cfg.CheckGroups(n.view.ClusterRow().Groups))
}

func (n *Node) checkEarlierClaim(ctx context.Context) error {
	return lifecycle.CheckEarlierClaim(ctx, n.cfg, n.view)
}

func (n *Node) startFrontend(ctx context.Context) error {
	if err := n.front.StartHub(ctx); err != nil {
		return err
	}
	n.backups = backup.Start(n.cfg, n.view, n.disk.Status, n.tasks)
	n.view.HandleSendCommit()
	n.verifier = verify.Start(n.cfg, n.view, n.disk.Status, n.tasks)
	return n.front.StartIngress(ctx)
}

// joinCluster starts gossip, the bootstrap and the membership loops. It does not wait for other nodes.
func (n *Node) joinCluster(ctx context.Context) error {
	n.boot = bootstrap.New(n.cfg, n.view, n.auth.Keyring)
	if err := n.joinWithPart(); err != nil {
		return err
	}
	n.boot.HandleCalls()
	n.member = lifecycle.NewMember(n.cfg, n.view, n.state, lifecycle.Node{
		Addresses: n.front.Hub, TransferAll: n.front.Transfers.TransferAll, Ready: n.isReady, Census: n.surveyor.Census,
	})
	n.member.HandleCalls()
	n.surveyor.SetGauges(n.placementGauges())
	n.surveyor.HandleCalls()
	control := controller.New(n.cfg, n.view, n.surveyor, n.front.Transfers, n.state)
	control.HandleCalls()
	n.front.Transfers.HandleCalls()
	n.clocks.HandleCalls()
	n.tasks.Go(n.clocks.LogWarnings)
	if len(n.cfg.Peers) == 0 && n.cfg.SerfListen != "" {
		if err := n.member.StartGossip(n.tasks, n.auth, n.boot); err != nil {
			return err
		}
	}
	if err := n.boot.Start(ctx, n.tasks); err != nil {
		return err
	}
	n.member.Start(n.tasks)
	n.tasks.Go(control.Run)
	n.tasks.Go(n.front.Transfers.WatchLink)
	n.tasks.Go(n.front.Transfers.WatchDisks)
	n.tasks.Go(n.front.Transfers.WatchRoutes)
	return nil
}

// joinWithPart adds a restored part of a backup to its cluster, if the data directory holds one.
func (n *Node) joinWithPart() error {
	joiner, err := backup.NewJoiner(n.cfg, n.view)
	if joiner == nil {
		return err
	}
	n.boot.JoinOnly(joiner.Awaits())
	n.tasks.Go(func(ctx context.Context) {
		if err := joiner.Run(ctx); err != nil {
			n.state.Fail(err)
		}
	})
	return nil
}

// serveSystemAccount follows joinCluster, because the node's health depends on the bootstrap.
func (n *Node) serveSystemAccount(context.Context) error {
	return n.front.Hub.ServeSystem(sysreport.New(&sysreport.Node{
		DataDir: n.cfg.DataDir, Leaders: n.front.Reports, Replicas: n.front.Server.Replicas(),
		Describe: n.front.Describe, Group: n.front.LocalClusterInfo, ServerNames: n.front.Hub.ServerNames,
		Limits: n.front.Quotas,
		Raft: func(group uint32) replication.Status {
			if g := n.host.Group(group); g != nil {
				return g.Status()
			}
			return replication.Status{Group: group, Role: replication.RoleStopped} // it has just moved away
		},
		Free: func() int64 {
			free, _ := n.freeWithoutArchiveLog()
			return free
		},
		Problems: func() []string { return append(n.Health().Reasons, n.Readiness()...) },
	}))
}

// startAdmin comes last, so that every part that the listener uses exists.
func (n *Node) startAdmin(ctx context.Context) (err error) {
	operator := recovery.New(n.view) // it also replies to other nodes
	if n.cfg.AdminListen == "" {
		return nil
	}
	registry := metrics.NewRegistry(&metrics.Sources{
		Settings: n.cfg, Started: n.state.Started(), Ready: n.isReady, View: n.view, Hub: n.front.Hub,
		Server: n.front.Server, Disk: n.disk, Caches: n.shared, CacheSizes: n.caches, Rejections: n.auth.Rejections,
		ReloadFailed: n.files.Failed, AdminCertificate: n.credentials.Certificate, RejectedConns: n.descriptors.Rejected,
		LastBackup: n.backups.LastSuccess,
		SlowDisk:   func() bool { return n.diskSpeed.Read().Slow },
	}, n.latencies)
	n.admin, err = admin.Start(ctx, n.cfg, n.credentials, n.tasks, &admin.Node{
		View: n.view, Surveyor: n.surveyor, Clocks: n.clocks, Frontend: n.front, Backups: n.backups, Metrics: registry,
		Member: n.member, Status: n, Recovery: operator, CatchingUp: n.catchingUp, Limit: n.descriptors.LimitAdmin,
		Verifier: n.verifier,
	})
	return err
}
