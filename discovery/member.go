package discovery

import (
	"cmp"
	"net/netip"
	"slices"
	"time"

	"github.com/hashicorp/serf/serf"
)

// A Status says whether a member is reachable.
type Status uint8

const (
	// Alive means that the member replies.
	Alive Status = iota + 1
	// Failed means that the member stopped replying without leaving. It may come back.
	Failed
	// Left means that the member announced its departure.
	Left
)

// String returns the status as operators read it.
func (s Status) String() string {
	switch s {
	case Alive:
		return "alive"
	case Failed:
		return "failed"
	case Left:
		return "left"
	}
	return "unknown"
}

// A Member is a node as this node sees it.
type Member struct {
	NodeID string
	Addr   netip.AddrPort // gossip address
	Status Status
	Tags   Tags
	Since  time.Time // when this node saw Status begin
}

// statusOf translates Serf's status. A leaving member has already announced its departure, so it counts as Left.
func statusOf(s serf.MemberStatus) Status {
	switch s {
	case serf.StatusAlive:
		return Alive
	case serf.StatusLeaving, serf.StatusLeft:
		return Left
	case serf.StatusNone, serf.StatusFailed:
		return Failed
	default:
		return Failed
	}
}

// roster builds member lists from Serf's events and state, and tracks each member's Since. Only maintainMembers uses
// it.
type roster struct {
	seen map[string]statusChange // by node id
}

// A statusChange is the latest change of a member's status.
type statusChange struct {
	status      Status
	since       time.Time
	beforeEvent bool // it comes from the member list, and its event has not arrived
}

func newRoster() *roster {
	return &roster{seen: make(map[string]statusChange)}
}

// applyEvent records an event that happened at the given time. Only joins, failures and leaves change a status.
func (r *roster) applyEvent(e serf.Event, at time.Time) {
	me, ok := e.(serf.MemberEvent)
	if !ok {
		return
	}
	for i := range me.Members {
		name := me.Members[i].Name
		switch me.Type {
		case serf.EventMemberJoin:
			r.recordStatus(name, Alive, at)
		case serf.EventMemberFailed:
			r.recordStatus(name, Failed, at)
		case serf.EventMemberLeave:
			r.recordStatus(name, Left, at)
		case serf.EventMemberReap:
			delete(r.seen, name)
		case serf.EventMemberUpdate, serf.EventUser, serf.EventQuery:
		}
	}
}

// recordStatus notes a change of status. If the member list has already shown that change, its time stands.
func (r *roster) recordStatus(name string, status Status, at time.Time) {
	if s := r.seen[name]; s.beforeEvent && s.status == status {
		at = s.since
	}
	r.seen[name] = statusChange{status: status, since: at}
}

// listMembers returns Serf's current members, sorted by node ID. Foreign nodes are returned separately, each with the
// reason. The gate normally keeps them out, but this node may have admitted one before it had a cluster ID.
func (r *roster) listMembers(now time.Time, all []serf.Member, cluster string) ([]Member, map[nodeAt]error) {
	var members []Member
	foreign := make(map[nodeAt]error)
	known := make(map[string]bool, len(all))
	for i := range all {
		m := &all[i]
		known[m.Name] = true
		status := statusOf(m.Status)
		s, ok := r.seen[m.Name]
		if !ok || s.status != status {
			// The event of this change was lost, or has not arrived yet.
			s = statusChange{status: status, since: now, beforeEvent: true}
			r.seen[m.Name] = s
		}
		at := nodeAt{m.Name, addrPort(m.Addr, m.Port)}
		tags, err := decodeTags(m.Name, m.Tags)
		if err == nil {
			err = checkSameCluster(m.Name, tags.ClusterID, cluster)
		}
		if err != nil {
			foreign[at] = err
			continue
		}
		members = append(members, Member{
			NodeID: m.Name, Addr: at.addr, Status: status, Tags: tags, Since: s.since,
		})
	}
	for name := range r.seen {
		if !known[name] {
			delete(r.seen, name)
		}
	}
	slices.SortFunc(members, func(a, b Member) int { return cmp.Compare(a.NodeID, b.NodeID) })
	return members, foreign
}

// addrPort converts memberlist's IP address and port. An invalid IP address gives an invalid AddrPort.
func addrPort(ip []byte, port uint16) netip.AddrPort {
	a, _ := netip.AddrFromSlice(ip)
	return netip.AddrPortFrom(a.Unmap(), port)
}
