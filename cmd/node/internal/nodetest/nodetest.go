package nodetest

import (
	"errors"
	"path/filepath"
	"testing"

	"go.uber.org/zap"

	"github.com/holdfast-mq/holdfast/cmd/node/internal/config"
)

// Config returns a valid configuration of node n1, with ephemeral ports and a data directory that does not exist yet.
func Config(t *testing.T) config.Config {
	t.Helper()
	const ephemeral = "127.0.0.1:0"
	c := config.Default()
	c.NodeID, c.Logger, c.DataDir = "n1", zap.NewNop(), filepath.Join(t.TempDir(), "a", "b")
	c.Listen, c.RaftListen, c.SerfListen, c.RouteListen, c.AdminListen = ephemeral, ephemeral, ephemeral, ephemeral, ephemeral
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
