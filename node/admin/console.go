package admin

import (
	"context"
	"fmt"
	"net/http"
	"slices"
	"strings"
	"sync"

	"github.com/holdfast-mq/holdfast/ingress/engine"
	"github.com/holdfast-mq/holdfast/ingress/jsapi"
	"github.com/holdfast-mq/holdfast/ingress/ports"
	"github.com/holdfast-mq/holdfast/node/admin/console"
	"github.com/holdfast-mq/holdfast/node/cluster"
	"github.com/holdfast-mq/holdfast/node/config"
	"github.com/holdfast-mq/holdfast/node/monitor"
)

// withConsolePage serves the console's page without the token, which the page asks for. next authorizes all else.
func (s *Server) withConsolePage(next http.Handler) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if console.IsPage(r) && (s.credentials.tokens.Load() != nil || isLocalHostHeader(r.Host)) {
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

func (b consoleBackend) Report(ctx context.Context, q engine.ReportQuery) *monitor.Report {
	return b.s.node.Frontend.Reports.Report(ctx, q)
}

func (b consoleBackend) Streams() (n int) {
	for _, group := range b.s.node.View.Layout().Groups {
		n += len(b.s.node.Frontend.Server.StreamNames(group, engine.ReportQuery{}))
	}
	return n
}

func (b consoleBackend) Request(ctx context.Context, account, subject string, body []byte) ([]byte, error) {
	return b.s.node.Frontend.Server.Request(ctx, account, subject, body)
}

func (b consoleBackend) Publish(ctx context.Context, account string, m *ports.Msg) ([]byte, error) {
	// The node's own connection is exempt from this limit.
	if size, limit := len(m.Header)+len(m.Data), b.s.node.Frontend.Hub.MaxPayload(); size > limit {
		return nil, jsapi.WithText(jsapi.CodeBadRequest,
			fmt.Sprintf("the job has %d bytes with its headers, and max_payload is %d", size, limit))
	}
	return b.s.node.Frontend.Server.RequestMsg(ctx, account, m)
}

func (b consoleBackend) Cluster(ctx context.Context) console.Cluster {
	// All at once, because each waits up to a second for a silent node.
	var wg sync.WaitGroup
	groups := b.s.node.View.Layout().AllGroups()
	views := make([]*jsapi.ClusterInfo, len(groups))
	for i, group := range groups {
		wg.Go(func() { views[i] = b.s.node.Frontend.ClusterInfo(ctx, group) })
	}
	availability, health := b.s.node.Surveyor.Availability(ctx), b.s.node.Status.Health()
	wg.Wait()

	c := console.Cluster{
		Majority: availability.Majority, MayFail: availability.MayFail, Problems: health.Reasons, Notes: health.Notes,
		Copies: availability.Copies, StreamMoves: availability.StreamMoves,
	}
	own := b.s.node.View.ClockWarnings()
	for _, warning := range availability.Clocks {
		// The notes include this node's own. Their figures may differ, because they were read at another moment.
		subject, _, _ := strings.Cut(warning, " is ")
		if !slices.ContainsFunc(own, func(text string) bool { return strings.HasPrefix(text, subject+" is ") }) {
			c.Notes = append(c.Notes, warning)
		}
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
			Clients: m.NATS, Version: m.Version, Zone: a.Zone, Leaving: a.Leaving, Needed: a.Needed,
			DiskUsed: a.DiskUsed, DiskFree: a.DiskFree,
		})
	}
	for _, a := range availability.Groups {
		g := console.Group{ID: a.Group, Healthy: a.Healthy, Needed: a.Needed, Problems: a.Problems}
		g.Placement = a.Placement
		if i := slices.Index(groups, a.Group); i >= 0 && views[i] != nil && reachable[views[i].Leader] {
			g.Leader, g.Replicas = views[i].Leader, views[i].Replicas
		}
		c.Groups = append(c.Groups, g)
	}
	return c
}
