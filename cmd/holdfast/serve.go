package main

import (
	"context"
	"errors"
	"fmt"
	"net"
	"os"
	"slices"
	"strings"
	"syscall"
	"time"

	"github.com/alecthomas/kong"
	"go.uber.org/zap"

	"github.com/holdfast-mq/holdfast/cmd/holdfast/demo"
	"github.com/holdfast-mq/holdfast/cmd/holdfast/operate"
	"github.com/holdfast-mq/holdfast/cmd/holdfast/shell"
	"github.com/holdfast-mq/holdfast/node"
	"github.com/holdfast-mq/holdfast/node/config"
	"github.com/holdfast-mq/holdfast/node/host/collector"
	"github.com/holdfast-mq/holdfast/node/host/logbuffer"
)

const (
	// stopTimeout bounds a graceful shutdown: transferring leaderships, replying to requests and closing files.
	stopTimeout = 30 * time.Second
	// failedStopTimeout replaces stopTimeout after a fatal error, because other nodes are waiting to take over.
	failedStopTimeout = 5 * time.Second
	// stopGrace is how long after its timeout a shutdown is abandoned.
	stopGrace = 2 * time.Second
	// readyPoll is how often the readiness of a starting node is polled.
	readyPoll = 100 * time.Millisecond
	// waitReportDelay is how long a start may take before the reasons to wait are printed.
	waitReportDelay = 3 * time.Second
	// secretVariable may hold the cluster secret. There is no such flag, because other users can see flags.
	secretVariable = "HOLDFAST_CLUSTER_SECRET"
)

// BeforeResolve reads the configuration file, if one is given.
func (c *serveCmd) BeforeResolve(ctx *kong.Context) error {
	flags := ctx.Flags()
	i := slices.IndexFunc(flags, func(f *kong.Flag) bool { return f.Name == "config" })
	path, _ := ctx.FlagValue(flags[i]).(string)
	path, _, err := resolvePath(path)
	if err == nil && path != "" {
		err = c.useFile(ctx, path)
	}
	if err != nil {
		return fmt.Errorf("--config: %w", err)
	}
	return nil
}

// givenConfig returns the configuration of the node as given.
func (c *serveCmd) givenConfig() node.Config {
	cfg := node.Config(c.Node)
	if secret := os.Getenv(secretVariable); trimValue(secret) != "" {
		cfg.ClusterSecret = secret
	}
	cfg.AdminToken = trimValue(os.Getenv(operate.TokenVariable))
	cfg.ClientToken = trimValue(os.Getenv(config.ClientTokenVariable))
	cfg.NotifySocket = os.Getenv("NOTIFY_SOCKET")
	return cfg
}

// Run runs a node until a signal arrives, the node fails, or it leaves its cluster.
func (c *serveCmd) Run(env *shell.Env) error {
	log, err := newLogger(c.LogLevel, c.LogFormat, env.Stderr)
	if err != nil {
		return shell.Usage(err)
	}
	cfg := c.nodeConfig(log)
	if buffer, ok := env.Stderr.(*logbuffer.Buffer); ok {
		cfg.DroppedLogLines = buffer.Dropped
	}
	if c.Check {
		return c.checkConfig(env, cfg)
	}
	cfg.FS, err = fileSystem(cfg.DataDir)
	if err != nil {
		return err
	}
	stopTuning := collector.Tune(env.Context)
	defer stopTuning()
	n, err := startNode(env, cfg)
	if err != nil || n == nil {
		return err
	}
	return superviseNode(env, n, log, cfg.DataDir)
}

// startNode starts the node. If a signal arrives meanwhile, it stops the node and returns nil for it.
func startNode(env *shell.Env, cfg node.Config) (*node.Node, error) {
	ctx, cancel := context.WithCancel(env.Context)
	defer cancel()
	var n *node.Node
	var err error
	done := make(chan struct{})
	go func() {
		defer close(done)
		config.LimitMemory(cfg)
		n, err = node.Start(ctx, cfg)
	}()
	select {
	case <-done:
		return n, err
	case <-env.Signals:
		cancel()
	}
	select {
	case <-done:
	case sig := <-env.Signals:
		return nil, immediateExitError(sig)
	}
	if n == nil {
		return nil, nil //nolint:nilnil // a signal arrived before startup finished
	}
	return nil, stopNode(env, n, stopTimeout)
}

// superviseNode announces the node once it is ready, and stops it after a signal, a failure or its removal.
func superviseNode(env *shell.Env, n *node.Node, log *zap.Logger, dir string) error {
	tick := time.NewTicker(readyPoll)
	defer tick.Stop()
	began, printedReasons := time.Now(), ""
	for {
		select {
		case sig := <-env.Signals:
			log.Info("received a signal; shutting down gracefully", zap.String("signal", sig.String()))
			if err := evacuateNode(env, n, log); err != nil {
				return stopFailedNode(env, n, log, err)
			}
			return stopNode(env, n, stopTimeout)
		case <-env.Reloads:
			reloadNode(n, log)
		case err := <-n.Failed():
			return stopFailedNode(env, n, log, err)
		case <-n.Left():
			env.Line("This node has left its cluster.")
			return stopNode(env, n, stopTimeout)
		case <-tick.C:
			why := strings.Join(n.Readiness(), "; ")
			if why == "" {
				tick.Stop()
				announceNode(env, n, dir)
			} else if why != printedReasons && time.Since(began) > waitReportDelay {
				printedReasons = why
				env.Line("Waiting: %s.", why)
			}
		}
	}
}

// evacuateNode waits until the cluster can do without this node's copies, or for another signal. It returns the error of a
// node that fails meanwhile.
func evacuateNode(env *shell.Env, n *node.Node, log *zap.Logger) error {
	ctx, cancel := context.WithCancel(env.Context)
	defer cancel()
	done := n.Evacuate(ctx)
	if done == nil {
		return nil
	}
	for {
		select {
		case <-done:
			return nil
		case <-env.Reloads:
			reloadNode(n, log)
		case err := <-n.Failed():
			return err
		case sig := <-env.Signals:
			if ctx.Err() != nil {
				return nil
			}
			log.Warn("received a second signal; no longer waiting for copies", zap.String("signal", sig.String()))
			cancel()
		}
	}
}

func stopFailedNode(env *shell.Env, n *node.Node, log *zap.Logger, err error) error {
	err = fmt.Errorf("the node cannot continue: %w", err)
	log.Error("stopping after a fatal error", zap.Error(err))
	return shell.Exit(shell.ExitStopped, errors.Join(err, stopNode(env, n, failedStopTimeout)))
}

func reloadNode(n *node.Node, log *zap.Logger) {
	if err := n.Reload(); err != nil {
		log.Error("reload failed; each file named here keeps its previous settings", zap.Error(err))
		return
	}
	log.Info("reloaded")
}

// stopNode shuts a node down gracefully. A further signal makes it return immediately.
func stopNode(env *shell.Env, n *node.Node, timeout time.Duration) error {
	ctx, cancel := context.WithTimeout(env.Context, timeout)
	defer cancel()
	deadline := time.NewTimer(timeout + stopGrace)
	defer deadline.Stop()
	done := make(chan error, 1)
	go func() { done <- n.Stop(ctx) }()
	select {
	case err := <-done:
		return err
	case sig := <-env.Signals:
		return immediateExitError(sig)
	case <-deadline.C:
		// A hung disk would block Stop forever, but the process can exit without it.
		return shell.Exit(shell.ExitStopped, fmt.Errorf("the node did not stop within %v", timeout+stopGrace))
	}
}

func immediateExitError(sig os.Signal) error {
	code := shell.ExitFailed
	if s, ok := sig.(syscall.Signal); ok {
		code = shell.ExitSignal + int(s)
	}
	return shell.Exit(code, fmt.Errorf("second signal (%v): exiting immediately", sig))
}

// announceNode prints the node's addresses and the commands to try next.
func announceNode(env *shell.Env, n *node.Node, dir string) {
	url := n.ClientURL()
	env.Line("\nHoldfast %s is ready.\n", node.BuildVersion())
	steps := demo.FirstSteps(url)
	attachment, attached := n.Attachment()
	if attached {
		env.Line("  uplink   attached to your NATS servers, with the JetStream domain %s", attachment.Domain)
	}
	if attachment.Exclusive {
		env.Line("  clients  connect to those servers; to admit them here too, set HOLDFAST_CLIENT_TOKEN or configure users")
		steps = attachedSteps(attachment.Domain)
	} else {
		announceClients(env, n.ClientListener())
	}
	if n.AdminURL() != "" {
		env.Line("  console  %s/", n.AdminURL())
		env.Line("  admin    %s  (/readyz, /raft, /members, /metrics)", n.AdminURL())
	}
	env.Line("  data     %s\n", dir)
	env.Line("Next, in another terminal:\n")
	for _, line := range steps {
		env.Line("  %s", line)
	}
	env.Line("\nCtrl-C shuts the node down gracefully; a second Ctrl-C exits at once.")
}

func announceClients(env *shell.Env, l node.ClientListener) {
	if host, _, _ := net.SplitHostPort(l.Addr); net.ParseIP(host).IsUnspecified() {
		env.Line("  clients  %s  (listening on %s, every interface)", l.URL, l.Addr)
	} else {
		env.Line("  clients  %s", l.URL)
	}
	if l.Token {
		env.Line("           Clients log in with the client token, which libraries and commands read from NATS_TOKEN.")
	}
	if l.Open {
		env.Line("           Warning: anybody who can reach this port may connect, and read or delete streams.")
		env.Line("           To require a login, set HOLDFAST_CLIENT_TOKEN, or configure users with --nats-config.")
	}
}

// attachedSteps are demo.FirstSteps for a client of the servers that the node is attached to.
func attachedSteps(domain string) []string {
	steps := demo.FirstSteps("nats://YOUR-SERVER:4222")
	for i, step := range steps {
		steps[i] = strings.Replace(step, " ORDERS", " ORDERS --js-domain "+domain, 1)
	}
	return steps
}
