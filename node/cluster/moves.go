package cluster

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"sync"

	"github.com/holdfast-mq/holdfast/replication"
	"github.com/holdfast-mq/holdfast/replication/transport"
	"github.com/holdfast-mq/holdfast/storage/record"
)

// Kinds of the calls of stream moves. Each goes to the leader of a stream group.
const (
	// CallMoveStart carries a record.MoveRequest. The reply is a record.MoveRow, or null if no stream qualifies.
	CallMoveStart = replication.FirstFreeKind + 135
	// CallMoveStatus carries the ID of a move. The reply is a record.MoveStatus, or null if the leader does not know it.
	CallMoveStatus = replication.FirstFreeKind + 136
	// CallMoveStep carries one step of a move from its source to its target.
	CallMoveStep = replication.FirstFreeKind + 137
)

// ErrNothingToMove is returned by StartMove if no stream of the group qualifies.
var ErrNothingToMove = errors.New("no stream qualifies for the move")

// MoveRows returns the moves in progress according to the local metadata replica.
func (v *View) MoveRows() (moves []record.MoveRow) {
	v.Meta.Scan(record.MovePrefix, func(r record.MetaRow) bool {
		var move record.MoveRow
		if json.Unmarshal(r.Value, &move) == nil {
			moves = append(moves, move)
		}
		return true
	})
	return moves
}

// StartMove has the leader of the source group pick streams and begin to move them. It returns once the move's row is
// written. It fails if either group is in a move already.
func (v *View) StartMove(ctx context.Context, req *record.MoveRequest) (*record.MoveRow, error) {
	payload, err := json.Marshal(req)
	if err != nil {
		return nil, err
	}
	reply, err := v.CallMover(ctx, req.From, CallMoveStart, payload)
	if err != nil {
		return nil, err
	}
	var move *record.MoveRow
	if err := json.Unmarshal(reply, &move); err != nil {
		return nil, err
	}
	if move == nil {
		return nil, fmt.Errorf("group %d: %w", req.From, ErrNothingToMove)
	}
	return move, nil
}

// Moves returns the moves in progress. It asks their sources for the progress, which takes up to CallTimeout.
func (v *View) Moves(ctx context.Context) []record.MoveStatus {
	rows := v.MoveRows()
	moves := make([]record.MoveStatus, len(rows))
	var calls sync.WaitGroup
	for i := range rows {
		calls.Go(func() { moves[i] = v.MoveStatus(ctx, &rows[i]) })
	}
	calls.Wait()
	return moves
}

// MoveStatus asks the source of a move for its progress. A leader also remembers the last moves that it has ended. For any
// other move the phase is record.MoveInterrupted.
func (v *View) MoveStatus(ctx context.Context, move *record.MoveRow) record.MoveStatus {
	ctx, cancel := context.WithTimeout(ctx, CallTimeout)
	defer cancel()
	var status *record.MoveStatus
	reply, err := v.CallMover(ctx, move.From, CallMoveStatus, []byte(move.ID))
	if err != nil || json.Unmarshal(reply, &status) != nil || status == nil {
		return record.MoveStatus{MoveRow: *move, Phase: record.MoveInterrupted}
	}
	return *status
}

// CallMover makes a call of a stream move to the leader of a group.
func (v *View) CallMover(ctx context.Context, group uint32, kind uint8, payload []byte) ([]byte, error) {
	leader, _ := v.Meta.GroupLeader(group)
	if leader == "" {
		return nil, fmt.Errorf("group %d has no leader", group)
	}
	reply, err := v.Host.Transport().Call(ctx, leader, group, kind, payload)
	if remote, ok := errors.AsType[*transport.RemoteError](err); ok {
		return nil, errors.New(remote.Text)
	}
	return reply, err
}
