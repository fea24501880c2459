package recovery

import (
	"context"
	"encoding/json"
	"errors"
	"slices"
	"strings"
	"sync"

	"github.com/holdfast-mq/holdfast/node/cluster"
	"github.com/holdfast-mq/holdfast/replication"
	"github.com/holdfast-mq/holdfast/storage/record"
)

// An Operator carries out an operator's decisions about groups.
type Operator struct{ view *cluster.View }

// New returns the operator of a node, and serves the calls of all operators.
func New(view *cluster.View) *Operator {
	o := &Operator{view}
	view.Host.Transport().Handle(cluster.CallReplica, o.onReplica)
	view.Host.Transport().Handle(cluster.CallRecover, o.onRecover)
	return o
}

// A replica is the reply to cluster.CallReplica. It is zero if the node has no replica with entries, or a corrupt one.
type replica struct {
	Server    string               `json:"server"`
	Leader    string               `json:"leader"`
	Members   []replication.Member `json:"members"`
	LastIndex uint64               `json:"last_index"`
	LastTerm  uint64               `json:"last_term"`

	node string
}

func (o *Operator) onReplica(_ context.Context, _ string, group uint32, _ []byte) ([]byte, error) {
	var r replica
	if g := o.view.Host.Group(group); g != nil {
		if index, term := g.LastEntry(); index > 0 {
			st := g.Status()
			r = replica{Server: st.Server, Leader: st.Leader, Members: st.Members, LastIndex: index, LastTerm: term}
		}
	}
	return json.Marshal(r)
}

// findReplicas returns the healthy replicas of a group that have entries, by node ID. It fails if a node that is alive
// in gossip does not reply.
func (o *Operator) findReplicas(ctx context.Context, group uint32) ([]replica, error) {
	var alive []string
	if o.view.Peers.Gossip() != nil { // all of --peers always count as alive
		alive = o.view.Peers.Live()
	}
	nodes := o.view.Peers.Live()
	o.view.Meta.Scan(replication.NodePrefix, func(r record.MetaRow) bool {
		nodes = append(nodes, strings.TrimPrefix(r.Key, replication.NodePrefix))
		return true
	})
	slices.Sort(nodes)
	nodes = slices.Compact(nodes)
	ctx, cancel := context.WithTimeout(ctx, 3*cluster.CallTimeout)
	defer cancel()
	replicas, failed := make([]replica, len(nodes)), make([]bool, len(nodes))
	var calls sync.WaitGroup
	for i, node := range nodes {
		calls.Go(func() {
			reply, err := o.view.Host.Transport().Call(ctx, node, group, cluster.CallReplica, nil)
			failed[i], replicas[i].node = err != nil || json.Unmarshal(reply, &replicas[i]) != nil, node
		})
	}
	calls.Wait()
	for i, node := range nodes {
		if failed[i] && slices.Contains(alive, node) {
			return nil, errors.New("node " + node + " seems to run, but does not reply; stop it, or try again in a minute")
		}
	}
	return slices.DeleteFunc(replicas, func(r replica) bool { return r.LastIndex == 0 }), nil
}
