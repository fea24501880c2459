package cluster

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net"
	"slices"
	"sync/atomic"
	"time"

	"go.uber.org/zap"

	"github.com/holdfast-mq/holdfast/discovery"
	"github.com/holdfast-mq/holdfast/node/config"
	"github.com/holdfast-mq/holdfast/node/host/task"
	"github.com/holdfast-mq/holdfast/replication"
	"github.com/holdfast-mq/holdfast/replication/membership"
	"github.com/holdfast-mq/holdfast/storage/record"
)

// Intervals and bounds of the loops that change the membership.
const (
	// MembershipTick is the pause between two rounds of decisions and changes.
	MembershipTick = 500 * time.Millisecond
	// FastTick replaces MembershipTick while a node waits for a decision.
	FastTick = 100 * time.Millisecond
	// PollInterval is the pause between two checks of a condition that a start, a stop or a transfer waits for.
	PollInterval = 25 * time.Millisecond
	// ChangeTimeout bounds one change of a group's configuration.
	ChangeTimeout = 10 * time.Second
	// TransferTimeout bounds one attempt to transfer the leadership of a group.
	TransferTimeout = 5 * time.Second
)

// A View describes the members of the cluster, based on this node's replicas and on gossip.
type View struct {
	Host  *replication.Host
	Meta  *Meta
	Peers *Peers

	cfg     *config.Settings
	archive atomic.Pointer[archiveNote]
	log     *zap.Logger

	// highest is set once the cluster has reached the highest level that this node accepts.
	highest atomic.Bool
	hold    atomic.Pointer[cachedHold]
	layout  atomic.Pointer[cachedLayout]
}

// NewView returns the view from a host. It watches the metadata group until tasks end.
func NewView(cfg *config.Settings, host *replication.Host, peers *Peers, tasks *task.Group) *View {
	v := &View{Host: host, Meta: watchMeta(tasks, host, cfg.Logger), Peers: peers, cfg: cfg, log: cfg.Logger}
	tasks.Go(v.flushLevel)
	return v
}

// Desired returns the desired membership and its row's version. Without that row it returns the metadata group's voters.
func (v *View) Desired() (membership.Desired, uint64) {
	var d membership.Desired
	row, ok := v.Meta.Get(MembershipKey)
	if ok && json.Unmarshal(row.Value, &d) == nil {
		return d, row.Version
	}
	for _, m := range v.Host.Group(replication.Metadata).Status().Members {
		if m.Voter {
			d.Voters = append(d.Voters, m.Node)
		}
	}
	slices.Sort(d.Voters)
	return d, row.Version
}

// Leaving reports whether a node's current incarnation has been marked for removal.
func (v *View) Leaving(id string) bool {
	row, ok := v.Meta.Get(LeavePrefix + id)
	if !ok || len(row.Value) == 0 {
		return ok
	}
	present := v.Replica(id, replication.Metadata)
	return present == "" || present == string(row.Value) // "" = no newer incarnation is known
}

// Replica returns the server ID of a node's current replica in a group. It returns "" if that is unknown, or if the
// replica was evicted and the node must return with a new one.
func (v *View) Replica(id string, group uint32) string {
	server := v.newestReplica(id, group)
	if slices.Contains(v.Host.GivenUp(), server) {
		return ""
	}
	return server
}

// newestReplica returns the latest known replica of a node, or "". The registry knows replicas that replaced corrupt
// ones. Gossip knows of a whole new data directory, but only a live node's tags are sure to be newer than the registry.
// An initial voter that died before it registered may appear only in the group's configuration.
func (v *View) newestReplica(id string, group uint32) string {
	if id == v.cfg.NodeID {
		if g := v.Host.Group(group); g != nil {
			return g.Server()
		}
		return ""
	}
	row, at, err := replication.Row[replication.NodeRow](v.Host.Meta(), replication.NodeKey(id))
	registered := ""
	if err == nil && at.Version != 0 {
		registered = row.Servers[group]
	}
	gossiped, alive := v.gossipedIncarnation(id)
	newDirectory := gossiped != "" && alive && gossiped != row.Incarnation
	if group != replication.Metadata && v.Layout().Placed {
		if newDirectory { // a placed replica has an incarnation of its own, which only the registry knows
			registered = ""
		}
	} else if newDirectory || (gossiped != "" && registered == "") {
		return id + "/" + gossiped
	}
	for _, m := range v.groupMembers(group) {
		if registered == "" && m.Node == id {
			return m.Server
		}
	}
	return registered
}

// gossipedIncarnation returns the incarnation of a node's data directory in gossip, or "", and whether the node is alive.
func (v *View) gossipedIncarnation(id string) (incarnation string, alive bool) {
	for _, m := range v.Peers.Members() {
		if m.NodeID == id {
			return m.Tags.Incarnations, m.Status == discovery.Alive
		}
	}
	return "", false
}

// groupMembers returns the local configuration of a group, or what its leader last registered if this node has none.
func (v *View) groupMembers(group uint32) []replication.Member {
	if g := v.Host.Group(group); g != nil {
		if members := g.Status().Members; len(members) > 0 || group == replication.Metadata || !v.Layout().Placed {
			return members
		}
	}
	row, _, _ := replication.Row[replication.GroupRow](v.Host.Meta(), replication.GroupKey(group)) // else it is empty
	return row.Members
}

// Configured returns the nodes in the configuration of any group.
func (v *View) Configured() map[string]bool {
	ids := make(map[string]bool)
	for _, group := range v.Layout().AllGroups() {
		for _, m := range v.groupMembers(group) {
			ids[m.Node] = true
		}
	}
	return ids
}

// Voters counts the voters of a group.
func (v *View) Voters(group uint32) int {
	voters := 0
	for _, m := range v.groupMembers(group) {
		if m.Voter {
			voters++
		}
	}
	return voters
}

// MissingInitialVoters returns the initial voters that have not registered yet. It omits those that have been replaced
// in the desired membership or marked for removal, since they will not be voters.
func (v *View) MissingInitialVoters() []string {
	row, ok := v.Meta.Get(InitialVotersKey)
	if !ok {
		return nil
	}
	var ids, missing []string
	if err := json.Unmarshal(row.Value, &ids); err != nil {
		return []string{"(unreadable list)"}
	}
	desired, version := v.Desired()
	for _, id := range ids {
		_, registered := v.Meta.Get(replication.NodeKey(id))
		undesired := version != 0 && !desired.Has(id)
		dropped := undesired || v.Leaving(id)
		if !registered && !dropped {
			missing = append(missing, id)
		}
	}
	return missing
}

// Restoring reports whether the cluster still waits for its voters after a restore.
func (v *View) Restoring() bool {
	_, ok := v.Meta.Get(RestoredKey)
	return ok
}

// ChangingVoters names a group whose voters are not the desired ones yet. It omits groups that have a membership of
// their own.
func (v *View) ChangingVoters(desired membership.Desired, s *Survey) string {
	layout := v.Layout()
	for _, g := range v.Host.Groups() {
		if g.ID() != replication.Metadata && !layout.Uniform(g.ID()) {
			continue
		}
		if !desired.Reached(s.Members(g)) {
			return fmt.Sprintf("the voters of group %d are changing", g.ID())
		}
	}
	return ""
}

// RaftAddr returns the address at which other nodes reach this node's replicas.
func (v *View) RaftAddr() string {
	if v.cfg.RaftAdvertise != "" {
		return v.cfg.RaftAdvertise
	}
	if a := v.Host.Transport().Addr(); a != nil {
		if _, ok := a.(*net.TCPAddr); ok {
			return a.String()
		}
	}
	return v.cfg.RaftListen
}

// HasReplica reports whether server is in the configuration of st.
func HasReplica(st replication.Status, server string) bool {
	return slices.ContainsFunc(st.Members, func(m replication.Member) bool { return m.Server == server })
}

// ReplicaStates returns the members of a group as its leader sees them. A member that the leader has never contacted
// counts as never having replied.
func ReplicaStates(g *replication.Group, members []replication.Member, last uint64) []membership.Member {
	progress := make(map[string]replication.Progress)
	for _, p := range g.Progress() {
		progress[p.Server] = p
	}
	var out []membership.Member
	for _, m := range members {
		mm := membership.Member{Server: m.Server, Node: m.Node, Voter: m.Voter}
		if m.Server != g.Server() {
			p, contacted := progress[m.Server]
			if !contacted {
				p.Contact = -1
			}
			mm.Behind = last - min(p.Match, last)
			mm.Contact = p.Contact
			mm.OutOfService = p.OutOfService
			mm.Installing = p.Installing
			mm.Sent, mm.Total = p.Sent, p.Total
		}
		out = append(out, mm)
	}
	return out
}

// Connected reports whether this node's own Raft connection to another node is open.
func (v *View) Connected(node string) bool {
	for _, p := range v.Host.Transport().Peers() {
		if p.NodeID == node {
			return p.Connected
		}
	}
	return false
}

// Applied returns the sum of the applied indexes of this node's replicas.
func (v *View) Applied() (sum uint64) {
	for _, g := range v.Host.Groups() {
		sum += g.Status().Applied
	}
	return sum
}

// AdmitPeers registers the nodes of --peers other than the founders. Without gossip, only a registered node can announce
// its replicas.
func (v *View) AdmitPeers(ctx context.Context, founders []string) error {
	for id, addr := range v.cfg.FixedPeers {
		key := replication.NodeKey(id)
		if _, registered := v.Meta.Get(key); registered || slices.Contains(founders, id) {
			continue
		}
		value, err := json.Marshal(replication.NodeRow{ID: id, Raft: addr})
		if err == nil {
			err = v.Meta.Write(ctx, []record.MetaCond{{Key: key}}, []record.MetaWrite{{Key: key, Value: value}})
		}
		if err != nil && !errors.Is(err, record.ErrConflict) {
			return err
		}
	}
	return nil
}
