package testcluster

import (
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"path/filepath"
	"slices"
	"testing"
	"time"

	"go.uber.org/zap"
	"go.uber.org/zap/zapcore"

	"github.com/holdfast-mq/holdfast/node"
	"github.com/holdfast-mq/holdfast/node/secret"
	"github.com/holdfast-mq/holdfast/testenv"
	"github.com/holdfast-mq/holdfast/testenv/internal/harness"
)

const (
	// electAfter and failoverAfter are how long nodes tolerate silence. By default a leader steps down after 500 ms, and a
	// test process on a busy machine often stalls for longer.
	electAfter    = 4 * time.Second
	failoverAfter = 2 * time.Second
	// stepLimit bounds a start, a stop or the wait for readiness.
	stepLimit = 90 * time.Second
)

// Options describe a cluster. The zero value gives fixed members that keep their leaders on a busy machine.
type Options struct {
	// Dir holds a data directory for each node, named by its ID. The default is a temporary directory.
	Dir string
	// Gossip makes the nodes find each other by --join instead of --peers.
	Gossip bool
	// Failover shortens the Raft timeouts, for a test that kills nodes or otherwise causes elections.
	Failover bool
	// Configure may change the configuration of each node before it is used.
	Configure func(*node.Config)
}

// A Cluster is the nodes of one test. Methods that return no error fail that test instead.
type Cluster struct {
	*testenv.Cluster

	// Dir holds the data directories.
	Dir string
	// Ports has reserved the addresses of the nodes.
	Ports *testenv.Ports

	tb      testing.TB
	options Options
	secret  string // for nodes with logins
	log     zapcore.Core
}

// Start starts the nodes n1, n2 … and waits until all serve.
func Start(tb testing.TB, size int, options Options) *Cluster {
	tb.Helper()
	ids := make([]string, size)
	for i := range ids {
		ids[i] = fmt.Sprint("n", i+1)
	}
	c := New(tb, options, ids...)
	c.within(c.Start)
	return c
}

// New returns a cluster whose initial members have the given IDs and are stopped.
func New(tb testing.TB, options Options, ids ...string) *Cluster {
	tb.Helper()
	changes := &leaderChanges{groups: map[string]string{}}
	c := &Cluster{
		Cluster: new(testenv.Cluster), Dir: cmp.Or(options.Dir, tb.TempDir()), Ports: testenv.NewPorts(tb),
		tb: tb, options: options, log: leaderCore{LevelEnabler: zap.InfoLevel, changes: changes},
		secret: secret.New(),
	}
	tb.Cleanup(func() {
		if tb.Failed() {
			tb.Log(changes)
		}
		c.within(c.Stop)
	})
	configs := make([]node.Config, len(ids))
	for i, id := range ids {
		configs[i] = c.Config(id)
	}
	for i := range configs {
		cfg := &configs[i]
		for j := range configs {
			switch other := &configs[j]; {
			case !options.Gossip && len(ids) > 1:
				cfg.Peers = append(cfg.Peers, other.NodeID+"="+other.RaftListen)
			case options.Gossip && i != j:
				cfg.Join = append(cfg.Join, other.SerfListen)
			}
		}
		if options.Gossip {
			cfg.BootstrapExpect = cmp.Or(cfg.BootstrapExpect, len(ids))
		} else if len(ids) == 1 && cfg.SerfListen == "" {
			cfg.RouteListen = ""
		}
		c.Add(cfg)
	}
	return c
}

// Config returns a configuration with new addresses. With gossip, it joins the other nodes that were added so far.
func (c *Cluster) Config(id string) node.Config {
	c.tb.Helper()
	cfg := node.Config{NodeID: id, DataDir: filepath.Join(c.Dir, id), Logger: zap.NewNop(), ElectAfter: electAfter}
	if c.options.Failover {
		cfg.ElectAfter = failoverAfter
	}
	addresses := []*string{&cfg.Listen, &cfg.RaftListen, &cfg.RouteListen, &cfg.AdminListen}
	if c.options.Gossip {
		addresses = append(addresses, &cfg.SerfListen)
	}
	for _, address := range addresses {
		var err error
		*address, err = c.Ports.Address()
		c.must(err)
	}
	for _, n := range c.Nodes {
		if c.options.Gossip && n.ID() != id {
			cfg.Join = append(cfg.Join, n.Config().SerfListen)
		}
	}
	if c.options.Configure != nil {
		c.options.Configure(&cfg)
	}
	mayHaveLogins := cfg.NATSConfig != "" || cfg.NATSLeafURL != ""
	if mayHaveLogins && cfg.ClusterSecretFile == "" {
		cfg.ClusterSecret = cmp.Or(cfg.ClusterSecret, c.secret)
	}
	log := c.log.With([]zap.Field{zap.String(nodeField, cfg.NodeID)})
	tee := func(own zapcore.Core) zapcore.Core { return zapcore.NewTee(own, log) }
	cfg.Logger = cfg.Logger.WithOptions(zap.WrapCore(tee))
	return cfg
}

// Add returns a stopped node. It replaces the node with the same data directory, which is killed if it runs.
func (c *Cluster) Add(cfg *node.Config) *testenv.Node {
	c.tb.Helper()
	n, err := testenv.NewNode(*cfg, c.Ports)
	c.must(err)
	if i := slices.IndexFunc(c.Nodes, func(old *testenv.Node) bool { return old.Config().DataDir == cfg.DataDir }); i >= 0 {
		c.within(c.Nodes[i].Kill)
		c.Nodes[i] = n
	} else {
		c.Nodes = append(c.Nodes, n)
	}
	return n
}

// Get returns the node with an ID.
func (c *Cluster) Get(id string) *testenv.Node {
	c.tb.Helper()
	n, err := c.Node(id)
	c.must(err)
	return n
}

// Running returns the node with an ID, which must run.
func (c *Cluster) Running(id string) *node.Node {
	c.tb.Helper()
	running, err := c.Get(id).Running()
	c.must(err)
	return running
}

// Launch starts nodes in the given order, without waiting until they serve.
func (c *Cluster) Launch(ids ...string) {
	c.tb.Helper()
	for _, id := range ids {
		c.within(c.Get(id).Start)
	}
}

// Ready waits until the given nodes serve.
func (c *Cluster) Ready(ids ...string) {
	c.tb.Helper()
	for _, id := range ids {
		c.within(c.Get(id).WaitReady)
	}
}

// Kill stops nodes without a leadership transfer.
func (c *Cluster) Kill(ids ...string) {
	c.tb.Helper()
	for _, id := range ids {
		c.within(c.Get(id).Kill)
	}
}

// Admin sends a request to the admin listener of a node, and decodes the reply unless into is nil. A stopped node and any
// status but 200 are errors.
func (c *Cluster) Admin(id, method, path string, into any) error {
	running, err := c.Get(id).Running()
	if err != nil {
		return err
	}
	ctx, cancel := context.WithTimeout(c.tb.Context(), stepLimit)
	defer cancel()
	body, err := harness.Request(ctx, method, running.AdminURL()+path)
	if err != nil || into == nil {
		return err
	}
	return json.Unmarshal(body, into)
}

// within runs a step that must succeed. It also works in a cleanup function, where the test's context has ended.
func (c *Cluster) within(step func(context.Context) error) {
	c.tb.Helper()
	ctx, cancel := context.WithTimeout(context.WithoutCancel(c.tb.Context()), stepLimit)
	defer cancel()
	c.must(step(ctx))
}

func (c *Cluster) must(err error) {
	c.tb.Helper()
	if err != nil {
		c.tb.Fatal(err)
	}
}
