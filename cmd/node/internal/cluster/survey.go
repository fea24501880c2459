package cluster

import (
	"context"
	"encoding/json"
	"errors"
	"sync"
	"time"

	"github.com/holdfast-mq/holdfast/cmd/node/internal/config"
	"github.com/holdfast-mq/holdfast/replication"
	"github.com/holdfast-mq/holdfast/replication/membership"
	"github.com/holdfast-mq/holdfast/replication/transport"
)

// A Surveyor asks the nodes for their current state, and reports that of this node.
type Surveyor struct {
	cfg  *config.Settings
	host *replication.Host
	view *View

	isStopping, isLowOnDisk func() bool
}

// NewSurveyor returns a surveyor for a node that reports whether it is stopping, and whether it is low on disk space.
func NewSurveyor(v *View, stopping, lowDisk func() bool) *Surveyor {
	return &Surveyor{cfg: v.cfg, host: v.Host, view: v, isStopping: stopping, isLowOnDisk: lowDisk}
}

// HandleCalls serves CallReport.
func (sv *Surveyor) HandleCalls() { sv.host.Transport().Handle(CallReport, sv.onReport) }

// SurveyTimeout bounds the wait for the replies to a survey.
const SurveyTimeout = time.Second

// A report is a node's reply to CallReport.
type report struct {
	Stopping bool `json:"stopping,omitempty"`
	LowDisk  bool `json:"low_disk,omitempty"`
	// Groups are the groups that the node leads with a valid lease.
	Groups map[uint32]groupReport `json:"groups,omitempty"`
}

// A groupReport is a group as its leader sees it.
type groupReport struct {
	Leader  string              `json:"leader"`
	Term    uint64              `json:"term"`
	Members []membership.Member `json:"members"`
}

// A Survey is the current state of the cluster, collected from the nodes themselves. Gossip is seconds behind.
type Survey struct {
	groups      map[uint32]groupReport
	Stopping    map[string]bool
	lowDisk     map[string]bool
	Unreachable map[string]bool
	// outdated are the nodes that run a version without CallReport.
	outdated map[string]bool
}

func (sv *Surveyor) onReport(context.Context, string, uint32, []byte) ([]byte, error) {
	r := report{Stopping: sv.isStopping(), LowDisk: sv.isLowOnDisk(), Groups: make(map[uint32]groupReport)}
	for _, g := range sv.host.Groups() {
		if t := g.Term(); t != nil && t.Check() == nil {
			st := g.Status()
			r.Groups[g.ID()] = groupReport{sv.cfg.NodeID, t.Number(), ReplicaStates(g, st.Members, st.LastLog)}
		}
	}
	return json.Marshal(r)
}

// Survey asks the given nodes for their reports, all at once.
func (sv *Surveyor) Survey(ctx context.Context, ids []string) *Survey {
	ctx, cancel := context.WithTimeout(ctx, SurveyTimeout)
	defer cancel()
	reports, errs := make([]report, len(ids)), make([]error, len(ids))
	var calls sync.WaitGroup
	for i, id := range ids {
		calls.Go(func() {
			var b []byte
			if b, errs[i] = sv.host.Transport().Call(ctx, id, replication.Metadata, CallReport, nil); errs[i] == nil {
				errs[i] = json.Unmarshal(b, &reports[i])
			}
		})
	}
	calls.Wait()
	s := &Survey{
		groups: make(map[uint32]groupReport), Stopping: make(map[string]bool), lowDisk: make(map[string]bool),
		Unreachable: make(map[string]bool), outdated: make(map[string]bool),
	}
	for i, id := range ids {
		s.Stopping[id], s.lowDisk[id] = reports[i].Stopping, reports[i].LowDisk
		s.outdated[id] = errors.Is(errs[i], transport.ErrRefused)
		s.Unreachable[id] = errs[i] != nil && !s.outdated[id]
		for group, r := range reports[i].Groups {
			if r.Term > s.groups[group].Term {
				s.groups[group] = r
			}
		}
	}
	return s
}

// Members returns the replicas of a group as its leader reported them. Without a report it returns the local
// configuration, in which every replica appears healthy.
func (s *Survey) Members(g *replication.Group) []membership.Member {
	if r, ok := s.groups[g.ID()]; ok {
		return r.Members
	}
	var out []membership.Member
	for _, m := range g.Status().Members {
		out = append(out, membership.Member{Server: m.Server, Node: m.Node, Voter: m.Voter})
	}
	return out
}

// unavailableReasons returns, by node ID, why each unreachable or stopping node does not count as healthy.
func (s *Survey) unavailableReasons() map[string]string {
	reasons := make(map[string]string)
	for id, unreachable := range s.Unreachable {
		switch {
		case unreachable:
			reasons[id] = "it is unreachable"
		case s.Stopping[id]:
			reasons[id] = "it is stopping"
		}
	}
	return reasons
}

// Leader returns the node that reported leading a group, or "".
func (s *Survey) Leader(group uint32) string { return s.groups[group].Leader }
