package hosts

import (
	"context"
	"crypto/tls"
	"errors"
	"io"
	"net"
	"net/http"
	"net/netip"
	"slices"
	"strconv"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/nats-io/nats.go"
)

// requireLocked checks, from the host stranger, that no port of the node on target serves a client without credentials.
func requireLocked(t *testing.T, stranger, target *host) {
	t.Helper()
	ports := target.publicPorts(t)
	if !slices.Contains(ports, 4222) {
		t.Errorf("%s serves no clients; its ports are %v", target.name, ports)
	}
	for _, port := range ports {
		address := netip.AddrPortFrom(target.addr, port).String()
		switch port {
		case 4222:
			requireLogin(t, stranger, address)
		case 8222:
			requireToken(t, stranger, address,
				"GET /metrics", "GET /jsz", "GET /varz", "GET /members", "GET /console/api/queues", "GET /debug/pprof/",
				"POST /backup", "POST /leave", "POST /remove?node=n1", "POST /console/api/purge")
		case 6222, 7222, 7223:
			requireSecret(t, stranger, address)
		default:
			t.Errorf("%s has the unexpected listener %s", target.name, address)
		}
	}
}

// publicPorts returns the TCP ports on which the host listens outside loopback.
func (h *host) publicPorts(t *testing.T) (ports []uint16) {
	for line := range strings.Lines(stdout(t, "nsenter", h.enter("ss", "--listening", "--tcp", "--numeric", "--no-header")...)) {
		local := strings.Fields(line)[3]
		host, text, err := net.SplitHostPort(local)
		must(t, err)
		port, err := strconv.ParseUint(text, 10, 16)
		must(t, err)
		if !net.ParseIP(host).IsLoopback() {
			ports = append(ports, uint16(port))
		}
	}
	return ports
}

// A hostDialer implements nats.CustomDialer.
type hostDialer struct {
	ctx  context.Context //nolint:containedctx // the interface has no parameter for it
	from *host
}

func (d hostDialer) Dial(network, address string) (net.Conn, error) {
	return d.from.dial(d.ctx, network, address)
}

func requireLogin(t *testing.T, stranger *host, address string) {
	for _, token := range []string{"", "not-the-token-of-the-clients"} {
		conn, err := nats.Connect(address, nats.Token(token), nats.Timeout(stall),
			nats.SetCustomDialer(hostDialer{t.Context(), stranger}))
		conn.Close()
		if !errors.Is(err, nats.ErrAuthorization) {
			t.Errorf("a client of %s with the token %q: %v", address, token, err)
		}
	}
}

// requireToken sends requests, each a method and a path, that must get 401.
func requireToken(t *testing.T, stranger *host, address string, requests ...string) {
	for _, request := range requests {
		if status := stranger.httpStatus(t, address, request, ""); status != http.StatusUnauthorized {
			t.Errorf("%s on %s without a token: status %d", request, address, status)
		}
	}
}

// httpStatus sends a request from the host. It returns 0 if nothing listens on the address.
func (h *host) httpStatus(t *testing.T, address, methodAndPath, token string) int {
	method, path, _ := strings.Cut(methodAndPath, " ")
	request, err := http.NewRequestWithContext(t.Context(), method, "http://"+address+path, strings.NewReader("{}"))
	must(t, err)
	request.Header.Set("Content-Type", "application/json")
	if token != "" {
		request.Header.Set("Authorization", "Bearer "+token)
	}
	client := http.Client{Transport: &http.Transport{DialContext: h.dial, DisableKeepAlives: true}, Timeout: stall}
	reply, err := client.Do(request)
	if errors.Is(err, syscall.ECONNREFUSED) {
		return 0
	}
	must(t, err)
	must(t, reply.Body.Close())
	return reply.StatusCode
}

// requireSecret connects as a NATS server would, with and without TLS. The node must hang up without a reply.
func requireSecret(t *testing.T, stranger *host, address string) {
	for _, secure := range []bool{false, true} {
		conn, err := stranger.dial(t.Context(), "tcp", address)
		must(t, err)
		must(t, conn.SetDeadline(time.Now().Add(stall)))
		if secure {
			conn = tls.Client(conn, &tls.Config{InsecureSkipVerify: true}) // a stranger knows no key
		}
		_, _ = io.WriteString(conn, "CONNECT {\"name\":\"stranger\",\"cluster\":\"holdfast\"}\r\nPING\r\n") // it may be closed
		reply, err := io.ReadAll(conn)
		_ = conn.Close() // likewise
		timeout, isNetError := errors.AsType[net.Error](err)
		if strings.Contains(string(reply), "PONG") || (isNetError && timeout.Timeout()) {
			t.Errorf("%s keeps a peer without the secret (TLS: %t): %q, %v", address, secure, reply, err)
		}
	}
}
