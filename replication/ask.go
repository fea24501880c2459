package replication

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/holdfast-mq/holdfast/replication/transport"
	"github.com/holdfast-mq/holdfast/storage/record"
)

// askLeader makes a call to the leader of a group, which this node need not hold. It tries one node after the other,
// the likely leaders first. The error is the leader's rejection or, without one, the errors of all nodes.
func (h *Host) askLeader(ctx context.Context, group uint32, kind uint8, payload []byte) (answer []byte, err error) {
	var failed []error
	for _, node := range h.leaderCandidates(group) {
		call, cancel := context.WithTimeout(ctx, 2*h.cfg.Timeouts.Heartbeat)
		answer, err := h.transport.Call(call, node, group, kind, payload)
		cancel()
		if err == nil {
			return answer, nil
		}
		failed = append(failed, fmt.Errorf("%s: %w", node, err))
		if isLeaderRejection(err) || ctx.Err() != nil {
			break
		}
	}
	return nil, mostSpecificError(failed)
}

// leaderCandidates returns all known nodes, with the likely leaders of the group first.
func (h *Host) leaderCandidates(group uint32) []string {
	likely := []string{h.recordedLeader(group)}
	if g := h.Group(group); g != nil {
		leader, _ := g.Leader()
		likely = slices.Insert(likely, 0, leader)
	}
	var out []string
	for _, node := range slices.Concat(likely, h.otherNodes(), []string{h.cfg.NodeID}) {
		if node != "" && !slices.Contains(out, node) {
			out = append(out, node)
		}
	}
	return out
}

// isLeaderRejection reports whether err came from the leader: any other node replies with record.ErrNotLeader.
func isLeaderRejection(err error) bool {
	remote, answered := errors.AsType[*transport.RemoteError](err)
	return answered && !strings.Contains(remote.Text, record.ErrNotLeader.Error())
}

// mostSpecificError returns the leader's rejection if there is one, and otherwise all the errors.
func mostSpecificError(failed []error) error {
	for _, err := range failed {
		if isLeaderRejection(err) {
			return err
		}
	}
	return errors.Join(failed...)
}

// otherNodes returns the sorted IDs of all other nodes that Config.Nodes, the transport or the node rows know.
func (h *Host) otherNodes() []string {
	var out []string
	if h.cfg.Nodes != nil {
		out = h.cfg.Nodes()
	}
	for _, p := range h.transport.Peers() {
		out = append(out, p.NodeID)
	}
	if g := h.meta.group.Load(); g != nil {
		_ = g.Reader().ScanMeta(NodePrefix, func(row record.MetaRow) bool { // unreadable rows are skipped
			out = append(out, row.Key[len(NodePrefix):])
			return true
		})
	}
	slices.Sort(out)
	out = slices.Compact(out)
	return slices.DeleteFunc(out, func(id string) bool { return id == h.cfg.NodeID })
}
