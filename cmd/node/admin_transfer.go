package node

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"strconv"

	"github.com/holdfast-mq/holdfast/replication"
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
	leader, err := n.front.Transfers.TransferAndWait(ctx, g, to)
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
		leader, err = n.front.Transfers.Forward(ctx, g, p.Leader, to)
	}
	if err != nil {
		n.done(w, err)
		return
	}
	answer(w, http.StatusOK, Transferred{OK: true, Group: g.ID(), Leader: leader})
}
