package node

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"strconv"

	"github.com/holdfast-mq/holdfast/cmd/node/internal/cluster"
	"github.com/holdfast-mq/holdfast/cmd/node/internal/task"
	"github.com/holdfast-mq/holdfast/replication"
	"github.com/holdfast-mq/holdfast/replication/transport"
	"github.com/holdfast-mq/holdfast/storage/record"
)

// Transferred is the body of a successful /transfer.
type Transferred struct {
	OK    bool   `json:"ok"`
	Group uint32 `json:"group"`
	// Leader is the new leader; empty if none was known in time.
	Leader string `json:"leader,omitempty"`
}

func (n *Node) onTransfer(w http.ResponseWriter, r *http.Request) {
	text, to := r.URL.Query().Get("group"), r.URL.Query().Get("to")
	group, err := strconv.ParseUint(text, 10, 32)
	if err != nil || group >= uint64(len(n.host.Groups())) {
		answer(w, http.StatusBadRequest, Problem{Error: fmt.Sprintf("group %q: give 0 to %d", text,
			len(n.host.Groups())-1)})
		return
	}
	ctx, cancel := context.WithTimeout(r.Context(), operateTimeout)
	defer cancel()
	g := n.host.Group(uint32(group))
	leader, err := n.transfer(ctx, g, to)
	if errors.Is(err, record.ErrNotLeader) {
		p := Problem{Error: fmt.Sprintf("group %d is not led by %s", group, n.cfg.NodeID), Leader: g.Status().Leader}
		if row, _, err := replication.Row[replication.NodeRow](n.host.Meta(), replication.NodeKey(p.Leader)); err == nil {
			p.Admin = row.Admin
		}
		// On separate hosts every admin listener has the same loopback address, so a redirect would lead back here.
		if p.Admin != n.cfg.AdminAddr() || p.Leader == n.cfg.NodeID {
			answer(w, http.StatusMisdirectedRequest, p)
			return
		}
		leader, err = n.forwardTransfer(ctx, g, p.Leader, to)
	}
	if err != nil {
		n.done(w, err)
		return
	}
	answer(w, http.StatusOK, Transferred{OK: true, Group: g.ID(), Leader: leader})
}

// forwardTransfer asks the leader of a group to transfer it, and returns the new leader.
func (n *Node) forwardTransfer(ctx context.Context, g *replication.Group, leader, to string) (string, error) {
	b, err := n.host.Transport().Call(ctx, leader, g.ID(), cluster.CallTransfer, []byte(to))
	if errors.Is(err, transport.ErrRefused) {
		err = fmt.Errorf("group %d is led by %s; run this command on that node", g.ID(), leader)
	}
	return string(b), err
}

func (n *Node) onForwardedTransfer(ctx context.Context, _ string, group uint32, to []byte) ([]byte, error) {
	g := n.host.Group(group)
	if g == nil {
		return nil, fmt.Errorf("group %d: %w", group, record.ErrNotFound)
	}
	ctx, cancel := context.WithTimeout(ctx, operateTimeout)
	defer cancel()
	leader, err := n.transfer(ctx, g, string(to))
	return []byte(leader), err
}

// transfer moves a group that this node leads to a node, or to the best one, and returns the new leader.
func (n *Node) transfer(ctx context.Context, g *replication.Group, to string) (string, error) {
	switch {
	case g.Term() == nil:
		return "", record.ErrNotLeader
	case to == n.cfg.NodeID:
		return to, nil
	case to != "" && !n.view.Configured()[to]:
		return "", fmt.Errorf("%w: there is no node %s in the cluster", record.ErrNotFound, to)
	case to == "" && n.view.Voters(g.ID()) == 1:
		return "", fmt.Errorf("%w: %s is the only voter of group %d", record.ErrRefused, n.cfg.NodeID, g.ID())
	}
	if err := n.transferGroup(ctx, g, to); err != nil {
		return "", err
	}
	ctx, cancel := context.WithTimeout(ctx, resignTimeout)
	defer cancel()
	leader := ""
	task.Every(ctx, cluster.PollInterval, func() bool {
		leader = g.Status().Leader
		return leader == ""
	})
	return leader, nil
}
