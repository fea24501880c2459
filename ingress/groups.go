package ingress

import (
	"encoding/json"
	"fmt"
	"slices"

	"github.com/holdfast-mq/holdfast/ingress/engine"
	"github.com/holdfast-mq/holdfast/ingress/jobqueue/history"
	"github.com/holdfast-mq/holdfast/storage/record"
)

// ServeQuery replies to Config.AskLeader of a node that may lack the group. It returns an error that wraps
// record.ErrNotLeader unless this node leads the group under its lease.
func (s *Server) ServeQuery(group uint32, query []byte) ([]byte, error) {
	e := s.engines.Engine(group)
	if e == nil {
		return nil, fmt.Errorf("group %d: %w", group, record.ErrNotLeader)
	}
	if err := e.Term.Check(); err != nil {
		return nil, err
	}
	if engine.IsProcessQuery(query) {
		return engine.ServeProcessQuery(s.scope.Ctx, e, query)
	}
	if r := history.DecodeRequest(query); r != nil {
		if r.Early && !s.cfg.GroupFull(group) {
			return nil, history.ErrEarly
		}
		s.engines.EvictRecords(group, r)
		return []byte{}, nil
	}
	return s.metaAPI.ServeQuery(group, query)
}

// Totals returns the bytes of each account in a group that this node leads, for SetTotals on the other nodes. It returns
// nil while no quota bounds bytes.
func (s *Server) Totals(group uint32) json.RawMessage { return s.quota.Totals(group) }

// SetTotals makes the Totals of a group's leader count against this node's quotas.
func (s *Server) SetTotals(group uint32, totals json.RawMessage) error {
	return s.quota.SetTotals(group, totals)
}

// GroupLoad is the load that its streams put on a group.
type GroupLoad struct {
	// Units counts the streams, except dead-letter and history streams.
	Units int
	Bytes uint64
	// Rate is the average of stored messages per second, as far as earlier calls of Load have observed it.
	Rate float64
	// MaxReplicas is the highest num_replicas, and MaxReplicasStream a stream that has it.
	MaxReplicas       int
	MaxReplicasStream engine.StreamName
}

// Load returns the load of a group that this node leads. It reads the streams that have changed since the previous call.
func (s *Server) Load(group uint32) (load GroupLoad, ok bool) {
	if s.engines.Engine(group) == nil {
		return load, false
	}
	for _, st := range s.quota.StreamLoads(group) {
		load.Bytes += st.Bytes
		load.Rate += st.Rate
		if !st.Partner {
			load.Units++
		}
		name := engine.StreamName{Account: st.Account, Name: st.Name}
		winsTie := st.Replicas == load.MaxReplicas && name.Compare(load.MaxReplicasStream) < 0
		if st.Replicas > load.MaxReplicas || winsTie {
			load.MaxReplicas, load.MaxReplicasStream = st.Replicas, name
		}
	}
	return load, true
}

// openWhile implements directory.OpenWhile.
func (s *Server) openWhile(group uint32) (conds []record.MetaCond, open bool) {
	l := s.cfg.Layout()
	if c, ok := l.OpenWhile[group]; ok {
		conds = append(conds, c)
	}
	return conds, slices.Contains(l.Open, group)
}

// ownerOf implements quota.Sources.Owner.
func (s *Server) ownerOf(account, name string, id record.StreamID) uint32 {
	if l := s.cfg.Layout(); !l.Placed && len(l.Groups) == 1 {
		return 0
	}
	if row, _ := s.dir.Row(account, name); row.ID == id {
		return row.Group
	}
	return 0
}
