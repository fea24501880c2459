package frontend

import (
	"context"
	"encoding/json"

	"github.com/holdfast-mq/holdfast/node/cluster"
	"github.com/holdfast-mq/holdfast/storage/record"
)

// handleMoves passes the calls of stream moves to the movers of the groups that this node leads.
func (h *callHandler) handleMoves() {
	t := h.host.Transport()
	t.Handle(cluster.CallMoveStart, func(ctx context.Context, _ string, group uint32, payload []byte) ([]byte, error) {
		var req record.MoveRequest
		if err := json.Unmarshal(payload, &req); err != nil {
			return nil, err
		}
		mover, err := h.server.Mover(group)
		if err != nil {
			return nil, err
		}
		row, err := mover.Start(ctx, &req)
		if err != nil {
			return nil, err
		}
		return json.Marshal(row)
	})
	t.Handle(cluster.CallMoveStatus, func(_ context.Context, _ string, group uint32, id []byte) ([]byte, error) {
		mover, err := h.server.Mover(group)
		if err != nil {
			return nil, err
		}
		return json.Marshal(mover.Status(string(id)))
	})
	t.Handle(cluster.CallMoveStep, func(ctx context.Context, _ string, group uint32, step []byte) ([]byte, error) {
		mover, err := h.server.Mover(group)
		if err != nil {
			return nil, err
		}
		return mover.Serve(ctx, step)
	})
}
