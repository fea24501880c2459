package replication

import (
	"errors"
	"testing"

	"github.com/hashicorp/raft"
	"go.uber.org/zap"
	"go.uber.org/zap/zapcore"
	"go.uber.org/zap/zaptest/observer"

	"github.com/holdfast-mq/holdfast/replication/transport"
)

func TestRaftLinesKeepTheirLevelOnlyForFaults(t *testing.T) {
	t.Parallel()
	const election = "heartbeat timeout reached, starting election"
	for _, tt := range []struct {
		msg  string
		args []any
		want zapcore.Level
	}{
		{election, []any{"last-leader-id", raft.ServerID("")}, zap.InfoLevel},
		{election, []any{"last-leader-id", raft.ServerID("stopped/1")}, zap.InfoLevel},
		{election, []any{"last-leader-id", raft.ServerID("crashed/1")}, zap.WarnLevel},
		{"failed to appendEntries to", []any{"peer", raft.Server{Address: "stopped/1"}}, zap.DebugLevel},
		{"failed to appendEntries to", []any{"peer", raft.Server{Address: "crashed/1"}}, zap.WarnLevel},
		{"failed to heartbeat to", []any{"peer", raft.ServerAddress("crashed/1"), "error", transport.ErrClosed}, zap.DebugLevel},
		{"failed to get previous log", []any{"error", raft.ErrLogNotFound}, zap.InfoLevel},
		{"failed to get previous log", []any{"error", errors.New("I/O error")}, zap.WarnLevel},
		{"failed to install snapshot", []any{"error", errors.New("I/O error")}, zap.WarnLevel},
		{"failed to contact quorum of nodes, stepping down", nil, zap.WarnLevel},
	} {
		core, logs := observer.New(zap.DebugLevel)
		l := newRaftLogger(zap.New(core))
		l.self, l.restarting = "self", func(node string) bool { return node == "stopped" }
		l.With("group", 1).Named("raft").Warn(tt.msg, tt.args...)
		if got := logs.All(); len(got) != 1 || got[0].Level != tt.want {
			t.Errorf("%s %v: logged %v, want one line at %v", tt.msg, tt.args, got, tt.want)
		}
	}
}
