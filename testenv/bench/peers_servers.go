package main

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"net"
	"os"
	"path/filepath"
	"runtime"
	"slices"
	"strconv"

	"github.com/holdfast-mq/holdfast/testenv/internal/freeport"
	"github.com/holdfast-mq/holdfast/testenv/internal/postgres"
	"github.com/holdfast-mq/holdfast/testenv/process"
)

const redisServer = "redis-server"

// startPeerServer starts the server of a peer with its files in dir. It returns what was started with an error, too.
func startPeerServer(ctx context.Context, k kind, dir string) (*system, error) {
	ctx, cancel := context.WithTimeout(ctx, readyTimeout)
	defer cancel()
	if err := os.MkdirAll(dir, 0o700); err != nil {
		return nil, err
	}
	if k == restate {
		return startRestate(ctx, dir)
	}
	if k == river || k == graphile || k == dbos {
		return startPostgres(ctx, dir)
	}
	return startRedis(ctx, dir)
}

// startRedis starts a server that fsyncs before each reply. It takes no snapshots and does not rewrite its log.
func startRedis(ctx context.Context, dir string) (*system, error) {
	var ports freeport.Ports
	port, err := ports.Reserve()
	if err != nil {
		return nil, err
	}
	child, err := process.StartChild(filepath.Join(dir, "redis.log"), nil, redisServer,
		"--bind", "127.0.0.1", "--port", strconv.Itoa(port), "--dir", dir, "--appendonly", "yes", "--appendfsync", "always",
		"--save", "", "--auto-aof-rewrite-percentage", "0", "--maxmemory-policy", "noeviction")
	if err != nil {
		return nil, err
	}
	defer runtime.KeepAlive(&ports)
	s := &system{
		urls: fmt.Sprint("127.0.0.1:", port), pids: []int{child.PID()}, stop: child.Kill,
		logs: func() string { return tails([]*process.Child{child}) },
	}
	if err := awaitListener(ctx, child, s.urls); err != nil {
		return s, fmt.Errorf("%s: %w\n%s", redisServer, err, s.logs())
	}
	return s, nil
}

// startRestate starts a server with one partition, on its default ports. Its URLs are the ingress and the admin address.
func startRestate(ctx context.Context, dir string) (*system, error) {
	links, err := net.Interfaces()
	if err != nil {
		return nil, err
	}
	external := func(l net.Interface) bool { return l.Flags&(net.FlagUp|net.FlagLoopback) == net.FlagUp }
	if slices.ContainsFunc(links, external) {
		return nil, errors.New("restate-server looks for new releases on the internet, so it runs only in a network " +
			"namespace with just loopback: use make bench-workflows")
	}
	child, err := process.StartChild(filepath.Join(dir, "restate.log"), []string{
		"RESTATE_BASE_DIR=" + dir, "RESTATE_DEFAULT_NUM_PARTITIONS=1", "RESTATE_DISABLE_TELEMETRY=true",
		"RESTATE_LISTEN_MODE=tcp", "RESTATE_BIND_IP=127.0.0.1", "RESTATE_ADVERTISED_HOST=127.0.0.1",
		"RESTATE_LOG_FILTER=warn",
	}, "restate-server")
	if err != nil {
		return nil, err
	}
	const ingress, admin = "127.0.0.1:8080", "127.0.0.1:9070"
	s := &system{
		urls: ingress + "," + admin, pids: []int{child.PID()}, stop: child.Kill,
		logs: func() string { return tails([]*process.Child{child}) },
	}
	if err := errors.Join(awaitListener(ctx, child, ingress), awaitListener(ctx, child, admin)); err != nil {
		return s, fmt.Errorf("%w\n%s", err, s.logs())
	}
	return s, nil
}

// awaitListener waits until a child accepts connections at addr, and fails if it exits.
func awaitListener(ctx context.Context, child *process.Child, addr string) error {
	err := process.Until(ctx, func() error {
		if !child.Running() {
			return nil
		}
		conn, err := new(net.Dialer).DialContext(ctx, "tcp", addr)
		if err != nil {
			return err
		}
		return conn.Close()
	})
	if !child.Running() {
		return fmt.Errorf("exited with code %d", child.ExitCode())
	}
	return err
}

// startPostgres starts a server with the default durability, whose buffers and log hold a whole round.
func startPostgres(ctx context.Context, dir string) (*system, error) {
	var ports freeport.Ports
	port, err := ports.Reserve()
	if err != nil {
		return nil, err
	}
	defer runtime.KeepAlive(&ports)
	if err := openToPostgres(dir); err != nil {
		return nil, err
	}
	server, err := postgres.NewIn(ctx, dir, port, postgresSettings()...)
	if err != nil {
		return nil, explainPermission(err)
	}
	return &system{urls: server.URL(), pids: []int{server.PID()}, stop: server.Close, logs: server.Log}, nil
}

func postgresSettings() []string {
	return []string{"shared_buffers=2GB", "max_wal_size=8GB", "random_page_cost=1.1", "jit=off"}
}

// openToPostgres lets a server pass through the directories of the system, the round and the run. Under root it is nobody.
func openToPostgres(dir string) error {
	for _, own := range []string{dir, filepath.Dir(dir), filepath.Dir(filepath.Dir(dir))} {
		if err := os.Chmod(own, 0o711); err != nil {
			return err
		}
	}
	return nil
}

func explainPermission(err error) error {
	if errors.Is(err, fs.ErrPermission) {
		return fmt.Errorf("%w: the user nobody must be able to reach the module and --dir", err)
	}
	return err
}
