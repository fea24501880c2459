package admin

import (
	"cmp"
	"context"
	"net/http"
	"net/http/pprof"

	"github.com/holdfast-mq/holdfast/node/config"
	"github.com/holdfast-mq/holdfast/node/monitor"
	"github.com/holdfast-mq/holdfast/replication"
)

// handleMonitoring adds the routes for monitoring systems and profilers.
func (s *Server) handleMonitoring(routes *router) {
	limit := max(cmp.Or(s.cfg.MetricsLimit, config.DefaultMetricsLimit), 0)
	routes.handleRead("/metrics", monitor.MetricsHandler(s.node.Metrics, s.node.Frontend.Reports, limit).ServeHTTP)
	routes.handleRead("/jsz", monitor.JszHandler(s.node.Frontend.Reports, s.describeServer).ServeHTTP)
	routes.handleRead("/varz", func(w http.ResponseWriter, _ *http.Request) {
		body, err := s.node.Frontend.Hub.Varz()
		if err != nil {
			http.Error(w, "cannot describe the NATS server: "+err.Error(), http.StatusServiceUnavailable)
			return
		}
		w.Header().Set("Content-Type", "application/json")
		_, _ = w.Write(body) // the client has gone
	})
	// There is no /debug/pprof/cmdline, because flags may hold credentials. Profiles slow the node, and some force a
	// garbage collection, so they need the admin token.
	routes.handle("GET /debug/pprof/", pprof.Index)
	routes.handle("GET /debug/pprof/profile", pprof.Profile)
	routes.handle("GET /debug/pprof/trace", pprof.Trace)
}

// describeServer returns what /jsz shows besides the streams.
func (s *Server) describeServer(ctx context.Context) *monitor.Server {
	info := s.node.Frontend.Describe()
	info.Meta = cmp.Or(s.node.Frontend.ClusterInfo(ctx, replication.Metadata), info.Meta)
	return info
}
