package sysreport

import (
	"cmp"
	"strconv"
	"strings"

	"github.com/holdfast-mq/holdfast/replication"
)

// metaGroup is JetStream's name of the metadata group.
const metaGroup = "_meta_"

type raftGroup struct {
	ID        string              `json:"id"`
	State     string              `json:"state"`
	Size      int                 `json:"size"`
	Quorum    int                 `json:"quorum_needed"`
	Observer  bool                `json:"observer,omitempty"`
	Committed uint64              `json:"committed"`
	Applied   uint64              `json:"applied"`
	Leader    string              `json:"leader,omitempty"`
	Term      uint64              `json:"term"`
	LastIndex uint64              `json:"pindex"`
	Peers     map[string]raftPeer `json:"peers"`
}

type raftPeer struct {
	Name  string `json:"name"`
	Known bool   `json:"known"`
}

// RaftGroups implements hub.SystemReports. It accepts the names that JSZ gives to the groups of streams and consumers.
func (r *Reports) RaftGroups(name string) map[string]any {
	name, _, _ = strings.Cut(name, ".")
	groups, names := make(map[string]any), r.node.ServerNames()
	for _, id := range append([]uint32{replication.Metadata}, r.node.Leaders.Held()...) {
		key := strconv.FormatUint(uint64(id), 10)
		if id == replication.Metadata {
			key = metaGroup
		}
		if name == "" || name == key {
			groups[key] = r.describeRaft(r.node.Raft(id), names)
		}
	}
	return groups
}

func (r *Reports) describeRaft(st replication.Status, names map[string]string) raftGroup {
	out := raftGroup{
		ID: r.node.Leaders.Node, State: strings.ToUpper(string(st.Role)), Committed: st.Commit, Applied: st.Applied,
		Leader: st.Leader, Term: st.Term, LastIndex: st.LastLog, Peers: make(map[string]raftPeer),
	}
	for _, m := range st.Members {
		if m.Voter {
			out.Size++
		}
		if m.Server == st.Server {
			out.Observer = !m.Voter
		} else {
			out.Peers[m.Node] = raftPeer{Name: cmp.Or(names[m.Node], m.Node), Known: true}
		}
	}
	out.Quorum = out.Size/2 + 1
	return out
}
