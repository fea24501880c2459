package hub

import (
	"errors"
	"fmt"
	"net"
	"regexp"
	"strings"
	"syscall"

	"github.com/nats-io/nats-server/v2/server"
)

// serverLog is the logger that nats-server gets. It acts on events that nats-server reports in no other way, and
// demotes lines that the hub replaces with its own. A line about a connection starts with "ADDRESS - ".
type serverLog struct {
	*logger
	hub   *Hub
	debug bool // the configuration file asks for debug lines
}

// setLogLevel applies the debug and trace settings of opts. nats-server always reports debug lines, for Debugf.
func (h *Hub) setLogLevel(opts *server.Options) {
	h.srv.SetLoggerV2(serverLog{h.out, h, opts.Debug}, true, opts.Trace, opts.TraceVerbose)
}

// Debugf implements nats-server's Logger. nats-server logs a new client from that client's goroutine, before it
// sends INFO, so blocking here holds this client and nothing else.
func (l serverLog) Debugf(format string, v ...any) {
	if strings.HasSuffix(format, " - Client connection created") {
		if addr := source(format); addr != "" { // an in-process connection has none
			l.hub.gate.hold(addr)
		}
	}
	// nats-server demotes a repeated dial error, and some TLS errors.
	if strings.HasPrefix(format, "Error trying to connect as leafnode") || strings.Contains(format, "handshake error") {
		l.hub.uplinkFailure(format, v)
	}
	if isStallTimeout(format) {
		l.hub.pausePublisher()
	}
	if l.debug {
		l.logger.Debugf(format, v...)
	}
}

// Noticef implements nats-server's Logger.
func (l serverLog) Noticef(format string, v ...any) {
	if aboutRoute(format) &&
		(strings.Contains(format, "Route connection created") || strings.Contains(format, "connection closed: ")) {
		l.logger.Debugf(format, v...) // several per route; keepRoute logs one line
		return
	}
	if l.hub.uplinkNotice(format, v) {
		l.logger.Debugf(format, v...) // several per attempt; the hub logs changes
		return
	}
	l.logger.Noticef(format, v...)
}

// Warnf implements nats-server's Logger.
func (l serverLog) Warnf(format string, v ...any) {
	cfg := l.hub.plan.cfg.RouteTLS
	if cfg != nil && cfg.VerifyConnection != nil && strings.Contains(format, "solicited routes will not be verified") {
		return // VerifyConnection verifies them
	}
	if strings.Contains(format, "but user required from cert") && strings.HasPrefix(fmt.Sprint(v...), ownUserPrefix) {
		return // our connections send both
	}
	if strings.HasPrefix(format, "Plaintext passwords detected") && !l.hub.plan.file.hasPlainPassword() {
		return // ours exist only in memory
	}
	l.logger.Warnf(format, v...)
}

// Errorf implements nats-server's Logger.
func (l serverLog) Errorf(format string, v ...any) {
	if strings.HasPrefix(format, "Error trying to connect to route") && len(l.hub.live.Load().Routes) == 0 {
		l.logger.Debugf(format, v...) // one per connection of the route; keepRoute logs one line
		return
	}
	if writeToClosedRoute(format, v) || l.hub.uplinkFailure(format, v) || isHealthCheck(format, v) {
		l.logger.Debugf(format, v...)
		return
	}
	cfg := &l.hub.plan.cfg
	if cfg.RouteTLS != nil && cfg.OnRouteRejected != nil && aboutRoute(format) {
		switch {
		case strings.HasSuffix(format, " - TLS handshake timeout"):
			return // the handshake error below reports it
		case strings.Contains(format, " - TLS %s handshake error"):
			err := errors.New("TLS handshake failed")
			for _, arg := range v {
				if e, ok := arg.(error); ok {
					err = e
				}
			}
			l.hub.rejected(source(format), err)
			return
		}
	}
	l.logger.Errorf(format, v...)
}

// abandonedHandshake matches a line about a peer that has left before the end of the TLS handshake.
var abandonedHandshake = regexp.MustCompile(
	`TLS (\w+ )?handshake error.*: (EOF|connection reset by peer|broken pipe|i/o timeout)\s*$|` +
		`lid:\d+ - Error flushing: .*: (connection reset by peer|broken pipe)$`)

// isHealthCheck reports whether a line may be about a TCP health check on a TLS port for clients or leafnodes.
func isHealthCheck(format string, v []any) bool {
	return !aboutRoute(format) && !strings.Contains(format, " - gid:") &&
		abandonedHandshake.MatchString(fmt.Sprintf(format, v...))
}

// writeToClosedRoute reports whether a line is about a write to a route that the peer has just closed, as it does when it
// stops. keepRoute logs the loss of a route.
func writeToClosedRoute(format string, v []any) bool {
	if !aboutRoute(format) || !strings.HasSuffix(format, "Error flushing: %v") || len(v) != 1 {
		return false
	}
	err, _ := v[0].(error)
	return errors.Is(err, syscall.ECONNRESET) || errors.Is(err, syscall.EPIPE)
}

// source returns the host:port at the start of a log line's format, or "".
func source(format string) string {
	addr, _, _ := strings.Cut(format, " - ")
	addr = strings.ReplaceAll(addr, "%%", "%")
	if _, _, err := net.SplitHostPort(addr); err != nil || strings.HasPrefix(addr, "cid:") {
		return ""
	}
	return addr
}

// aboutRoute reports whether a log line's format is about a route connection.
func aboutRoute(format string) bool {
	_, rest, _ := strings.Cut(format, " - ")
	return strings.HasPrefix(rest, "rid:")
}
