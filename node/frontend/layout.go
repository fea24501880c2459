package frontend

import (
	"slices"
	"sync/atomic"

	"github.com/holdfast-mq/holdfast/ingress/plan"
	"github.com/holdfast-mq/holdfast/ingress/ports"
	"github.com/holdfast-mq/holdfast/node/cluster"
	"github.com/holdfast-mq/holdfast/replication"
	"github.com/holdfast-mq/holdfast/replication/placement"
	"github.com/holdfast-mq/holdfast/storage/record"
)

// A layoutAdapter converts the cluster's layout for ingress, once per change.
type layoutAdapter struct {
	view *cluster.View
	last atomic.Pointer[convertedLayout]
}

type convertedLayout struct {
	ports.Layout

	from *cluster.Layout
}

// Layout implements ports.Cluster.
func (a *layoutAdapter) Layout() *ports.Layout {
	l := a.view.Layout()
	if last := a.last.Load(); last != nil && last.from == l {
		return &last.Layout
	}
	out := &convertedLayout{Layout: ports.Layout{Groups: l.Groups, Open: l.Open, Placed: l.Placed}, from: l}
	if len(l.Groups) == 0 { // as during a restore in parts
		out.Groups = []uint32{1}
	}
	if l.Placed {
		out.OpenWhile = make(map[uint32]record.MetaCond, len(l.Open))
		for _, group := range l.Open {
			out.OpenWhile[group] = record.MetaCond{Key: replication.PlacementKey(group), Version: l.Version(group)}
		}
	}
	a.last.Store(out)
	return &out.Layout
}

// servingGroups returns the stream groups that may have streams.
func (f *Frontend) servingGroups() []uint32 {
	l := f.view.Layout()
	isNew := func(group uint32) bool { return l.Placement(group).State == placement.New }
	return slices.DeleteFunc(slices.Clone(l.Groups), isNew)
}

// heldGroups returns the stream groups of which this node has a replica.
func (f *Frontend) heldGroups() (ids []uint32) {
	for _, g := range f.host.Groups()[1:] {
		ids = append(ids, g.ID())
	}
	return ids
}

// readReplica implements ingress.Reader.
func (f *Frontend) readReplica(group uint32) plan.Store { //nolint:ireturn // required by ingress.Reader
	if g := f.host.Group(group); g != nil {
		return g.Reader()
	}
	return nil
}

// Load implements cluster.Gauges.Load. It may be called before StartIngress.
func (f *Frontend) Load(group uint32) (placement.Load, bool) {
	if !f.gate.isOpen() {
		return placement.Load{}, false
	}
	l, ok := f.Server.Load(group)
	return placement.Load{
		Bytes: int64(l.Bytes), Rate: l.Rate, Units: l.Units, Replicas: l.MaxReplicas, Stream: l.MaxReplicasStream.Name,
	}, ok
}
