package main

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"

	"github.com/holdfast-mq/holdfast/testenv"
	"github.com/holdfast-mq/holdfast/testenv/process"
)

const rabbitServer = "rabbitmq-server"

// rabbitConfig is a node's rabbitmq.conf. The default soft limit of 32 commands would throttle a publisher.
const rabbitConfig = `listeners.tcp.1 = 127.0.0.1:%d
distribution.listener.interface = 127.0.0.1
quorum_queue.commands_soft_limit = 1024
cluster_formation.peer_discovery_backend = classic_config
`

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

// A rabbitCluster is three RabbitMQ nodes and their own port mapper. All listen on loopback, on allocated ports.
type rabbitCluster struct {
	dir      string
	ports    testenv.Ports
	env      []string // of every Erlang process
	children []*process.Child
	peers    string // configuration lines that name the nodes started so far
}

// startRabbit starts the RabbitMQ that is on PATH. It returns what was started with an error, too.
func startRabbit(ctx context.Context, dir, amqpbench string) (*system, error) {
	c := &rabbitCluster{dir: dir}
	s := &system{
		load: jsbench(amqpbench),
		logs: func() string { return tails(c.children) },
		stop: func() error { return killAll(c.children) },
	}
	if err := c.startPortMapper(ctx); err != nil {
		return s, err
	}
	var urls []string
	for i := range clusterNodes {
		addr, err := c.startNode(ctx, fmt.Sprintf("rabbit%d", i+1))
		if err != nil {
			return s, err
		}
		urls, s.pids = append(urls, "amqp://"+addr), append(s.pids, c.children[len(c.children)-1].PID())
	}
	s.urls = strings.Join(urls, ",")
	return s, c.awaitCluster(ctx)
}

func (c *rabbitCluster) startPortMapper(ctx context.Context) error {
	port, err := c.ports.Reserve()
	if err != nil {
		return err
	}
	c.env = []string{
		"HOME=" + c.dir, "ERL_EPMD_ADDRESS=127.0.0.1", fmt.Sprint("ERL_EPMD_PORT=", port),
		"ERL_AFLAGS=-start_epmd false -kernel inet_dist_use_interface {127,0,0,1}",
		"ERL_CRASH_DUMP_SECONDS=0",
		// These files do not exist, so the settings of an installed broker do not apply.
		"RABBITMQ_CONF_ENV_FILE=" + filepath.Join(c.dir, "rabbitmq-env.conf"),
		"RABBITMQ_ADVANCED_CONFIG_FILE=" + filepath.Join(c.dir, "advanced.config"),
		"RABBITMQ_ENABLED_PLUGINS_FILE=" + filepath.Join(c.dir, "enabled_plugins"),
	}
	if err := os.WriteFile(filepath.Join(c.dir, ".erlang.cookie"), []byte(rand.Text()), 0o400); err != nil {
		return err
	}
	_, err = c.start(ctx, "epmd", "epmd", port)
	return err
}

// startNode returns the node's AMQP address once it listens, which is after it has joined the earlier nodes.
func (c *rabbitCluster) startNode(ctx context.Context, name string) (string, error) {
	amqp, amqpErr := c.ports.Reserve()
	dist, distErr := c.ports.Reserve()
	base := filepath.Join(c.dir, name)
	// Later nodes are not listed, or this one would wait for them.
	c.peers += fmt.Sprintf("cluster_formation.classic_config.nodes.%s = %[1]s@localhost\n", name)
	config := fmt.Sprintf(rabbitConfig, amqp) + c.peers
	if err := errors.Join(amqpErr, distErr, os.WriteFile(base+".conf", []byte(config), 0o600)); err != nil {
		return "", err
	}
	return c.start(ctx, name, rabbitServer, amqp,
		"RABBITMQ_NODENAME="+name+"@localhost", fmt.Sprint("RABBITMQ_DIST_PORT=", dist),
		"RABBITMQ_CONFIG_FILE="+base+".conf", "RABBITMQ_MNESIA_BASE="+base, "RABBITMQ_LOG_BASE="+base, "RABBITMQ_LOGS=-",
		// The nodes share their CPUs, so schedulers are not bound to one and do not busy-wait.
		"RABBITMQ_SCHEDULER_BIND_TYPE=u", "RABBITMQ_SCHEDULER_BUSY_WAIT_THRESHOLD=none",
		// The unused syslog client opens a socket during the start, on all interfaces by default.
		"RABBITMQ_SERVER_ADDITIONAL_ERL_ARGS=-syslog protocol {rfc3164,udp,[{ip,{127,0,0,1}}]}",
		// The start script then execs the VM instead of forking it, so the child is the process to measure and to kill.
		"RUNNING_UNDER_SYSTEMD=true")
}

// start runs a program, waits until it listens on port, and returns that address.
func (c *rabbitCluster) start(ctx context.Context, name, program string, port int, env ...string) (string, error) {
	child, err := process.StartChild(filepath.Join(c.dir, name+".log"), slices.Concat(c.env, env), program)
	if err != nil {
		return "", err
	}
	c.children = append(c.children, child)
	addr := fmt.Sprint("127.0.0.1:", port)
	if err := awaitListener(ctx, child, addr); err != nil {
		return "", fmt.Errorf("%s: %w", name, err)
	}
	return addr, nil
}

// awaitCluster checks that the nodes form one cluster. A node on its own would serve queues with one replica.
func (c *rabbitCluster) awaitCluster(ctx context.Context) error {
	port, err := c.ports.Reserve()
	if err != nil {
		return err
	}
	cmd := exec.CommandContext(ctx, "rabbitmqctl", "-n", "rabbit1@localhost", "await_online_nodes", "3")
	cmd.Env = slices.Concat(os.Environ(), c.env, []string{
		fmt.Sprint("RABBITMQ_CTL_DIST_PORT_MIN=", port), fmt.Sprint("RABBITMQ_CTL_DIST_PORT_MAX=", port),
	})
	if text, err := cmd.CombinedOutput(); err != nil {
		return fmt.Errorf("rabbitmqctl: %w\n%s", err, text)
	}
	return nil
}
