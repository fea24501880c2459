package cluster

import (
	"context"
	"encoding/json"
	"sync"
	"sync/atomic"
	"time"

	"github.com/holdfast-mq/holdfast/node/config"
	"github.com/holdfast-mq/holdfast/replication"
	"github.com/holdfast-mq/holdfast/replication/membership"
	"github.com/holdfast-mq/holdfast/replication/placement"
)

// A Surveyor asks the nodes for their current state, and reports that of this node.
type Surveyor struct {
	cfg  *config.Settings
	host *replication.Host
	view *View

	isStopping, isLowOnDisk func() bool
	gauges                  Gauges
	held                    atomic.Bool // see AwaitQuorum
}

// NewSurveyor returns a surveyor for a node that reports whether it is stopping, and whether it is low on disk space.
func NewSurveyor(v *View, stopping, lowDisk func() bool) *Surveyor {
	return &Surveyor{cfg: v.cfg, host: v.Host, view: v, isStopping: stopping, isLowOnDisk: lowDisk}
}

// Gauges supply the figures that placement depends on.
type Gauges struct {
	// Free returns the free bytes above --disk-min-free, which may be negative, and whether they are known.
	Free func() (int64, bool)
	// Load describes the streams of a group that this node leads, if that is known yet.
	Load func(group uint32) (placement.Load, bool)
	// SlowDisk returns a warning while this node's disk is slow, and otherwise "".
	SlowDisk func() string
}

// SetGauges adds disk use and load to this node's reports. It must precede HandleCalls.
func (sv *Surveyor) SetGauges(g Gauges) { sv.gauges = g }

// HandleCalls serves CallReport.
func (sv *Surveyor) HandleCalls() { sv.host.Transport().Handle(CallReport, sv.onReport) }

// SurveyTimeout bounds the wait for the replies to a survey.
const SurveyTimeout = time.Second

// A report is a node's reply to CallReport.
type report struct {
	Stopping bool `json:"stopping,omitempty"`
	LowDisk  bool `json:"low_disk,omitempty"`
	// SlowDisk is the result of Gauges.SlowDisk.
	SlowDisk string `json:"slow_disk,omitempty"`
	// Clocks are its ClockWarnings.
	Clocks []string `json:"clocks,omitempty"`
	// Held means that the node is stopping, but takes another census before it exits.
	Held bool `json:"held,omitempty"`
	// Disk is reported only where placement needs it.
	Disk placement.Disk `json:"disk,omitzero"`
	// Groups are the groups that the node leads with a valid lease.
	Groups map[uint32]groupReport `json:"groups,omitempty"`
	// Replicas are those that the node holds.
	Replicas map[uint32]replicaReport `json:"replicas,omitempty"`
	// Archive is what an archiver has last reported to the node.
	Archive *ArchiveReport `json:"archive,omitempty"`
}

// A replicaReport is a replica as its own node sees it.
type replicaReport struct {
	Server  string `json:"server"`
	Corrupt bool   `json:"corrupt,omitempty"`
}

// A groupReport is a group as its leader sees it.
type groupReport struct {
	Leader  string              `json:"leader"`
	Term    uint64              `json:"term"`
	Members []membership.Member `json:"members"`
	// Size is the bytes of the leader's state on disk. It and Load are reported only where placement needs them.
	Size int64           `json:"size,omitempty"`
	Load *placement.Load `json:"load,omitempty"`
	// Unarchived means that an archiver lacks some of its entries. It too is reported only for placement.
	Unarchived bool `json:"unarchived,omitempty"`
}

// A Survey is the current state of the cluster, collected from the nodes themselves. Gossip is seconds behind.
type Survey struct {
	groups      map[uint32]groupReport
	Stopping    map[string]bool
	held        map[string]bool
	lowDisk     map[string]bool
	slowDisk    map[string]string
	disks       map[string]placement.Disk
	replicas    map[string]map[uint32]replicaReport
	Unreachable map[string]bool
	clocks      []string       // the ClockWarnings of all nodes
	archive     *ArchiveReport // the newest of all nodes
}

func (sv *Surveyor) onReport(context.Context, string, uint32, []byte) ([]byte, error) {
	r := report{
		Stopping: sv.isStopping(), Held: sv.held.Load(), LowDisk: sv.isLowOnDisk(), Groups: make(map[uint32]groupReport),
		Clocks: sv.view.ClockWarnings(), Replicas: make(map[uint32]replicaReport), Archive: sv.view.archiveReport(),
	}
	for _, g := range sv.host.Groups() {
		st := g.Status()
		r.Replicas[g.ID()] = replicaReport{Server: st.Server, Corrupt: st.Damage != nil}
		if t := g.Term(); t != nil && t.Check() == nil {
			r.Groups[g.ID()] = groupReport{
				Leader: sv.cfg.NodeID, Term: t.Number(), Members: ReplicaStates(g, st.Members, st.LastLog),
			}
		}
	}
	if sv.gauges.SlowDisk != nil {
		r.SlowDisk = sv.gauges.SlowDisk()
	}
	if sv.gauges.Free != nil && (sv.cfg.Copies != 0 || sv.view.Layout().Placed) {
		sv.addMeasurements(&r)
	}
	return json.Marshal(r)
}

// addMeasurements adds the disk use of this node, and the size and load of the groups that it leads.
func (sv *Surveyor) addMeasurements(r *report) {
	var used int64
	for _, g := range sv.host.Groups() {
		size := int64(g.Reader().Stats().DiskBytes)
		used += size + g.LogStats().DiskBytes - g.ArchiveLogBytes()
		led, ok := r.Groups[g.ID()]
		if !ok || g.ID() == replication.Metadata {
			continue
		}
		led.Size = size
		led.Unarchived = sv.host.ArchivedIndex(g.ID()) < g.Reader().Applied().Index
		if load, known := sv.gauges.Load(g.ID()); known {
			led.Load = &load
		}
		r.Groups[g.ID()] = led
	}
	if free, known := sv.gauges.Free(); known {
		r.Disk = placement.Disk{Used: used, Free: max(free, 0)}
	}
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
			b, errs[i] = sv.host.Transport().Call(ctx, id, replication.Metadata, CallReport, nil)
			if errs[i] == nil {
				errs[i] = json.Unmarshal(b, &reports[i])
			}
		})
	}
	calls.Wait()
	s := &Survey{
		groups: make(map[uint32]groupReport), Stopping: make(map[string]bool), lowDisk: make(map[string]bool),
		Unreachable: make(map[string]bool), disks: make(map[string]placement.Disk),
		held: make(map[string]bool), replicas: make(map[string]map[uint32]replicaReport), slowDisk: make(map[string]string),
	}
	for i, id := range ids {
		s.Stopping[id] = reports[i].Stopping
		s.lowDisk[id] = reports[i].LowDisk
		s.slowDisk[id] = reports[i].SlowDisk
		s.disks[id] = reports[i].Disk
		s.replicas[id] = reports[i].Replicas
		s.held[id] = reports[i].Held
		s.archive = newerReport(s.archive, reports[i].Archive)
		s.clocks = append(s.clocks, reports[i].Clocks...)
		s.Unreachable[id] = errs[i] != nil && !LacksCall(errs[i])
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

// Reported returns the replicas of any group as its leader reported them, or nil if no leader did.
func (s *Survey) Reported(group uint32) []membership.Member { return s.groups[group].Members }

// Disk returns the disk use of a node, which is zero if it is not known.
func (s *Survey) Disk(id string) placement.Disk { return s.disks[id] }

// Size returns the bytes of a group's state on its leader's disk, which is what a new replica receives.
func (s *Survey) Size(group uint32) int64 { return s.groups[group].Size }

// Unarchived reports whether an archiver lacks some entries of a group.
func (s *Survey) Unarchived(group uint32) bool { return s.groups[group].Unarchived }

// Load returns the load of a group, if its leader reported it.
func (s *Survey) Load(group uint32) (placement.Load, bool) {
	if load := s.groups[group].Load; load != nil {
		return *load, true
	}
	return placement.Load{}, false
}
