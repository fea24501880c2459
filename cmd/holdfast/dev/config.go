package dev

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"math"
	"net"
	"strconv"
	"syscall"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/holdfast-mq/holdfast/node"
	"github.com/holdfast-mq/holdfast/node/config"
	"github.com/holdfast-mq/holdfast/replication"
)

const (
	loopbackHost       = "127.0.0.1"
	defaultPort        = 4222
	defaultConsolePort = 8222

	memoryBytes = 256 << 20
	// segmentBytes holds a message of 1 MiB twice. The log switches to larger files if an entry needs them.
	segmentBytes = 2 << 20
	// logBytes is the size at which the Raft log is truncated. No follower ever reads it.
	logBytes        = 16 << 20
	trailingEntries = 16

	dialTimeout = time.Second
)

// Config returns the configuration of a single node, except for its data directory and logger. The node has no
// gossip, routes, syncs, ballast or reserve of disk space. Config fails if a port is invalid or in use.
func (o *Options) Config(ctx context.Context) (node.Config, error) {
	port := o.choosePort(o.Port, defaultPort)
	consolePort := o.choosePort(o.ConsolePort, defaultConsolePort)
	if port == consolePort && port != 0 {
		return node.Config{}, portError("--console-port", fmt.Sprintf("%d is also the port for clients", port))
	}
	host := cmp.Or(o.Bind, loopbackHost)
	if err := checkHost(ctx, host); err != nil {
		return node.Config{}, err
	}
	if err := checkPort(ctx, "--port", host, port); err != nil {
		return node.Config{}, err
	}
	if err := checkPort(ctx, "--console-port", loopbackHost, consolePort); err != nil {
		return node.Config{}, err
	}

	cfg := node.DefaultConfig()
	cfg.NodeID = "dev"
	cfg.FS = unsyncedFS{vfs.Default}
	cfg.Listen = net.JoinHostPort(host, strconv.Itoa(port))
	cfg.AllowAnonymous = true // only --bind leaves loopback
	cfg.AdminListen = loopbackAddress(consolePort)
	cfg.RaftListen = loopbackAddress(0)
	cfg.SerfListen, cfg.RouteListen = "", ""
	cfg.DiskMinFree, cfg.DiskBallast = 0, 0
	cfg.Memory = memoryBytes
	cfg.SegmentSize = segmentBytes
	cfg.Retention = replication.DefaultRetention()
	cfg.Retention.LogMaxBytes = logBytes
	cfg.Retention.TrailingBytes = segmentBytes
	cfg.Retention.MinTrailing = trailingEntries
	return cfg, nil
}

func (o *Options) choosePort(given *int, standard int) int {
	switch {
	case given != nil:
		return *given
	case o.FreePorts:
		return 0
	}
	return standard
}

// checkHost reports a value of --bind that cannot be listened on.
func checkHost(ctx context.Context, host string) error {
	const remedy = "give an IP address of this machine without a port, or 0.0.0.0"
	if net.ParseIP(host) == nil {
		return &config.Error{Setting: "--bind", Problem: fmt.Sprintf("%q is not an IP address", host), Cure: remedy}
	}
	listener, err := new(net.ListenConfig).Listen(ctx, "tcp", net.JoinHostPort(host, "0"))
	if err != nil {
		return &config.Error{Setting: "--bind", Problem: err.Error(), Cure: remedy}
	}
	return listener.Close()
}

// checkPort reports a port that cannot be used. The node's own check would wait for seconds, and name the flags of serve.
func checkPort(ctx context.Context, flag, host string, port int) error {
	if port == 0 {
		return nil
	}
	if port < 0 || port > math.MaxUint16 {
		return portError(flag, fmt.Sprintf("%d is not a port from 0 to 65535", port))
	}
	address := net.JoinHostPort(host, strconv.Itoa(port))
	inUse := portError(flag, address+" is in use by another process")
	// On macOS, listening on loopback succeeds beside a server on every interface, and would take its local clients.
	dialer := net.Dialer{Timeout: dialTimeout}
	if conn, err := dialer.DialContext(ctx, "tcp", address); err == nil {
		return errors.Join(inUse, conn.Close())
	}
	listener, err := new(net.ListenConfig).Listen(ctx, "tcp", address)
	switch {
	case errors.Is(err, syscall.EADDRINUSE):
		return inUse
	case err != nil:
		return portError(flag, err.Error())
	}
	return listener.Close()
}

func portError(flag, problem string) error {
	return &config.Error{Setting: flag, Problem: problem, Cure: "give another port, or use --free-ports"}
}

func loopbackAddress(port int) string { return net.JoinHostPort(loopbackHost, strconv.Itoa(port)) }
