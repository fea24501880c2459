package sysreport

import (
	"sync/atomic"
	"time"

	"golang.org/x/sync/singleflight"

	"github.com/holdfast-mq/holdfast/ingress/plan/quota"
	"github.com/holdfast-mq/holdfast/node/monitor"
)

// summary is the part of a report that has no streams.
type summary struct {
	Config monitor.JszConfig `json:"config"`
	Stats  monitor.JszUsage  `json:"stats"`
	Meta   *monitor.JszMeta  `json:"meta,omitempty"`
	Limits limits            `json:"limits"`
}

type limits struct {
	MaxRequestBatch     int           `json:"max_request_batch,omitempty"`
	MaxAckPending       int           `json:"max_ack_pending,omitempty"`
	MaxDuplicates       time.Duration `json:"max_duplicate_window,omitempty"`
	DefaultMaxConsumers int           `json:"default_max_consumers,omitempty"`
}

// syncInterval is what JetStream reports beside sync_always. It has no effect there either, but the nats command shows
// sync_always only if there is an interval.
const syncInterval = 2 * time.Minute

// Summary implements hub.SystemReports.
func (r *Reports) Summary() any {
	return r.buildSummary(r.node.Describe(), r.usage.get(r.node.Replicas.Usage))
}

func (r *Reports) buildSummary(server *monitor.Server, used quota.Usage) *summary {
	q := r.node.Limits()
	capacity := func(quota int64, used uint64) int64 {
		if quota >= 0 {
			return quota
		}
		return int64(used) + max(r.node.Free(), 0) // both kinds of streams are on disk
	}
	out := &summary{
		Config: monitor.JszConfig{
			MaxMemory: capacity(server.MaxMemory, used.Memory), MaxStore: capacity(server.MaxStore, used.Store),
			Domain: server.Domain, StoreDir: r.node.DataDir, SyncAlways: true, SyncInterval: syncInterval, Strict: true,
		},
		Stats: monitor.JszUsage{
			Memory: used.Memory, Store: used.Store, ReservedMemory: used.ReservedMemory, ReservedStore: used.ReservedStore,
			Accounts: len(server.Accounts), API: server.API(),
		},
		Limits: limits{q.MaxRequestBatch, q.MaxAckPending, q.MaxDuplicates, q.DefaultMaxConsumers},
	}
	if len(server.Meta.Replicas) > 0 {
		out.Meta, out.Stats.HAAssets = r.describeMetaGroup(server), len(r.node.Leaders.Held())+1
	}
	return out
}

func (r *Reports) describeMetaGroup(server *monitor.Server) *monitor.JszMeta {
	meta, group := server.JszMeta(), r.forTools(server.Meta, r.node.ServerNames())
	meta.Leader, meta.Replicas = group.Leader, group.Replicas
	return meta
}

// usageWait bounds how long the messages of the system account wait for the disk.
const usageWait = 100 * time.Millisecond

// usageCache holds the result of the last read that has finished.
type usageCache struct {
	reads singleflight.Group
	last  atomic.Pointer[quota.Usage]
}

// get returns the result of read, or the previous one if read takes longer than usageWait.
func (c *usageCache) get(read func() quota.Usage) quota.Usage {
	select {
	case <-c.reads.DoChan("", func() (any, error) {
		usage := read()
		c.last.Store(&usage)
		return usage, nil
	}):
	case <-time.After(usageWait):
	}
	if usage := c.last.Load(); usage != nil {
		return *usage
	}
	return quota.Usage{}
}
