package node

import (
	"cmp"
	"context"
	"net/http"
	"net/http/pprof"

	"github.com/holdfast-mq/holdfast/cmd/node/internal/config"
	"github.com/holdfast-mq/holdfast/cmd/node/internal/monitor"
	"github.com/holdfast-mq/holdfast/ingress/jsapi"
	"github.com/holdfast-mq/holdfast/replication"
)

// isNATSMonitoring reports whether a request is for a route that imitates the monitoring port of nats-server. Its
// errors must not be JSON; see monitor.JszHandler.
func isNATSMonitoring(r *http.Request) bool { return r.URL.Path == "/jsz" || r.URL.Path == "/varz" }

// handleMonitoring adds the routes for monitoring systems and profilers.
func handleMonitoring(mux *http.ServeMux, n *Node) {
	limit := max(cmp.Or(n.cfg.MetricsLimit, DefaultMetricsLimit), 0)
	mux.Handle("GET /metrics", monitor.MetricsHandler(n.metrics(), n.front.Reports, limit))
	mux.Handle("GET /jsz", monitor.JszHandler(n.front.Reports, func(ctx context.Context) *monitor.Server {
		return describeServer(ctx, n)
	}))
	mux.HandleFunc("GET /varz", func(w http.ResponseWriter, _ *http.Request) {
		body, err := n.front.Hub.Varz()
		if err != nil {
			http.Error(w, "cannot describe the NATS server: "+err.Error(), http.StatusServiceUnavailable)
			return
		}
		w.Header().Set("Content-Type", "application/json")
		_, _ = w.Write(body) // the client has gone
	})
	// There is no /debug/pprof/cmdline, because flags may hold credentials.
	mux.HandleFunc("GET /debug/pprof/", pprof.Index)
	mux.HandleFunc("GET /debug/pprof/profile", pprof.Profile)
	mux.HandleFunc("GET /debug/pprof/trace", pprof.Trace)
}

// describeServer returns what /jsz shows besides the streams.
func describeServer(ctx context.Context, n *Node) *monitor.Server {
	quotas := n.front.Quotas()
	s := &monitor.Server{
		ID: n.front.Hub.ServerID(), Domain: n.front.Hub.Domain(), MaxMemory: quotas.MaxMemory, MaxStore: quotas.MaxStore,
		Meta: n.front.ClusterInfo(ctx, replication.Metadata), Voters: n.view.Voters(replication.Metadata),
	}
	if s.Meta == nil {
		s.Meta = &jsapi.ClusterInfo{}
	}
	for _, a := range n.front.Hub.Accounts() {
		if a.JetStream {
			s.Accounts = append(s.Accounts, monitor.Account{
				Name: a.Name, Limits: quotas.Account(a.Name), API: n.front.Server.APIStats(a.Name),
			})
		}
	}
	return s
}

// isOpenMonitoring reports whether --monitoring-auth exempts a request from the admin token.
func isOpenMonitoring(cfg *config.Settings, r *http.Request) bool {
	return cfg.MonitoringAuth == config.MonitoringAuthNone && (isNATSMonitoring(r) || r.URL.Path == "/metrics")
}
