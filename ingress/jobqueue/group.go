package jobqueue

import (
	"github.com/holdfast-mq/holdfast/ingress/api"
	"github.com/holdfast-mq/holdfast/ingress/jobqueue/control"
	"github.com/holdfast-mq/holdfast/ingress/jobqueue/deadletter"
	"github.com/holdfast-mq/holdfast/ingress/jobqueue/history"
	"github.com/holdfast-mq/holdfast/ingress/jobs"
	"github.com/holdfast-mq/holdfast/ingress/jobs/erasure"
	"github.com/holdfast-mq/holdfast/ingress/jobs/writeback"
	"github.com/holdfast-mq/holdfast/ingress/stream/leader"
)

// Config connects the job queues of a group to their engine.
type Config struct {
	History history.Env
	Streams deadletter.Streams
	Peers   Peers
	// MarkErased is control.Env.MarkErased.
	MarkErased func(queue *leader.Stream, keys []erasure.Key, call *api.Call, then func())
	// DiskSpare is ports.Config.DiskSpare.
	DiskSpare func() int64
}

// Group holds what the job queues of one Raft group share for one leadership term.
type Group struct {
	*leader.Group
	Processes *WorkerProcesses

	cfg      Config
	ackBytes int // see maxAckBytes
	waits    *control.Waits
	rows     *writeback.Pool // see indexPool

	// Faults lists the indexes that are inconsistent, or were.
	Faults IndexFaults

	events  []plannedEvent         // for the statistics, from the envelopes that are not applied yet, in order
	unsaved map[*recorder]struct{} // the queues with statistics that wait for their next save
}

// NewGroup returns the Group of a term.
func NewGroup(g *leader.Group, cfg Config) *Group {
	return &Group{
		Group: g, cfg: cfg, waits: control.NewWaits(g),
		unsaved:   make(map[*recorder]struct{}),
		Processes: &WorkerProcesses{group: g, peers: cfg.Peers, byAccount: map[string]*jobs.Processes{}},
	}
}

// indexPool returns the memory for the job indexes of the group: half as much as for its recent messages.
func (g *Group) indexPool() *writeback.Pool {
	if g.rows == nil {
		g.rows = writeback.NewPool(writeback.Config{
			Bytes: g.Planner.Config().TailsBytes / 2,
		})
	}
	return g.rows
}

// openEnvelope returns the number of the envelope that changes are being planned into.
func (g *Group) openEnvelope() uint64 { return g.Planner.OpenEnvelope() }
