package nodetest

import (
	"encoding/json"
	"errors"
	"path/filepath"
	"testing"

	"go.uber.org/zap"

	"github.com/holdfast-mq/holdfast/node/config"
	"github.com/holdfast-mq/holdfast/node/host/task"
	"github.com/holdfast-mq/holdfast/replication"
	"github.com/holdfast-mq/holdfast/replication/transport"
	"github.com/holdfast-mq/holdfast/storage/record"
	"github.com/holdfast-mq/holdfast/storage/seglog"
)

// Config returns a valid configuration of node n1, with ephemeral ports and a data directory that does not exist yet.
func Config(t *testing.T) config.Config {
	t.Helper()
	const ephemeral = "127.0.0.1:0"
	c := config.Default()
	c.NodeID = "n1"
	c.Logger = zap.NewNop()
	c.DataDir = filepath.Join(t.TempDir(), "a", "b")
	c.Listen = ephemeral
	c.RaftListen = ephemeral
	c.SerfListen = ephemeral
	c.RouteListen, c.AdminListen = ephemeral, ephemeral
	c.DiskBallast = 1 << 20 // every node fills it with random bytes
	return c
}

// Settings returns Config as settings.
func Settings(t *testing.T) *config.Settings {
	t.Helper()
	return &config.Settings{Config: Config(t)}
}

// ConfigError returns the config.Error in err, and fails the test if there is none.
func ConfigError(t *testing.T, err error) config.Error {
	t.Helper()
	e, ok := errors.AsType[*config.Error](err)
	if !ok {
		t.Fatalf("%v is not a configuration error", err)
	}
	return *e
}

// Host opens the replicas of a node that belongs to no cluster, and the group of its tasks. Both end with the test.
func Host(t *testing.T, cfg *config.Settings) (*replication.Host, *task.Group) {
	t.Helper()
	tasks := task.NewGroup(t.Context())
	host, err := replication.Open(tasks.Context(), replication.Config{
		NodeID: cfg.NodeID, Dir: t.TempDir(), Groups: cfg.Groups, Timeouts: cfg.Timeouts(),
		Transport: transport.Config{Listen: cfg.RaftListen}, Log: seglog.Config{SegmentSize: 1 << 20},
		Fatal: func(err error) { t.Error(err) },
	})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		if err := host.Shutdown(); err != nil {
			t.Error(err)
		}
		tasks.Cancel()
		tasks.Wait()
	})
	return host, tasks
}

// Cluster is Host for a node that has bootstrapped a cluster of its own.
func Cluster(t *testing.T, cfg *config.Settings) (*replication.Host, *task.Group) {
	t.Helper()
	host, tasks := Host(t, cfg)
	if err := host.BootstrapSingle(t.Context()); err != nil {
		t.Fatal(err)
	}
	return host, tasks
}

// Put stores a value as JSON in a row of group 0.
func Put(t *testing.T, host *replication.Host, key string, value any) {
	t.Helper()
	b, err := json.Marshal(value)
	if err != nil {
		t.Fatal(err)
	}
	if err := host.Meta().Write(t.Context(), nil, []record.MetaWrite{{Key: key, Value: b}}); err != nil {
		t.Fatal(err)
	}
}
