package node

import (
	"crypto/sha256"
	"crypto/subtle"
	"net/http"
	"net/netip"
	"net/url"
	"strings"

	"github.com/holdfast-mq/holdfast/cmd/node/internal/config"
)

// loadToken reads the admin token, if one is configured, and keeps its digest.
func (n *Node) loadToken() error {
	if n.cfg.AdminListen == "" || n.cfg.AdminTokenFile == "" {
		return nil
	}
	token, err := ReadAdminToken(n.cfg.AdminTokenFile)
	if err != nil {
		return err
	}
	n.cfg.WarnIfReadable(n.cfg.AdminTokenFile)
	n.security.token.Store(new(sha256.Sum256([]byte(token))))
	return nil
}

// authorize requires the token if there is one, and a loopback Host header otherwise. A probe without credentials
// gets the status of /healthz or /readyz, without the reasons.
func (n *Node) authorize(next http.Handler) http.Handler {
	probes := http.NewServeMux()
	probes.HandleFunc("GET /healthz", func(w http.ResponseWriter, _ *http.Request) {
		answerHealth(w, Health{OK: n.Health().OK})
	})
	probes.HandleFunc("GET /readyz", func(w http.ResponseWriter, _ *http.Request) {
		answerHealth(w, Health{OK: len(n.readiness()) == 0})
	})
	probes.HandleFunc("/", func(w http.ResponseWriter, _ *http.Request) { answerUnauthorized(w) })
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		want, header := n.security.token.Load(), r.Header.Get("Authorization")
		switch {
		case want == nil && !isLocalHostHeader(r.Host) && isNATSMonitoring(r):
			http.Error(w, "the Host header must be localhost or a loopback address", http.StatusForbidden)
		case want == nil && !isLocalHostHeader(r.Host):
			// A web page whose DNS name resolves to 127.0.0.1 passes the cross-origin check.
			answer(w, http.StatusForbidden, Problem{
				Error: "without " + config.TokenFlag + ", the Host header must be localhost or a loopback address",
			})
		case want == nil, bearsToken(header, want), isOpenMonitoring(n.cfg, r):
			next.ServeHTTP(w, r)
		case isNATSMonitoring(r):
			w.Header().Set("WWW-Authenticate", "Bearer")
			http.Error(w, "send the admin token, or start the node with --monitoring-auth none", http.StatusUnauthorized)
		case header == "":
			probes.ServeHTTP(w, r)
		default:
			answerUnauthorized(w)
		}
	})
}

func answerUnauthorized(w http.ResponseWriter) {
	w.Header().Set("WWW-Authenticate", "Bearer")
	answer(w, http.StatusUnauthorized, Problem{Error: "the request has no valid token (Authorization: Bearer …)"})
}

func bearsToken(header string, want *[sha256.Size]byte) bool {
	scheme, token, _ := strings.Cut(header, " ")
	got := sha256.Sum256([]byte(strings.TrimSpace(token)))
	return strings.EqualFold(scheme, "Bearer") && subtle.ConstantTimeCompare(want[:], got[:]) == 1
}

// isLocalHostHeader reports whether a Host header names this machine. Browsers always send one; HTTP/1.0 probes may not.
func isLocalHostHeader(header string) bool {
	host := (&url.URL{Host: header}).Hostname()
	ip, err := netip.ParseAddr(host)
	return header == "" || strings.EqualFold(host, "localhost") || err == nil && ip.IsLoopback()
}
