package admin

import (
	"cmp"
	"context"
	"encoding/hex"
	"errors"
	"fmt"
	"net/http"
	"strconv"
	"strings"
	"time"

	"github.com/holdfast-mq/holdfast/node/cluster"
	"github.com/holdfast-mq/holdfast/replication"
	"github.com/holdfast-mq/holdfast/storage/record"
)

func (s *Server) onRemove(w http.ResponseWriter, r *http.Request) {
	id := r.URL.Query().Get("node")
	if id == "" {
		replyJSON(w, http.StatusBadRequest, Problem{Error: "node: give the id of the node to remove"})
		return
	}
	ctx, cancel := context.WithTimeout(r.Context(), operateTimeout)
	defer cancel()
	replyResult(w, s.node.Member.RemoveNode(ctx, id))
}

// leaveReplyTimeout bounds the wait for a node that leaves in the background. It is below the command's default timeout,
// so that the operator reads why it takes longer.
const leaveReplyTimeout = 50 * time.Second

func (s *Server) onLeave(w http.ResponseWriter, r *http.Request) {
	timeout := operateTimeout
	if s.node.View.Layout().Limited() {
		timeout = leaveReplyTimeout
	}
	ctx, cancel := context.WithTimeout(r.Context(), timeout)
	defer cancel()
	replyResult(w, s.node.Member.Leave(ctx))
}

func (s *Server) onAcceptClock(w http.ResponseWriter, r *http.Request) {
	confirmClocks(w, r, s.node.Clocks.Accept)
}

func (s *Server) onRewindClock(w http.ResponseWriter, r *http.Request) {
	confirmClocks(w, r, s.node.Clocks.Rewind)
}

func confirmClocks(w http.ResponseWriter, r *http.Request, confirm func(context.Context) ([]cluster.AcceptedClock, error)) {
	ctx, cancel := context.WithTimeout(r.Context(), operateTimeout)
	defer cancel()
	accepted, err := confirm(ctx)
	if err != nil {
		replyResult(w, err)
		return
	}
	replyJSON(w, http.StatusOK, accepted)
}

func (s *Server) onOKToStop(w http.ResponseWriter, r *http.Request) {
	id := cmp.Or(r.URL.Query().Get("node"), s.cfg.NodeID)
	check := cluster.StopCheck{Node: id, Reasons: s.node.Surveyor.StopObstacles(r.Context(), id)}
	status := http.StatusServiceUnavailable
	check.OK = len(check.Reasons) == 0
	if check.OK {
		status = http.StatusOK
	}
	replyJSON(w, status, check)
}

// Transferred is the body of a successful /transfer.
type Transferred struct {
	OK    bool   `json:"ok"`
	Group uint32 `json:"group"`
	// Leader is the new leader; empty if none was known in time.
	Leader string `json:"leader,omitempty"`
}

func (s *Server) onTransfer(w http.ResponseWriter, r *http.Request) {
	text, to := r.URL.Query().Get("group"), r.URL.Query().Get("to")
	host, layout := s.node.View.Host, s.node.View.Layout()
	number, err := strconv.ParseUint(text, 10, 32)
	group := uint32(number)
	if err != nil || !layout.Has(group) {
		replyJSON(w, http.StatusBadRequest, Problem{Error: fmt.Sprintf("group %q: give %s", text, describeGroups(layout))})
		return
	}
	ctx, cancel := context.WithTimeout(r.Context(), operateTimeout)
	defer cancel()
	leader, err := "", record.ErrNotLeader
	if g := host.Group(group); g != nil {
		leader, err = s.node.Frontend.Transfers.TransferAndWait(ctx, g, to)
	}
	if errors.Is(err, record.ErrNotLeader) {
		p := Problem{Error: fmt.Sprintf("group %d is not led by %s", group, s.cfg.NodeID)}
		p.Leader, _ = s.node.View.Meta.GroupLeader(group)
		if row, _, err := replication.Row[replication.NodeRow](host.Meta(), replication.NodeKey(p.Leader)); err == nil {
			p.Admin = row.Admin
		}
		// On separate hosts every admin listener has the same loopback address, so a redirect would lead back here.
		// With TLS, the leader's certificate may not name its address, as in a pod.
		canRedirect := p.Admin != s.cfg.AdminAddr() && r.TLS == nil
		if canRedirect || p.Leader == s.cfg.NodeID {
			replyJSON(w, http.StatusMisdirectedRequest, p)
			return
		}
		leader, err = s.node.Frontend.Transfers.Forward(ctx, group, p.Leader, to)
	}
	if err != nil {
		replyResult(w, err)
		return
	}
	replyJSON(w, http.StatusOK, Transferred{OK: true, Group: group, Leader: leader})
}

// describeGroups returns the numbers of all groups, as a range if they have no gaps.
func describeGroups(layout *cluster.Layout) string {
	groups := layout.AllGroups()
	if last := groups[len(groups)-1]; int(last) == len(groups)-1 {
		return fmt.Sprintf("0 to %d", last)
	}
	numbers := make([]string, len(groups))
	for i, group := range groups {
		numbers[i] = strconv.FormatUint(uint64(group), 10)
	}
	return "one of " + strings.Join(numbers, ", ")
}

// ReplicaHash is a digest of the state of one replica: an element of /hash. Replicas of a group
// hold the same rows if and only if they have the same Sum at the same Index.
type ReplicaHash struct {
	Group uint32 `json:"group"`
	Index uint64 `json:"index"` // of the last entry applied
	Rows  uint64 `json:"rows"`
	Sum   string `json:"sum"` // SHA-256, in hex
}

// onHash reads every row of every replica on this node, which is slow and loads the disk.
func (s *Server) onHash(w http.ResponseWriter, r *http.Request) {
	ctx, cancel := context.WithTimeout(r.Context(), operateTimeout)
	defer cancel()
	out := make([]ReplicaHash, 0, len(s.node.View.Host.Groups()))
	for _, g := range s.node.View.Host.Groups() {
		h, err := g.Reader().StateHash(ctx)
		if s.node.View.Host.Group(g.ID()) != g {
			continue // the replica has moved away meanwhile
		}
		if err != nil {
			replyResult(w, err)
			return
		}
		out = append(out, ReplicaHash{Group: g.ID(), Index: h.Index, Rows: h.Rows, Sum: hex.EncodeToString(h.Sum[:])})
	}
	replyJSON(w, http.StatusOK, out)
}
