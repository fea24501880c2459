package hub

import (
	"bufio"
	"bytes"
	"context"
	"crypto/rand"
	"crypto/tls"
	"encoding/json"
	"errors"
	"fmt"
	"net"
	"strings"
	"time"

	"github.com/nats-io/nats-server/v2/server"
)

const (
	// introducerName is the server name under which the hub connects to its own route listener. No node can
	// have it, because it contains a space.
	introducerName = "holdfast introducer"
	// gossipDisabled in a route's INFO keeps the server from announcing that route to its other routes.
	gossipDisabled = 1

	routeDialTimeout      = time.Second
	routeHandshakeTimeout = 5 * time.Second
)

// errHandshake marks a peer that was reached but could not be verified.
var errHandshake = errors.New("route handshake")

// routeConn is a short-lived connection to a route listener, which has sent its INFO.
type routeConn struct {
	conn    net.Conn
	in      *bufio.Reader
	info    server.Info
	cluster *server.ClusterOpts
}

// probe checks that the server at addr is the named one and would accept a route from this hub.
func (h *Hub) probe(ctx context.Context, name, addr string) error {
	return h.withRouteConn(ctx, addr, func(c *routeConn) error {
		if h.plan.cfg.nodeID(c.info.Name) != name {
			return fmt.Errorf("%w: %w: %q", errHandshake, ErrOtherNode, c.info.Name)
		}
		return c.exchange(h.srv.ClusterName())
	})
}

// introduce makes nats-server dial addr without a reload. It connects to the hub's own route listener and
// announces the peer there, as a member of a NATS cluster announces a server that joined.
func (h *Hub) introduce(ctx context.Context, addr string) error {
	own := boundAddr(h.opts.Cluster.Host, h.opts.Cluster.Port).String()
	target, err := parseAddr("route", addr)
	if err != nil {
		return err
	}
	return h.withRouteConn(ctx, own, func(c *routeConn) error {
		// As a route for the system account alone, this connection is sent no subscriptions of clients.
		infos := []server.Info{{
			ID: rand.Text(), Name: introducerName, Proto: c.info.Proto, Compression: server.CompressionOff,
			RoutePoolSize: c.info.RoutePoolSize, RouteAccount: h.srv.SystemAccount().GetName(), GossipMode: gossipDisabled,
		}}
		// With the peer's real id, nats-server would not complete a pool that lacks a connection.
		id := rand.Text()
		for _, account := range append([]string{""}, c.cluster.PinnedAccounts...) {
			infos = append(infos, server.Info{
				ID: id, Host: target.host, Port: target.port, IP: "nats-route://" + strings.ReplaceAll(addr, "%", "%25"),
				RouteAccount: account, AuthRequired: c.cluster.Username != "",
			})
		}
		return c.exchange(h.srv.ClusterName(), infos...)
	})
}

// withRouteConn connects to a route listener, calls f and closes the connection.
func (h *Hub) withRouteConn(ctx context.Context, addr string, f func(*routeConn) error) error {
	d := net.Dialer{Timeout: routeDialTimeout}
	conn, err := d.DialContext(ctx, "tcp", addr)
	if err != nil {
		return err
	}
	closeConn := func() { _ = conn.Close() }
	defer closeConn()
	stop := context.AfterFunc(ctx, closeConn)
	defer stop()
	if err := conn.SetDeadline(time.Now().Add(routeHandshakeTimeout)); err != nil {
		return err
	}
	c := &routeConn{conn: conn, cluster: &h.live.Load().Cluster}
	if cfg := h.plan.cfg; cfg.RouteTLS != nil {
		secure := tls.Client(conn, cfg.routeTLS(addr))
		if err := secure.HandshakeContext(ctx); err != nil {
			return fmt.Errorf("%w: %w", errHandshake, err)
		}
		if err := cfg.checkCluster(secure.ConnectionState()); err != nil {
			return fmt.Errorf("%w: %w", errHandshake, err)
		}
		c.conn = secure
	}
	c.in = bufio.NewReaderSize(c.conn, maxInfoLine)
	line, err := c.in.ReadSlice('\n')
	if err == nil {
		err = json.Unmarshal(bytes.TrimPrefix(line, []byte("INFO ")), &c.info)
	}
	if err != nil {
		return fmt.Errorf("%w: %w", errHandshake, err)
	}
	return f(c)
}

// exchange sends CONNECT and infos, and waits until the server has processed them.
func (c *routeConn) exchange(cluster string, infos ...server.Info) error {
	out := bytes.NewBufferString("CONNECT ")
	encode := func(v any) error {
		b, err := json.Marshal(v)
		out.Write(b)
		out.WriteString("\r\n")
		return err
	}
	err := encode(map[string]any{
		"verbose": false, "name": introducerName, "cluster": cluster, "user": c.cluster.Username, "pass": c.cluster.Password,
	})
	for i := range infos {
		out.WriteString("INFO ")
		err = errors.Join(err, encode(&infos[i]))
	}
	if err != nil {
		return err
	}
	out.WriteString("PING\r\n")
	if _, err := out.WriteTo(c.conn); err != nil {
		return err
	}
	for {
		line, err := c.in.ReadSlice('\n')
		switch {
		case err != nil:
			return err
		case bytes.HasPrefix(line, []byte("PONG")):
			return nil
		case bytes.HasPrefix(line, []byte("-ERR")):
			return fmt.Errorf("the server replied %.200q", bytes.TrimSpace(line))
		}
	}
}
