package cluster

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/holdfast-mq/holdfast/replication"
	"github.com/holdfast-mq/holdfast/replication/membership"
	"github.com/holdfast-mq/holdfast/replication/placement"
	"github.com/holdfast-mq/holdfast/storage/record"
)

// Availability is the body of /availability: which nodes reply now, and how many more may fail.
type Availability struct {
	// Majority is true if every group has a majority of healthy voters.
	Majority bool `json:"majority"`
	// MayFail is how many more nodes may fail, whichever they are, before a group loses its majority.
	MayFail int                 `json:"may_fail"`
	Nodes   []Reachability      `json:"nodes"`  // ordered by ID
	Groups  []GroupAvailability `json:"groups"` // the metadata group first
	// Copies is the number of copies of each stream on which the nodes last agreed; 0 means all.
	Copies int `json:"copies,omitempty"`
	// StreamMoves are the moves of streams between groups that are in progress.
	StreamMoves []record.MoveStatus `json:"stream_moves,omitempty"`
	// Notes report a disagreement on --copies, a change of it that waits, a high mean disk use, and slow disks.
	Notes []string `json:"notes,omitempty"`
	// Clocks report the nodes and groups whose clocks are wrong.
	Clocks []string `json:"clocks,omitempty"`
	// Archive is nil unless an archiver has reported to a reachable node since that node started.
	Archive *ArchiveReport `json:"archive,omitempty"`
	// Remedy says how to proceed if the data of a group's majority is lost.
	Remedy string `json:"remedy,omitempty"`
}

// Reachability is the state of one node, as seen from the node that was asked.
type Reachability struct {
	ID string `json:"id"`
	// Reachable is true if the node replied on its Raft port within a second.
	Reachable bool `json:"reachable"`
	// Stopping is true during a graceful shutdown.
	Stopping bool `json:"stopping,omitempty"`
	// LowDisk is true while the groups that the node leads reject publishes, because its disk is nearly full.
	LowDisk bool `json:"low_disk,omitempty"`
	// SlowDisk is true while the node avoids leading groups, because its fsyncs are slow.
	SlowDisk bool   `json:"slow_disk,omitempty"`
	Zone     string `json:"zone,omitempty"`
	// Leaving is true from "holdfast leave" or "cluster remove" until the node is out of every group.
	Leaving bool `json:"leaving,omitempty"`
	// Needed says why a stopping node cannot exit yet.
	Needed string `json:"needed,omitempty"`
	// DiskUsed is the bytes of its replicas, and DiskFree the space above --disk-min-free. Both need --copies.
	DiskUsed int64 `json:"disk_used,omitempty"`
	DiskFree int64 `json:"disk_free,omitempty"`
}

// GroupAvailability compares a group's healthy voters with the majority that it needs.
type GroupAvailability struct {
	Group uint32 `json:"group"`
	// Healthy counts the voters that are reachable, caught up and not stopping.
	Healthy int `json:"healthy"`
	Needed  int `json:"needed"`
	// Problems has one entry for each of the other voters, such as "n3: it is unreachable".
	Problems []string `json:"problems,omitempty"`
	// Placement is nil in a cluster that has never had a number of copies.
	Placement *GroupPlacement `json:"placement,omitempty"`
}

// GroupPlacement says where a group lives, and how that is changing.
type GroupPlacement struct {
	// State is "new", "open" or "retiring", and empty for the metadata group. A new group does not count in MayFail.
	State placement.State `json:"state,omitempty"`
	// Leader is empty if no node reported leading the group.
	Leader  string               `json:"leader"`
	Members []replication.Member `json:"members"`
	// Bytes is the size of one copy on disk, and Rate the messages stored per second. Streams leaves out dead-letter and
	// history streams.
	Bytes   int64   `json:"bytes"`
	Rate    float64 `json:"rate"`
	Streams int     `json:"streams"`
	// Missing counts the copies that are absent, or on a node that is unreachable or stopping.
	Missing int            `json:"missing"`
	Moves   []CopyProgress `json:"moves,omitempty"`
	// Waiting says why a copy that the group needs cannot be made.
	Waiting string `json:"waiting,omitempty"`
}

// CopyProgress describes a replica that is being copied to a node.
type CopyProgress struct {
	// From is the node whose replica is replaced, or empty if the group gains a copy.
	From string `json:"from,omitempty"`
	To   string `json:"to"`
	// Repair is false for a copy that only evens out the cluster.
	Repair bool      `json:"repair"`
	Since  time.Time `json:"since"`
	// Phase is "starting", "in transfer", "catching up" or "finishing". In transfer, Sent of Total bytes have arrived.
	Phase string `json:"phase"`
	Sent  int64  `json:"sent,omitempty"`
	Total int64  `json:"total,omitempty"`
	// Behind is how many log entries a replica that is catching up lacks.
	Behind uint64 `json:"behind,omitempty"`
}

// The values of CopyProgress.Phase.
const (
	copyStarting   = "starting"
	copySending    = "in transfer"
	copyCatchingUp = "catching up"
	copyFinishing  = "finishing"
)

// Availability asks every node for its state, which takes up to a second. It does not rely on gossip, which lags
// by seconds and is off with --peers. Lag is known only for groups whose leader replies.
func (sv *Surveyor) Availability(ctx context.Context) Availability {
	zones := map[string]string{sv.cfg.NodeID: sv.cfg.Zone}
	for id := range sv.cfg.FixedPeers {
		if sv.host.ClusterID() == "" && id != sv.cfg.NodeID { // afterwards the groups list the peers that remain
			zones[id] = ""
		}
	}
	for _, m := range sv.view.MemberStatus() {
		zones[m.ID] = m.Zone
	}
	ids := slices.Sorted(maps.Keys(zones))
	moves := make(chan []record.MoveStatus, 1)
	go func() { moves <- sv.view.Moves(ctx) }()
	c := sv.takeCensus(ctx, ids)
	a := Availability{Copies: c.layout.Copies, Notes: sv.view.PlacementWarnings(), Clocks: c.survey.clocks}
	a.Archive = c.survey.archive
	if m := <-moves; len(m) > 0 {
		a.StreamMoves = m
	}
	for _, id := range ids {
		s := c.survey
		n := Reachability{
			ID: id, Reachable: !s.Unreachable[id], Stopping: s.Stopping[id], LowDisk: s.lowDisk[id], Zone: zones[id],
			Leaving: sv.view.Leaving(id), DiskUsed: s.Disk(id).Used, DiskFree: s.Disk(id).Free,
		}
		if warning := s.slowDisk[id]; warning != "" {
			n.SlowDisk = true
			a.Notes = append(a.Notes, warning)
		}
		if s.held[id] {
			n.Needed = c.quorumNeeds(id)
		} else if n.Stopping {
			n.Needed = c.Needs(id)
		}
		a.Nodes = append(a.Nodes, n)
	}
	var spare []int
	for _, group := range c.layout.AllGroups() {
		m := c.countHealthyVoters(group)
		a.Groups = append(a.Groups, GroupAvailability{group, m.Healthy, m.Needed, m.Problems, c.describePlacement(group)})
		if c.layout.Placement(group).State != placement.New {
			spare = append(spare, m.Healthy-m.Needed)
		}
	}
	a.Remedy = c.lostMajorityRemedy()
	least := slices.Min(spare)
	a.Majority, a.MayFail = least >= 0, max(least, 0)
	return a
}

// countHealthyVoters compares the healthy voters of a group with the majority that it needs.
func (c *Census) countHealthyVoters(group uint32) membership.Margin {
	unavailable := maps.Clone(c.unavailable)
	maps.Copy(unavailable, c.lostReplicas(group))
	return membership.Without(c.rules, c.members[group], "", unavailable)
}

// lostReplicas returns, by node ID, why voters that reply cannot vote in a group. Without a leader nobody else reports this.
func (c *Census) lostReplicas(group uint32) map[string]string {
	lost := make(map[string]string)
	for id, replicas := range c.survey.replicas {
		votes := func(m membership.Member) bool { return m.Voter && m.Server == replicas[group].Server }
		switch {
		case replicas == nil, !c.isVoter(id, group):
		case replicas[group].Corrupt:
			lost[id] = "its replica is corrupt"
		case !slices.ContainsFunc(c.members[group], votes):
			lost[id] = "it has returned without its data"
		}
	}
	return lost
}

// lostMajorityRemedy returns the remedy if so many voters of a group lack their data that waiting does not help, or "".
func (c *Census) lostMajorityRemedy() string {
	for _, group := range c.servingGroups() {
		lost := c.lostReplicas(group)
		margin := membership.Without(c.rules, c.members[group], "", lost)
		if len(lost) > 0 && c.survey.Leader(group) == "" && margin.Healthy < margin.Needed {
			return fmt.Sprintf("Group %d cannot elect a leader without the data of %s. Start them with their original "+
				"data directories. If those are lost, use \"holdfast cluster recover\" on a node that has its data, "+
				"or restore a backup.", group, strings.Join(slices.Sorted(maps.Keys(lost)), ", "))
		}
	}
	return ""
}

func (c *Census) describePlacement(group uint32) *GroupPlacement {
	if !c.layout.Placed {
		return nil
	}
	row := c.layout.Placement(group)
	load, _ := c.survey.Load(group) // else it is zero
	p := &GroupPlacement{
		State: row.State, Leader: c.survey.Leader(group), Members: []replication.Member{},
		Bytes: c.survey.Size(group), Rate: load.Rate, Streams: load.Units,
		Missing: c.missingCopies(group), Moves: c.copiesInProgress(group), Waiting: row.Waiting,
	}
	for _, m := range c.members[group] {
		p.Members = append(p.Members, replication.Member{Server: m.Server, Node: m.Node, Voter: m.Voter})
	}
	slices.SortFunc(p.Members, func(a, b replication.Member) int { return strings.Compare(a.Server, b.Server) })
	return p
}

// StopCheck is the body of /ok-to-stop.
type StopCheck struct {
	Node string `json:"node"`
	// OK is true if every group keeps a majority of healthy, caught-up voters without the node.
	OK bool `json:"ok"`
	// Reasons explain why OK is false.
	Reasons []string `json:"reasons,omitempty"`
}

// StopObstacles returns the reasons why a node must not stop now. Anything that cannot be confirmed is an obstacle.
func (sv *Surveyor) StopObstacles(ctx context.Context, id string) []string {
	c := sv.Census(ctx)
	_, surveyed := c.survey.Unreachable[id]
	if _, registered := sv.view.Meta.Get(replication.NodeKey(id)); !registered && !surveyed {
		ids := slices.Sorted(maps.Keys(c.survey.Unreachable))
		return []string{fmt.Sprintf("there is no node %q in the cluster (nodes: %s)", id, strings.Join(ids, ", "))}
	}
	var obstacles []string
	for _, group := range c.servingGroups() {
		if why := c.stopObstacle(id, group); why != "" {
			obstacles = append(obstacles, why)
		}
	}
	return obstacles
}
