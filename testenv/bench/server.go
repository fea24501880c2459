package main

import (
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"slices"
	"strings"
	"syscall"
	"time"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"

	"github.com/holdfast-mq/holdfast/testenv/internal/freeport"
	"github.com/holdfast-mq/holdfast/testenv/internal/loopdisk"
	"github.com/holdfast-mq/holdfast/testenv/process"
)

const (
	// readyTimeout bounds the start of a system.
	readyTimeout = 90 * time.Second
	// probeTimeout bounds one question to a starting system.
	probeTimeout = 5 * time.Second
	// logTail is how much of a log an error shows, in bytes.
	logTail = 1500
)

// A kind is one of the systems that are compared.
type kind string

const (
	holdfast      kind = "holdfast"
	streamAlways  kind = "always"
	streamDefault kind = "default"
	river         kind = "river"
	asynq         kind = "asynq"
	bullMQ        kind = "bullmq"
	graphile      kind = "graphile"
	celery        kind = "celery"
)

func kinds() []kind { return []kind{holdfast, streamAlways, streamDefault} }

// A system is one that runs: one or three processes.
type system struct {
	urls    string // of all nodes, comma-separated
	pids    []int
	members []member
	nodes   []*process.Node              // of Holdfast
	logs    func() string                // the ends of the logs, for errors
	metrics func(context.Context) string // of all nodes; nil for JetStream
	stop    func() error                 // ends the processes and waits for them
	disks   []*loopdisk.Disk             // of each node, after launchOnDisks

	slowFollower *process.Node // in the cluster benchmark, if it has one
}

// A member is one process of a system, which can be ended and started again on the same addresses and files.
type member struct {
	name, url         string
	start, stop, kill func() error // stop sends SIGTERM; stop and kill wait for the exit
	pid               func() int   // since the last start
}

// binaries are the programs that the comparison runs.
type binaries struct{ holdfast, natsserver, jsbench, slowdisk string }

// build compiles them from the module in root into dir.
func build(ctx context.Context, root, dir string) (binaries, error) {
	var b binaries
	for pkg, out := range map[string]*string{
		"./cmd/holdfast":             &b.holdfast,
		"./testenv/bench/natsserver": &b.natsserver,
		"./testenv/bench/slowdisk":   &b.slowdisk,
		"./cmd/jsbench":              &b.jsbench,
	} {
		*out = filepath.Join(dir, filepath.Base(pkg))
		cmd := exec.CommandContext(ctx, "go", "build", "-o", *out, pkg)
		cmd.Dir = root
		cmd.Env = append(cmd.Environ(), "CGO_ENABLED=0") // as in a release; cgo moves Pebble's memory out of the Go heap
		if text, err := cmd.CombinedOutput(); err != nil {
			return b, fmt.Errorf("building %s: %w\n%s", pkg, err, text)
		}
	}
	return b, nil
}

// buildModule compiles a load generator that is a module of its own into dir.
func buildModule(ctx context.Context, root, name, dir string) (string, error) {
	out := filepath.Join(dir, filepath.Base(name))
	cmd := exec.CommandContext(ctx, "go", "build", "-o", out, ".")
	cmd.Dir = filepath.Join(root, "testenv", "bench", name)
	if text, err := cmd.CombinedOutput(); err != nil {
		return "", fmt.Errorf("building %s: %w\n%s", name, err, text)
	}
	return out, nil
}

// A launcher starts systems from the binaries.
type launcher struct {
	bin          binaries
	holdfastArgs []string
	secure       bool // a cluster secret for Holdfast, route TLS for JetStream
}

// launch starts a system with its files in dir, which it makes, and returns when it stores messages.
func (l *launcher) launch(ctx context.Context, k kind, nodes int, dir string) (*system, error) {
	ctx, cancel := context.WithTimeout(ctx, readyTimeout)
	defer cancel()
	if err := os.MkdirAll(dir, 0o700); err != nil {
		return nil, err
	}
	s, err := l.start(ctx, k, nodes, dir)
	if err == nil {
		err = process.Until(ctx, func() error { return probe(ctx, s.urls, nodes) })
	}
	if err != nil {
		err = fmt.Errorf("start of %s with %d nodes: %w", k, nodes, err)
		if s != nil {
			if !errors.Is(err, context.Canceled) {
				err = fmt.Errorf("%w\n%s", err, s.logs())
			}
			err = errors.Join(err, s.stop())
		}
		return nil, err
	}
	return s, nil
}

// start starts the processes of a system. It returns what was started with an error, too.
func (l *launcher) start(ctx context.Context, k kind, nodes int, dir string) (_ *system, err error) {
	switch k {
	case holdfast:
		var secret []string
		if l.secure {
			secret, err = secretArgs(dir)
			if err != nil {
				return nil, err
			}
		}
		args := slices.Concat(l.holdfastArgs, secret)
		return startHoldfast(ctx, process.Config{Bin: l.bin.holdfast, Dir: dir, Nodes: nodes, Args: args})
	default:
		var routeTLS string
		if l.secure {
			routeTLS, err = routeCertificate(dir)
			if err != nil {
				return nil, err
			}
		}
		return startStreams(l.bin.natsserver, k, nodes, dir, routeTLS)
	}
}

// probe stores a message in a stream on all nodes, and deletes the stream.
func probe(ctx context.Context, urls string, nodes int) error {
	nc, err := nats.Connect(urls, nats.Timeout(probeTimeout), nats.IgnoreDiscoveredServers())
	if err != nil {
		return err
	}
	defer nc.Close()
	js, err := jetstream.New(nc)
	if err != nil {
		return err
	}
	ctx, cancel := context.WithTimeout(ctx, probeTimeout)
	defer cancel()
	cfg := jetstream.StreamConfig{
		Name: "PROBE", Subjects: []string{"probe"}, Replicas: nodes, Storage: jetstream.FileStorage,
	}
	if _, err := js.CreateOrUpdateStream(ctx, cfg); err != nil {
		return fmt.Errorf("stream with %d replicas: %w", nodes, err)
	}
	if _, err := js.Publish(ctx, "probe", nil); err != nil {
		return fmt.Errorf("publish: %w", err)
	}
	return js.DeleteStream(ctx, cfg.Name)
}

// startHoldfast starts Holdfast. It returns what was started with an error, too.
func startHoldfast(ctx context.Context, cfg process.Config) (*system, error) {
	c, err := process.New(cfg)
	if err != nil {
		return nil, err
	}
	s, err := startNodes(c)
	if err != nil {
		return s, err
	}
	return s, c.WaitReady(ctx)
}

// startNodes starts the processes of a cluster. It returns what was started with an error, too.
func startNodes(c *process.Cluster) (*system, error) {
	s := &system{urls: c.URLs(), nodes: c.Nodes, stop: func() error {
		c.Close() // kills: the files are removed anyway
		return nil
	}}
	s.logs = func() string {
		var b strings.Builder
		for _, n := range c.Nodes {
			fmt.Fprintf(&b, "log of %s ends:\n%s\n", n.ID, n.Log(logTail))
		}
		return b.String()
	}
	s.metrics = func(ctx context.Context) string {
		var b strings.Builder
		for _, n := range c.Nodes {
			text, _ := n.Get(ctx, "/metrics") // only the progress log shows them
			b.Write(text)
		}
		return b.String()
	}
	if err := c.StartAll(); err != nil {
		return s, err
	}
	for _, n := range c.Nodes {
		s.pids = append(s.pids, n.PID())
		s.members = append(s.members, member{n.ID, "nats://" + n.Client, n.Start, n.Stop, n.Kill, n.PID})
	}
	return s, nil
}

// startStreams starts nats-server processes with JetStream. It returns what was started with an error, too.
func startStreams(bin string, k kind, nodes int, dir, routeTLS string) (*system, error) {
	var ports freeport.Ports
	var clients, routes []string
	for range nodes {
		client, err := ports.Address()
		if err != nil {
			return nil, err
		}
		route, err := ports.Address()
		if err != nil {
			return nil, err
		}
		clients, routes = append(clients, client), append(routes, route)
	}
	var children []*process.Child
	s := &system{
		urls: "nats://" + strings.Join(clients, ",nats://"),
		logs: func() string { return tails(children) },
		stop: func() error {
			defer runtime.KeepAlive(&ports) // once collected, it no longer reserves the ports of a node that is down
			return killAll(children)
		},
	}
	for i, client := range clients {
		name := k.nodeName(i)
		cfg := process.StreamServer{
			Name: name, Client: client, Always: k == streamAlways, Store: filepath.Join(dir, name), Cluster: "bench",
		}
		if nodes > 1 {
			cfg.Route, cfg.Routes, cfg.RouteTLS = routes[i], routes, routeTLS
		}
		file := filepath.Join(dir, name+".conf")
		if err := os.WriteFile(file, []byte(cfg.Text()), 0o600); err != nil {
			return s, err
		}
		start := func() (*process.Child, error) {
			return process.StartChild(filepath.Join(dir, name+".log"), nil, bin, file)
		}
		c, err := start()
		if err != nil {
			return s, err
		}
		children, s.pids = append(children, c), append(s.pids, c.PID())
		s.members = append(s.members, member{
			name: name, url: "nats://" + client,
			start: func() error {
				c, err := start()
				if err == nil {
					children[i] = c
				}
				return err
			},
			stop: func() error { return terminate(children[i]) },
			kill: func() error { return children[i].Kill() },
			pid:  func() int { return children[i].PID() },
		})
	}
	return s, nil
}

func tails(children []*process.Child) string {
	var b strings.Builder
	for _, c := range children {
		fmt.Fprintf(&b, "%s ends:\n%s\n", c.Log(), c.Tail(logTail))
	}
	return b.String()
}

func terminate(c *process.Child) error {
	if err := c.Signal(syscall.SIGTERM); err != nil {
		return err
	}
	<-c.Done()
	return nil
}

func killAll(children []*process.Child) error {
	var errs []error
	for _, c := range children {
		errs = append(errs, c.Kill())
	}
	return errors.Join(errs...)
}
