package raftlogger

import (
	"errors"
	"testing"

	"github.com/hashicorp/go-hclog"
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
		l := New(zap.New(core), "self", func(node string) bool { return node == "stopped" })
		l.With("group", 1).Named("raft").Warn(tt.msg, tt.args...)
		if got := logs.All(); len(got) != 1 || got[0].Level != tt.want {
			t.Errorf("%s %v: logged %v, want one line at %v", tt.msg, tt.args, got, tt.want)
		}
	}
}

func TestOnlyLinesAboutASilentNodeAreMarked(t *testing.T) {
	t.Parallel()
	for err, want := range map[error]any{
		transport.ErrUnreachable: "n2", transport.ErrTimeout: "n2", nil: "n2", transport.ErrRefused: nil, transport.ErrStalled: nil,
	} {
		core, logs := observer.New(zap.DebugLevel)
		New(zap.New(core), "self", nil).Error("failed to heartbeat to", "peer", raft.ServerAddress("n2/1"), "error", err)
		if got := logs.All()[0].ContextMap()["unreachable"]; got != want {
			t.Errorf("%v: marked with %v, want %v", err, got, want)
		}
	}
}

func TestRaftLogger(t *testing.T) {
	t.Parallel()
	core, logs := observer.New(zapcore.InfoLevel)
	l := New(zap.New(core), "self", nil).With("group", 1).Named("raft")
	l.Debug("not seen")
	l.Info("hello", "n", 3, "err", errors.New("bad"), "list", hclog.Fmt("%d-%d", 1, 2), "odd")
	l.Warn("careful")
	l.Error("worse")
	if l.IsDebug() || !l.IsInfo() || !l.IsWarn() || !l.IsError() || l.IsTrace() ||
		l.GetLevel() != hclog.Info {
		t.Error("levels are not those of zap")
	}
	if l.Name() != "raft" || len(l.ImpliedArgs()) != 2 || l.Named("x").Name() != "raft.x" {
		t.Errorf("name %q, implied %v", l.Name(), l.ImpliedArgs())
	}
	l.StandardLogger(nil).Print("std")
	all := logs.All()
	if len(all) != 4 || all[0].Level != zapcore.InfoLevel || all[1].Level != zapcore.WarnLevel ||
		all[2].Level != zapcore.ErrorLevel {
		t.Fatalf("logged %+v", all)
	}
	got := all[0].ContextMap()
	want := map[string]any{"group": int64(1), "n": int64(3), "err": "bad", "list": "1-2", "extra": "odd"}
	for key, want := range want {
		if got[key] != want {
			t.Errorf("%s is %v (%T), want %v", key, got[key], got[key], want)
		}
	}
}
