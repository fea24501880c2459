package frontend

import (
	"bytes"
	"context"
	"encoding/binary"
	"encoding/gob"
	"encoding/json"
	"fmt"

	"github.com/holdfast-mq/holdfast/ingress"
	"github.com/holdfast-mq/holdfast/ingress/hub"
	"github.com/holdfast-mq/holdfast/node/cluster"
	"github.com/holdfast-mq/holdfast/replication"
	"github.com/holdfast-mq/holdfast/storage/record"
)

// A callHandler passes the calls of other nodes' callers to ingress and the hub.
type callHandler struct {
	host   *replication.Host
	hub    *hub.Hub
	server *ingress.Server
}

func (h *callHandler) handleCalls() {
	t := h.host.Transport()
	t.Handle(cluster.CallClaim, h.onClaim)
	t.Handle(cluster.CallWorkers, h.onWorkers)
	t.Handle(cluster.CallHandover, func(_ context.Context, _ string, group uint32, page []byte) ([]byte, error) {
		return nil, h.server.Handover(group, page)
	})
	t.Handle(cluster.CallQuery, func(_ context.Context, _ string, group uint32, query []byte) ([]byte, error) {
		return h.server.ServeQuery(group, query)
	})
	t.Handle(cluster.CallWake, h.onWake)
	t.Handle(cluster.CallReceived, h.onReceived)
	t.Handle(cluster.CallGets, h.onGets)
	t.Handle(cluster.CallAPIStats, h.onAPIStats)
	t.Handle(cluster.CallBacklog, h.onBacklog)
	t.Handle(cluster.CallPauseClient, h.onPauseClient)
	h.handleMoves()
}

// onClaim serves CallClaim.
func (h *callHandler) onClaim(_ context.Context, _ string, group uint32, payload []byte) ([]byte, error) {
	var req claimRequest
	if err := json.Unmarshal(payload, &req); err != nil {
		return nil, err
	}
	if h.host.Group(group) == nil {
		return nil, fmt.Errorf("group %d: %w", group, record.ErrNotFound)
	}
	return json.Marshal(h.server.Claim(group, req.Term, req.Pulls))
}

// onWorkers serves CallWorkers.
func (h *callHandler) onWorkers(_ context.Context, _ string, group uint32, payload []byte) ([]byte, error) {
	if len(payload) != 8 {
		return nil, fmt.Errorf("%w: round of %d bytes", record.ErrFormat, len(payload))
	}
	return h.server.Workers(group, binary.BigEndian.Uint64(payload))
}

// onWake serves CallWake.
func (h *callHandler) onWake(_ context.Context, _ string, group uint32, page []byte) ([]byte, error) {
	return nil, h.server.WakeWorkers(group, page)
}

// onReceived serves CallReceived.
func (h *callHandler) onReceived(_ context.Context, _ string, group uint32, page []byte) ([]byte, error) {
	return h.server.CountReceived(group, page)
}

// onGets serves CallGets.
func (h *callHandler) onGets(_ context.Context, _ string, group uint32, page []byte) ([]byte, error) {
	return nil, h.server.ServeGets(group, page) //nolint:contextcheck // the gets outlive the call
}

// onAPIStats serves CallAPIStats.
func (h *callHandler) onAPIStats(_ context.Context, _ string, _ uint32, account []byte) ([]byte, error) {
	return json.Marshal(h.server.APIStats(string(account)))
}

// onBacklog serves CallBacklog.
func (h *callHandler) onBacklog(context.Context, string, uint32, []byte) ([]byte, error) {
	b, room := h.hub.ClientBacklog(), maxBacklogReply
	for account, subjects := range b.Slow {
		for i, subject := range subjects {
			room -= len(subject) + 1
			if room < 0 {
				b.Slow[account] = subjects[:i]
				break
			}
		}
	}
	var reply bytes.Buffer
	err := gob.NewEncoder(&reply).Encode(b) // subjects need not be UTF-8, which JSON requires
	return reply.Bytes(), err
}

// onPauseClient serves CallPauseClient.
func (h *callHandler) onPauseClient(_ context.Context, _ string, _ uint32, body []byte) ([]byte, error) {
	var p hub.ClientPause
	if err := gob.NewDecoder(bytes.NewReader(body)).Decode(&p); err != nil {
		return nil, err
	}
	h.hub.PauseClient(p)
	return nil, nil
}
