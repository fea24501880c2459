package raftlogger

import (
	"errors"
	"strings"

	"github.com/hashicorp/raft"
	"go.uber.org/zap/zapcore"

	"github.com/holdfast-mq/holdfast/replication/transport"
)

// adjustLine returns the level and text under which a warning or error of hashicorp/raft is logged.
func (l Logger) adjustLine(level zapcore.Level, msg string, args []any) (zapcore.Level, string) {
	peer, err := peerAndError(args)
	if isRoutine(msg, err) {
		return zapcore.InfoLevel, msg
	}
	expected := func(node string) bool { return l.restarting != nil && l.restarting(node) }
	if text := peerFailureText(msg); text != "" && peer != "" {
		if errors.Is(err, transport.ErrClosed) || errors.Is(err, transport.ErrEmbargo) || expected(peer) {
			level = zapcore.DebugLevel // repeated several times a second
		} else if errors.Is(err, transport.ErrNoGroup) {
			level = zapcore.InfoLevel // the replicas of a retired group are deleted in any order
		}
		return level, text
	}
	var planned bool
	switch msg {
	case "heartbeat timeout reached, starting election":
		planned = peer == "" || expected(peer) // without a peer there was no leader to lose
	case "Election timeout reached, restarting election", "failed to contact quorum of nodes, stepping down":
		planned = expected(l.self)
	}
	if planned {
		level = zapcore.InfoLevel
	}
	return level, msg
}

// unreachableNode returns the ID of the node that a line reports as silent or not connected, and "" for any other line.
func unreachableNode(msg string, args []any) string {
	peer, err := peerAndError(args)
	silent := err == nil || errors.Is(err, transport.ErrUnreachable) || errors.Is(err, transport.ErrTimeout)
	if !silent || peerFailureText(msg) == "" {
		return ""
	}
	return peer
}

// isRoutine reports whether a line describes a normal step of an election, or of a follower catching up.
func isRoutine(msg string, err error) bool {
	switch msg {
	case "failed to get previous log", "failed to get log": // the leader then sends a snapshot
		return errors.Is(err, raft.ErrLogNotFound)
	case "previous log term mis-match", "clearing log suffix", "appendEntries rejected, sending older logs",
		"peer has newer term, stopping replication", "new leader elected, stepping down", "duplicate requestVote from",
		"no known peers, aborting election", "not part of stable configuration, aborting election",
		"skipping application of old log":
		return true
	}
	return strings.HasPrefix(msg, "rejecting vote request") || strings.HasPrefix(msg, "rejecting pre-vote request") ||
		strings.HasSuffix(msg, "not triggering a leader election")
}

// peerFailureText returns the text for a line about a failed request to another node, and "" for any other line.
func peerFailureText(msg string) string {
	switch msg {
	case "failed to appendEntries to":
		return "cannot replicate to a node; retrying"
	case "failed to heartbeat to":
		return "cannot send a heartbeat to a node; retrying"
	case "failed to contact":
		return "a voter does not reply"
	case "failed to make requestVote RPC":
		return "cannot request a vote from a node"
	case "failed to install snapshot", "failed to send snapshot to":
		return "cannot send a snapshot to a node; retrying"
	}
	return ""
}

// peerAndError returns the ID of the node that a line's key-value pairs name, and their error.
func peerAndError(args []any) (node string, err error) {
	for _, arg := range args {
		var address raft.ServerAddress
		switch v := arg.(type) {
		case raft.Server:
			address = v.Address
		case raft.ServerID:
			address = raft.ServerAddress(v)
		case raft.ServerAddress:
			address = v
		case error:
			err = v
		}
		if address != "" {
			node, _ = transport.NodeOf(address) // "" if it is malformed
		}
	}
	return node, err
}
