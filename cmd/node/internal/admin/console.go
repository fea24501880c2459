package admin

import (
	"context"
	"net/http"
	"slices"
	"sync"

	"github.com/holdfast-mq/holdfast/cmd/node/internal/cluster"
	"github.com/holdfast-mq/holdfast/cmd/node/internal/config"
	"github.com/holdfast-mq/holdfast/cmd/node/internal/console"
	"github.com/holdfast-mq/holdfast/cmd/node/internal/monitor"
	"github.com/holdfast-mq/holdfast/ingress"
	"github.com/holdfast-mq/holdfast/ingress/jsapi"
)

// withConsolePage serves the console's page without the token, which the page asks for. next authorizes all else.
func (s *Server) withConsolePage(next http.Handler) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if console.IsPage(r) && (s.credentials.token.Load() != nil || isLocalHostHeader(r.Host)) {
			console.ServePage(w, r)
			return
		}
		next.ServeHTTP(w, r)
	})
}

// consoleBackend implements console.Backend.
type consoleBackend struct{ s *Server }

func (b consoleBackend) Session() console.Session {
	session := console.Session{Node: b.s.cfg.NodeID, Version: b.s.cfg.Version}
	if b.s.mayUseData() != nil {
		session.Locked = "NATS clients must authenticate here, so reading messages and changing queues requires " +
			"an admin token; restart the node with " + config.TokenFlag
	}
	return session
}

func (b consoleBackend) Report(ctx context.Context, q ingress.ReportQuery) *monitor.Report {
	return b.s.node.Frontend.Reports.Report(ctx, q)
}

func (b consoleBackend) Streams() (n int) {
	for i := range uint32(b.s.cfg.Groups) {
		n += len(b.s.node.Frontend.Server.StreamNames(i+1, ingress.ReportQuery{}))
	}
	return n
}

func (b consoleBackend) Request(ctx context.Context, account, subject string, body []byte) ([]byte, error) {
	return b.s.node.Frontend.Server.Request(ctx, account, subject, body)
}

func (b consoleBackend) Cluster(ctx context.Context) console.Cluster {
	// All at once, because each waits up to a second for a silent node.
	var wg sync.WaitGroup
	views := make([]*jsapi.ClusterInfo, len(b.s.node.View.Host.Groups()))
	for i := range views {
		wg.Go(func() { views[i] = b.s.node.Frontend.ClusterInfo(ctx, uint32(i)) })
	}
	availability, health := b.s.node.Surveyor.Availability(ctx), b.s.node.Status.Health()
	wg.Wait()

	c := console.Cluster{
		Majority: availability.Majority, MayFail: availability.MayFail, Problems: health.Reasons, Notes: health.Notes,
	}
	for _, why := range b.s.node.Status.Readiness() {
		if !slices.Contains(c.Problems, why) {
			c.Problems = append(c.Problems, why)
		}
	}
	reachable := make(map[string]bool)
	members := make(map[string]cluster.MemberStatus)
	for _, m := range b.s.node.View.MemberStatus() {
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
