package main

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"runtime"
	"slices"
	"strings"
	"syscall"
	"time"

	"github.com/holdfast-mq/holdfast/testenv/internal/freeport"
	"github.com/holdfast-mq/holdfast/testenv/internal/postgres"
	"github.com/holdfast-mq/holdfast/testenv/netcut"
	"github.com/holdfast-mq/holdfast/testenv/process"
)

// clusterConnections is the size of a PostgreSQL client's pool: one connection for each of 64 callers, and a few more.
const clusterConnections = "70"

// start starts three servers of a system under a condition. It returns what was started with an error, too.
func (r *clusterRun) start(ctx context.Context, cond *condition, k kind, dir string) (s *system, err error) {
	ctx, cancel := context.WithTimeout(ctx, readyTimeout)
	defer cancel()
	if err := os.MkdirAll(dir, 0o700); err != nil {
		return nil, err
	}
	switch k {
	case river, graphile:
		return startReplicatedPostgres(ctx, dir, r.onSlowDisk(cond.sync))
	case streamAlways:
		script := filepath.Join(dir, "start")
		if err := writeScript(script, r.onSlowDisk(cond.sync, r.bin.natsserver), nil); err != nil {
			return nil, err
		}
		s, err = startStreams(script, k, clusterNodes, dir, "")
	case baseline:
		s, err = r.startHoldfast(ctx, cond, process.Config{Bin: r.c.Baseline, Dir: dir, Nodes: clusterNodes})
	default:
		cfg := process.Config{Bin: r.bin.holdfast, Dir: dir, Nodes: clusterNodes, Args: r.c.HoldfastArgs}
		s, err = r.startHoldfast(ctx, cond, cfg)
	}
	if err == nil {
		err = process.Until(ctx, func() error { return probe(ctx, s.urls, clusterNodes) })
	}
	if err != nil && s != nil {
		err = fmt.Errorf("%w\n%s", err, s.logs())
	}
	return s, err
}

// onSlowDisk returns a command whose fsyncs take longer by delay.
func (r *clusterRun) onSlowDisk(delay time.Duration, command ...string) []string {
	if delay == 0 {
		return command
	}
	return append([]string{r.bin.slowdisk, delay.String()}, command...)
}

// writeScript writes a program that replaces itself with a command, followed by its own arguments and then by flags.
func writeScript(file string, command, flags []string) error {
	quote := func(words []string) string {
		var text strings.Builder
		for _, word := range words {
			text.WriteString(" '" + strings.ReplaceAll(word, "'", `'\''`) + "'")
		}
		return text.String()
	}
	// A process that is forked while the file is open would keep it open, and the script could not be started.
	syscall.ForkLock.RLock()
	defer syscall.ForkLock.RUnlock()
	return os.WriteFile(file, []byte("#!/bin/sh\nexec"+quote(command)+` "$@"`+quote(flags)+"\n"), 0o700)
}

// startHoldfast starts a cluster with the disks and the network of a condition.
func (r *clusterRun) startHoldfast(ctx context.Context, cond *condition, cfg process.Config) (*system, error) {
	c, err := process.New(cfg)
	if err != nil {
		return nil, err
	}
	links := &delayedLinks{network: netcut.New(), roundTrip: cond.roundTrip}
	for _, n := range c.Nodes {
		script := filepath.Join(cfg.Dir, n.ID+".sh")
		n.SetBinary(script)
		flags, err := links.add(context.WithoutCancel(ctx), n)
		if err := errors.Join(err, writeScript(script, r.onSlowDisk(cond.sync, cfg.Bin), flags)); err != nil {
			return nil, errors.Join(err, links.close())
		}
	}
	s, err := startNodes(c)
	stopNodes := s.stop
	s.stop = func() error { return errors.Join(stopNodes(), links.close()) }
	if err != nil {
		return s, err
	}
	if err := errors.Join(links.connect(c.Nodes), c.WaitReady(ctx)); err != nil || cond.followerSync == 0 {
		return s, err
	}
	return s, restartFollower(ctx, s, c, r.onSlowDisk(cond.followerSync, cfg.Bin))
}

// restartFollower restarts a node that leads no group with another command.
func restartFollower(ctx context.Context, s *system, c *process.Cluster, command []string) error {
	i := slices.IndexFunc(c.Nodes, func(n *process.Node) bool { return checkFollows(ctx, n) == nil })
	if i < 0 {
		return errors.New("every node leads a group, so none can be the slow follower")
	}
	n, script := c.Nodes[i], filepath.Join(c.Dir, "follower.sh")
	n.SetBinary(script)
	if err := errors.Join(writeScript(script, command, nil), n.Kill(), n.Start()); err != nil {
		return err
	}
	s.slowFollower = n
	s.pids[i] = n.PID()
	return c.WaitReady(ctx)
}

// checkFollows returns an error if a node leads a group.
func checkFollows(ctx context.Context, n *process.Node) error {
	groups, err := n.Raft(ctx)
	if slices.ContainsFunc(groups, func(g process.Status) bool { return g.Leader == n.ID }) {
		return fmt.Errorf("%s should be the slow follower, but leads a group", n.ID)
	}
	return err
}

// delayedLinks are proxies that delay the Raft connections between nodes. Without a round trip there are none.
type delayedLinks struct {
	network   *netcut.Net
	ports     freeport.Ports
	roundTrip time.Duration
}

// add starts the proxy of a node, and returns the node's flags.
func (l *delayedLinks) add(ctx context.Context, n *process.Node) ([]string, error) {
	if l.roundTrip == 0 {
		return nil, nil
	}
	proxy, proxyErr := l.ports.Address()
	listen, listenErr := l.ports.Address()
	if err := errors.Join(proxyErr, listenErr); err != nil {
		return nil, err
	}
	return []string{"--raft-listen", listen, "--raft-advertise", proxy}, l.network.Proxy(ctx, n.ID, proxy, listen)
}

// connect lets the started nodes through the proxies.
func (l *delayedLinks) connect(nodes []*process.Node) (err error) {
	if l.roundTrip == 0 {
		return nil
	}
	for i, n := range nodes {
		l.network.Process(n.ID, n.PID())
		for _, other := range nodes[:i] {
			err = errors.Join(err, l.network.SetBoth(n.ID, other.ID, netcut.State{Delay: l.roundTrip / 2}))
		}
	}
	return err
}

func (l *delayedLinks) close() error { return l.network.Close() }

// startReplicatedPostgres starts a primary and two standbys, one of which must confirm each commit.
func startReplicatedPostgres(ctx context.Context, dir string, wrapper []string) (*system, error) {
	var reserved freeport.Ports
	defer runtime.KeepAlive(&reserved)
	var ports []int
	for range clusterNodes {
		port, err := reserved.Reserve()
		if err != nil {
			return nil, err
		}
		ports = append(ports, port)
	}
	if err := openToPostgres(dir); err != nil {
		return nil, err
	}
	servers, err := postgres.NewReplicated(ctx, dir, ports, wrapper, postgresSettings())
	s := &system{stop: func() (err error) {
		for _, server := range servers {
			err = errors.Join(err, server.Close())
		}
		return err
	}}
	if err != nil {
		return s, explainPermission(err)
	}
	s.urls = servers[0].URL()
	s.logs = servers[0].Log
	for _, server := range servers {
		s.pids = append(s.pids, server.PID())
	}
	return s, nil
}
