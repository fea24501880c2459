package engine

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/holdfast-mq/holdfast/ingress/api"
	"github.com/holdfast-mq/holdfast/ingress/jobqueue"
	"github.com/holdfast-mq/holdfast/ingress/plan"
	"github.com/holdfast-mq/holdfast/ingress/plan/quota"
	"github.com/holdfast-mq/holdfast/ingress/stream/consumer"
	"github.com/holdfast-mq/holdfast/storage/record"
)

// Replicas reports streams as this node has stored them. It needs no leader, and does not use an engine.
type Replicas struct {
	mgr  *Manager
	read func(group uint32) plan.Store
}

// NewReplicas returns the reports of the stores that read returns.
func NewReplicas(mgr *Manager, read func(group uint32) plan.Store) *Replicas {
	return &Replicas{mgr: mgr, read: read}
}

// Usage returns the bytes of all streams.
func (r *Replicas) Usage() quota.Usage { return r.mgr.Quota.Usage() }

// Streams returns the selected streams of a group, in order, with the number of their consumers only.
func (r *Replicas) Streams(ctx context.Context, group uint32, q ReportQuery) ([]StreamReport, error) {
	return r.collect(ctx, group, q, func(*consumer.Replica, *StreamReport) error { return nil })
}

// StreamsWithConsumers is Streams with the consumers whose positions are replicated. Only a leader knows their waiting
// pulls, the states of their jobs and, outside job queues, their pending messages.
func (r *Replicas) StreamsWithConsumers(ctx context.Context, group uint32, q ReportQuery) ([]StreamReport, error) {
	now := time.Unix(0, r.mgr.Clock.Now())
	return r.collect(ctx, group, q, func(stream *consumer.Replica, out *StreamReport) error {
		infos, err := stream.Infos(ctx.Done())
		for i := range infos {
			out.Consumers = append(out.Consumers, ConsumerReport{ConsumerInfo: infos[i]})
		}
		out.finish(now)
		return err
	})
}

func (r *Replicas) collect(
	ctx context.Context, group uint32, q ReportQuery, detail func(*consumer.Replica, *StreamReport) error,
) ([]StreamReport, error) {
	store, rows := r.read(group), r.mgr.selectRows(group, q)
	if store == nil {
		return nil, nil // this node no longer holds the group
	}
	streams := make([]StreamReport, 0, len(rows))
	for i := range rows {
		if err := ctx.Err(); err != nil {
			return nil, fmt.Errorf("group %d: %w", group, err)
		}
		switch s, err := readReplica(store, &rows[i], detail); {
		case err == nil:
			streams = append(streams, s)
		case !errors.Is(err, record.ErrNotFound): // the directory can be ahead of the group
			return nil, fmt.Errorf("group %d, stream %q: %w", group, rows[i].Name, err)
		}
	}
	return streams, nil
}

func readReplica(
	store plan.Store, row *record.StreamRow, detail func(*consumer.Replica, *StreamReport) error,
) (StreamReport, error) {
	stored, err := store.Stream(row.ID)
	if err != nil {
		return StreamReport{}, err
	}
	d, err := plan.ParseStreamDescription(stored.Description)
	if err != nil {
		return StreamReport{}, err
	}
	out := StreamReport{
		StreamName: nameOf(row), Group: row.Group, Config: d.Config, Created: d.Created, State: api.State(stored.State, 0),
	}
	stream := &consumer.Replica{
		Store: store, ID: row.ID, Config: d.Config, State: stored.State, DescribeJobs: jobqueue.DescribeStored,
	}
	if err := detail(stream, &out); err != nil {
		return StreamReport{}, err
	}
	out.State.Consumers, err = stream.Count()
	return out, err
}
