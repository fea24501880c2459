package frontend

import (
	"context"
	"errors"
	"time"

	"github.com/holdfast-mq/holdfast/cmd/node/internal/cluster"
	"github.com/holdfast-mq/holdfast/cmd/node/internal/monitor"
	"github.com/holdfast-mq/holdfast/ingress"
	"github.com/holdfast-mq/holdfast/ingress/jsapi"
	"github.com/holdfast-mq/holdfast/replication/transport"
)

// Quotas returns the limits of the NATS configuration file, as last loaded.
func (f *Frontend) Quotas() *ingress.Quotas {
	q := f.Hub.Quotas()
	out := &ingress.Quotas{
		MaxStore: q.Server.MaxStore, MaxMemory: q.Server.MaxMemory, MaxAckPending: q.Server.MaxAckPending,
		MaxRequestBatch: q.Server.MaxRequestBatch, DefaultMaxConsumers: q.Server.DefaultMaxConsumers,
		MaxDuplicates: q.Server.DuplicateWindow, Accounts: make(map[string]jsapi.AccountLimits, len(q.Accounts)),
	}
	for name, a := range q.Accounts {
		out.Accounts[name] = jsapi.AccountLimits{
			MaxMemory: a.MaxMemory, MaxStore: a.MaxStore, MaxStreams: a.MaxStreams, MaxConsumers: a.MaxConsumers,
			MaxAckPending: a.MaxAckPending, MemoryMaxStreamBytes: a.MemoryMaxStreamBytes,
			StoreMaxStreamBytes: a.StoreMaxStreamBytes, MaxBytesRequired: a.MaxBytesRequired,
		}
	}
	return out
}

// serveReports returns the node's source of reports, and makes it available to the other nodes.
func (f *Frontend) serveReports() *monitor.Source {
	source := &monitor.Source{
		Node: f.cfg.NodeID, Groups: uint32(f.cfg.Groups), Local: f.Server,
		Now: func() time.Time { return time.Unix(0, f.node.Clocks.Now()).UTC() },
		Leader: func(group uint32) string {
			id, _ := f.view.Meta.GroupLeader(group)
			return id
		},
		Call: func(ctx context.Context, to string, group uint32, request []byte) ([]byte, error) {
			reply, err := f.host.Transport().Call(ctx, to, group, cluster.CallStreams, request)
			if errors.Is(err, transport.ErrRefused) {
				err = monitor.ErrUnsupported
			}
			return reply, err
		},
	}
	f.host.Transport().Handle(cluster.CallStreams, func(ctx context.Context, _ string, group uint32, query []byte) ([]byte, error) {
		return source.Serve(ctx, group, query)
	})
	return source
}
