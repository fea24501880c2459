package admin

import (
	"crypto/sha256"
	"errors"
	"net/http"
	"net/netip"
	"net/url"
	"strings"

	"github.com/holdfast-mq/holdfast/node/admin/console"
	"github.com/holdfast-mq/holdfast/node/config"
)

// requireAuthorization requires a token if there is one, and a loopback Host header otherwise. Requests with the
// read-only token go to readOnly. A probe without credentials gets the status of /healthz, /readyz or /caught-up, without
// the reasons.
func (s *Server) requireAuthorization(next, readOnly http.Handler) http.Handler {
	probes := http.NewServeMux()
	probes.HandleFunc("GET /healthz", func(w http.ResponseWriter, _ *http.Request) {
		replyHealth(w, Health{OK: s.node.Status.Health().OK})
	})
	probes.HandleFunc("GET /readyz", func(w http.ResponseWriter, _ *http.Request) {
		replyHealth(w, Health{OK: len(s.node.Status.Readiness()) == 0})
	})
	probes.HandleFunc("GET /caught-up", func(w http.ResponseWriter, _ *http.Request) {
		s.markCutOff(w)
		replyHealth(w, Health{OK: len(s.node.CatchingUp()) == 0})
	})
	probes.HandleFunc("/", func(w http.ResponseWriter, _ *http.Request) { replyUnauthorized(w) })
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		want, header := s.credentials.tokens.Load(), r.Header.Get("Authorization")
		switch {
		case want == nil && !isLocalHostHeader(r.Host) && isNATSMonitoring(r):
			http.Error(w, "the Host header must be localhost or a loopback address", http.StatusForbidden)
		case want == nil && !isLocalHostHeader(r.Host):
			// A web page whose DNS name resolves to 127.0.0.1 passes the cross-origin check.
			replyJSON(w, http.StatusForbidden, Problem{
				Error: "without " + config.TokenFlag + ", the Host header must be localhost or a loopback address",
			})
		case want == nil, isOpenMonitoring(s.cfg, r):
			next.ServeHTTP(w, r)
		case bearsToken(header, want.admin):
			next.ServeHTTP(w, s.withProxyUser(r))
		case bearsToken(header, want.readOnly):
			if s.cfg.AdminHidePayloads {
				r = r.WithContext(console.WithHiddenPayloads(r.Context()))
			}
			readOnly.ServeHTTP(w, s.withProxyUser(r))
		case isNATSMonitoring(r):
			w.Header().Set("WWW-Authenticate", "Bearer")
			http.Error(w, "send the admin token, or start the node with --monitoring-auth none", http.StatusUnauthorized)
		case header == "":
			probes.ServeHTTP(w, r)
		default:
			replyUnauthorized(w)
		}
	})
}

func replyUnauthorized(w http.ResponseWriter) {
	w.Header().Set("WWW-Authenticate", "Bearer")
	replyJSON(w, http.StatusUnauthorized, Problem{Error: "the request has no valid token (Authorization: Bearer …)"})
}

func bearsToken(header string, want digests) bool {
	scheme, token, _ := strings.Cut(header, " ")
	got := sha256.Sum256([]byte(strings.TrimSpace(token)))
	return strings.EqualFold(scheme, "Bearer") && want.contains(got)
}

// isLocalHostHeader reports whether a Host header names this machine. Browsers always send one; HTTP/1.0 probes may not.
func isLocalHostHeader(header string) bool {
	host := (&url.URL{Host: header}).Hostname()
	ip, err := netip.ParseAddr(host)
	loopback := err == nil && ip.IsLoopback()
	return header == "" || strings.EqualFold(host, "localhost") || loopback
}

// mayUseData returns an error if the admin listener must not expose payloads or change anything. Where NATS clients
// authenticate, a listener without a token would let every local user bypass that.
func (s *Server) mayUseData() error {
	if s.credentials.tokens.Load() != nil || !s.node.Frontend.Hub.AuthenticatesClients() {
		return nil
	}
	return errors.New("NATS clients of this node must authenticate, so this request needs an admin token; " +
		"restart the node with " + config.TokenFlag + ", and send that token")
}

// protectLogins serves the routes, but only those of the read-only token while mayUseData fails.
func (s *Server) protectLogins(routes *router) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if routes.needsAdminToken(r) { // first, because mayUseData waits for a reload, and probes must not
			if err := s.mayUseData(); err != nil {
				replyJSON(w, http.StatusForbidden, Problem{Error: err.Error()})
				return
			}
		}
		routes.serve(w, r)
	})
}

// isNATSMonitoring reports whether a request is for a route that imitates the monitoring port of nats-server. Its
// errors must not be JSON; see monitor.JszHandler.
func isNATSMonitoring(r *http.Request) bool { return r.URL.Path == "/jsz" || r.URL.Path == "/varz" }

// isOpenMonitoring reports whether --monitoring-auth exempts a request from the admin token.
func isOpenMonitoring(cfg *config.Settings, r *http.Request) bool {
	return cfg.MonitoringAuth == config.MonitoringAuthNone && (isNATSMonitoring(r) || r.URL.Path == "/metrics")
}
