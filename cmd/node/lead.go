package node

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"sync"
	"time"

	"go.uber.org/zap"

	"github.com/holdfast-mq/holdfast/cmd/node/internal/cluster"
	"github.com/holdfast-mq/holdfast/cmd/node/internal/task"
	"github.com/holdfast-mq/holdfast/ingress"
	"github.com/holdfast-mq/holdfast/ingress/jsapi"
	"github.com/holdfast-mq/holdfast/replication"
	"github.com/holdfast-mq/holdfast/storage/record"
)

// handler leads a group through ingress.
func (n *Node) handler(group uint32) replication.Handler { //nolint:ireturn // as the port wants it
	if group == replication.Metadata {
		return nil
	}
	return leader{n, group}
}

type leader struct {
	n     *Node
	group uint32
}

// Lead implements replication.Handler.
func (l leader) Lead(ctx context.Context, t *replication.Term) {
	select {
	case <-l.n.ready:
	case <-ctx.Done():
		return
	}
	if task.Every(ctx, cluster.PollInterval, l.n.view.Restoring); ctx.Err() != nil {
		return
	}
	l.n.server.Lead(ctx, l.group, t, rows{l.n.host.Group(l.group).Reader()})
}

func (n *Node) startIngress(context.Context) error {
	minAck, err := jsapi.ParseAckLevel(n.cfg.MinAck)
	if err != nil {
		return fmt.Errorf("min-ack: %w", err)
	}
	receivers, err := n.hub.NewReceivers()
	if err != nil {
		return err
	}
	n.turns = newTurnHistogram()
	n.server, err = ingress.New(n.cfg.SizeBuffers(ingress.Config{
		Node: n.cfg.NodeID, Domain: n.hub.Domain(), Version: Version, MinAck: minAck, Groups: uint32(n.cfg.Groups),
		Voters: n.view.Voters, Resign: n.resign, Cluster: n.cluster, ReadIndex: n.view.ReadIndex,
		AwaitSuccessor: n.awaitSuccessor, StepDown: n.stepDown, CollectWorkers: n.collectWorkers,
		CheckSubject: n.hub.CheckSubscription, RepliesWithoutLeader: n.repliesWithoutLeader,
		Subscribed: n.hub.Subscribed, Imported: n.hub.Imported, PassWorkers: n.passWorkers, RelayGets: n.relayGets,
		Quotas: n.quotas(), PeerAPIStats: n.peerAPIStats, LeaderCluster: n.leaderCluster,
		Backlog: n.newBacklogMeter().measure, PauseClient: n.pauseClient,
		BehindUplink: n.hub.BehindUplink, Detached: n.detached, Receivers: receivers, AskReceived: n.askReceived,
		Open: n.open, FeatureLevel: n.view.Level, Successors: successors{n.host, n.cfg.NodeID},
		Full:        n.disk.Refusing,
		AgesTrusted: n.clocks.AgesTrusted, Now: n.clocks.Now,
		ObserveTurn:    func(d time.Duration) { n.turns.Observe(d.Seconds()) },
		ObservePublish: n.latencies.observePublish,
		Logger:         n.log.Named("ingress"),
	}, n.hub.MaxPayload()), natsHub{n.hub, n.cfg.NodeID, n.log}, n.meta, func(group uint32) ingress.Store {
		return rows{n.host.Group(group).Reader()}
	})
	if err != nil {
		return err
	}
	n.host.Transport().Handle(cluster.CallClaim, n.onClaim)
	n.host.Transport().Handle(cluster.CallWorkers, n.onWorkers)
	n.host.Transport().Handle(cluster.CallHandover, func(_ context.Context, _ string, group uint32, page []byte) ([]byte, error) {
		return nil, n.server.Handover(group, page)
	})
	n.host.Transport().Handle(cluster.CallWake, n.onWake)
	n.host.Transport().Handle(cluster.CallReceived, n.onReceived)
	n.host.Transport().Handle(cluster.CallGets, n.onGets)
	n.host.Transport().Handle(cluster.CallAPIStats, n.onAPIStats)
	n.host.Transport().Handle(cluster.CallClusterInfo, n.onClusterInfo)
	n.host.Transport().Handle(cluster.CallBacklog, n.onBacklog)
	n.host.Transport().Handle(cluster.CallPauseClient, n.onPauseClient)
	n.reports = serveReports(n)
	n.tasks.Go(n.watchLinks)
	n.startUplinkWatch()
	n.host.Transport().Handle(cluster.CallBarrier, n.onBarrier)
	n.view.HandleSendCommit()
	close(n.ready)
	return nil
}

// resignTimeout bounds one try to hand a group over.
const resignTimeout = 5 * time.Second

// resign gives the leadership of a group away.
func (n *Node) resign(group uint32) {
	n.tasks.Go(func(ctx context.Context) {
		ctx, cancel := context.WithTimeout(ctx, resignTimeout)
		defer cancel()
		if err := n.transferGroup(ctx, n.host.Group(group), ""); err != nil {
			n.log.Warn("cannot transfer leadership", zap.Uint32("group", group), zap.Error(err))
		}
	})
}

// handOver gives a group to another node, to the best one if to is empty, if it can take it.
func (n *Node) handOver(ctx context.Context, g *replication.Group, to string) {
	ctx, cancel := context.WithTimeout(ctx, resignTimeout)
	defer cancel()
	if err := n.transferGroup(ctx, g, to); err != nil && !errors.Is(err, record.ErrNotLeader) {
		n.log.Info("leadership was not transferred", zap.Uint32("group", g.ID()), zap.Error(err))
	}
}

// handOverAll gives away every group that this node leads.
func (n *Node) handOverAll(ctx context.Context) {
	handOver := func(g *replication.Group) {
		if ctx.Err() == nil && g.Term() != nil && len(g.Status().Members) > 1 {
			n.handOver(ctx, g, "")
		}
	}
	var wg sync.WaitGroup
	for _, g := range n.host.Groups()[1:] {
		wg.Go(func() { handOver(g) })
	}
	wg.Wait()
	handOver(n.host.Group(replication.Metadata)) // last: it knows where the others went
}

// linkPatience is how long a leader may be without its hub link before it gives
// leadership to a node whose link lives.
const linkPatience = time.Second

// watchLink gives leadership away while the hub link is down, that of group 0 too: its leader answers clients as well,
// over the link. Nobody knows whose link lives, so any other voter will do, another one each time: one without a link
// gives the group on at once.
func (n *Node) watchLink(ctx context.Context) {
	task.Every(ctx, linkPatience/4, func() bool {
		since, down := n.server.LinkDown()
		if !down || time.Since(since) <= linkPatience {
			return true
		}
		for _, g := range slices.Backward(n.host.Groups()) {
			if to := n.anyOther(g); g.Term() != nil && to != "" {
				n.handOver(ctx, g, to)
			}
		}
		return true
	})
}

// anyOther returns a voter of a group by chance, this node left out; "" if there is no other.
func (n *Node) anyOther(g *replication.Group) string {
	var others []string
	for _, m := range g.Status().Members {
		if m.Voter && m.Node != n.cfg.NodeID {
			others = append(others, m.Node)
		}
	}
	if len(others) == 0 {
		return ""
	}
	return others[rand.IntN(len(others))] //nolint:gosec // no secret
}
