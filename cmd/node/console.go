package node

import (
	"context"
	"net/http"
	"slices"
	"sync"

	"github.com/holdfast-mq/holdfast/cmd/node/internal/config"
	"github.com/holdfast-mq/holdfast/cmd/node/internal/console"
	"github.com/holdfast-mq/holdfast/cmd/node/internal/monitor"
	"github.com/holdfast-mq/holdfast/ingress"
	"github.com/holdfast-mq/holdfast/ingress/jsapi"
)

// withConsolePage serves the console's page without the token, which the page asks for. next authorizes all else.
func (n *Node) withConsolePage(next http.Handler) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if console.IsPage(r) && (n.security.token.Load() != nil || isLocalHostHeader(r.Host)) {
			console.ServePage(w, r)
			return
		}
		next.ServeHTTP(w, r)
	})
}

// consoleBackend implements console.Backend.
type consoleBackend struct{ n *Node }

func (b consoleBackend) Session() console.Session {
	s := console.Session{Node: b.n.cfg.NodeID, Version: BuildVersion()}
	if b.n.adminMayUseData() != nil {
		s.Locked = "NATS clients must authenticate here, so reading messages and changing queues requires an admin token; " +
			"restart the node with " + config.TokenFlag
	}
	return s
}

func (b consoleBackend) Report(ctx context.Context, q ingress.ReportQuery) *monitor.Report {
	return b.n.front.Reports.Report(ctx, q)
}

func (b consoleBackend) Streams() (n int) {
	for i := range uint32(b.n.cfg.Groups) {
		n += len(b.n.front.Server.StreamNames(i+1, ingress.ReportQuery{}))
	}
	return n
}

func (b consoleBackend) Request(ctx context.Context, account, subject string, body []byte) ([]byte, error) {
	return b.n.front.Server.Request(ctx, account, subject, body)
}

func (b consoleBackend) Cluster(ctx context.Context) console.Cluster {
	// All at once, because each waits up to a second for a silent node.
	var wg sync.WaitGroup
	views := make([]*jsapi.ClusterInfo, len(b.n.host.Groups()))
	for i := range views {
		wg.Go(func() { views[i] = b.n.front.ClusterInfo(ctx, uint32(i)) })
	}
	availability, health := b.n.surveyor.Availability(ctx), b.n.Health()
	wg.Wait()

	c := console.Cluster{
		Majority: availability.Majority, MayFail: availability.MayFail, Problems: health.Reasons, Notes: health.Notes,
	}
	for _, why := range b.n.Readiness() {
		if !slices.Contains(c.Problems, why) {
			c.Problems = append(c.Problems, why)
		}
	}
	reachable := make(map[string]bool)
	members := make(map[string]MemberStatus)
	for _, m := range b.n.view.MemberStatus() {
		members[m.ID] = m
	}
	for _, a := range availability.Nodes {
		m := members[a.ID]
		reachable[a.ID] = a.Reachable
		c.Nodes = append(c.Nodes, console.Node{
			ID: a.ID, Reachable: a.Reachable, Stopping: a.Stopping, Voter: len(m.Votes) > 0,
			Clients: m.NATS, Version: m.Version,
		})
	}
	for _, a := range availability.Groups {
		g := console.Group{ID: a.Group, Healthy: a.Healthy, Needed: a.Needed, Problems: a.Problems}
		if view := views[a.Group]; view != nil && reachable[view.Leader] {
			g.Leader, g.Replicas = view.Leader, view.Replicas
		}
		c.Groups = append(c.Groups, g)
	}
	return c
}
