package recovery

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"time"

	"github.com/holdfast-mq/holdfast/ingress"
	"github.com/holdfast-mq/holdfast/replication"
	"github.com/holdfast-mq/holdfast/storage/record"
)

// Dropped describes a group that was dropped, or would be.
type Dropped struct {
	Group uint32 `json:"group"`
	// Done is false if nothing was changed.
	Done    bool         `json:"dropped"`
	Streams []StreamName `json:"streams"`
}

// StreamName names a stream.
type StreamName struct {
	Account string `json:"account"`
	Name    string `json:"name"`
}

// PlanDrop returns the group and streams that Drop would delete, or the error that it would return. It changes nothing.
func (o *Operator) PlanDrop(ctx context.Context, group uint32) (*Dropped, error) {
	if err := o.view.ReadIndex(ctx, replication.Metadata); err != nil {
		return nil, fmt.Errorf("group 0 must have a leader first: %w", err)
	}
	_, begun := o.view.Meta.Get(replication.DroppedKey(group))
	if !begun {
		if err := o.checkDrop(ctx, group); err != nil {
			return nil, fmt.Errorf("group %d cannot be dropped: %w", group, err)
		}
	}
	plan := &Dropped{Group: group, Streams: []StreamName{}}
	for _, row := range o.streamsOf(group) {
		plan.Streams = append(plan.Streams, StreamName{row.Account, row.Name})
	}
	return plan, nil
}

func (o *Operator) checkDrop(ctx context.Context, group uint32) error {
	switch layout := o.view.Layout(); {
	case group == replication.Metadata:
		return errors.New("it is the metadata group")
	case !layout.Placed:
		return fmt.Errorf("%w, so the groups are fixed; restore a backup", replication.ErrNotPlaced)
	case o.view.Restoring():
		return errors.New("the restored cluster is not open yet; restore all parts again")
	case !layout.Has(group):
		return fmt.Errorf("%w; the stream groups are %v", record.ErrNotFound, layout.Groups)
	}
	replicas, err := o.findReplicas(ctx, group)
	if err != nil || len(replicas) == 0 {
		return err
	}
	return fmt.Errorf("node %s has a healthy replica of it; if the group has no leader, run "+
		"\"holdfast cluster recover --group %d --survivor %s\"", replicas[0].node, group, replicas[0].node)
}

// Drop deletes a group of which no running node has a healthy replica, and frees the names and subjects of its streams.
// It may be repeated, and then finishes a call that was interrupted.
func (o *Operator) Drop(ctx context.Context, group uint32) (*Dropped, error) {
	for {
		result, err := o.PlanDrop(ctx, group)
		if err != nil {
			return nil, err
		}
		// The group goes first, so that no stream is created in it or moved to it afterwards.
		err = o.retireGroup(ctx, group)
		if errors.Is(err, record.ErrConflict) {
			continue
		}
		if err == nil {
			err = ingress.UnlistStreams(ctx, o.view.Meta, o.streamsOf(group))
		}
		if err != nil {
			return nil, fmt.Errorf("group %d may be dropped in part; repeat the command: %w", group, err)
		}
		result.Done = true
		return result, nil
	}
}

// retireGroup deletes the rows of a group and aborts its moves. The row that it leaves makes returning replicas keep
// their files.
func (o *Operator) retireGroup(ctx context.Context, group uint32) error {
	key := replication.PlacementKey(group)
	placement, exists := o.view.Meta.Get(key)
	if !exists {
		return nil
	}
	when, err := json.Marshal(time.Now().UTC())
	if err != nil {
		return err
	}
	writes := []record.MetaWrite{
		{Key: key}, {Key: replication.GroupKey(group)}, {Key: replication.DroppedKey(group), Value: when},
	}
	for _, move := range o.view.MoveRows() {
		if move.From == group || move.To == group {
			writes = append(writes, record.MetaWrite{Key: record.MovePrefix + move.ID})
		}
	}
	return o.view.Meta.Write(ctx, []record.MetaCond{{Key: key, Version: placement.Version}}, writes)
}

func (o *Operator) streamsOf(group uint32) (rows []record.StreamRow) {
	o.view.Meta.Scan(replication.StreamPrefix, func(r record.MetaRow) bool {
		if row := (record.StreamRow{}); json.Unmarshal(r.Value, &row) == nil && row.Group == group {
			rows = append(rows, row)
		}
		return true
	})
	return rows
}
