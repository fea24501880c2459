package recovery

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"slices"

	"github.com/holdfast-mq/holdfast/node/cluster"
	"github.com/holdfast-mq/holdfast/replication"
	"github.com/holdfast-mq/holdfast/storage/record"
)

// Recovered is the result of a recovery.
type Recovered struct {
	Group uint32 `json:"group"`
	// Before are the voters that the group had, and Server is the one that is left.
	Before []string `json:"voters_before"`
	Server string   `json:"voter"`
	// LastIndex and LastTerm are those of the survivor's last entry. Later entries are lost.
	LastIndex uint64 `json:"last_index"`
	LastTerm  uint64 `json:"last_term"`
}

// Recover makes the replica on the node survivor the only voter of a group that has lost its majority.
func (o *Operator) Recover(ctx context.Context, group uint32, survivor string) (*Recovered, error) {
	switch layout := o.view.Layout(); {
	case !layout.Placed:
		return nil, fmt.Errorf("%w; stop the nodes, and run \"holdfast cluster recover DIR\" without --group",
			replication.ErrNotPlaced)
	case !layout.Has(group):
		return nil, fmt.Errorf("group %d: %w; the groups are %v", group, record.ErrNotFound, layout.AllGroups())
	}
	// Group 0 must record the recovery, so that evicted replicas which return do not serve.
	if group != replication.Metadata {
		if err := o.view.ReadIndex(ctx, replication.Metadata); err != nil {
			return nil, fmt.Errorf("group 0 must have a leader first; recover it if it has lost its majority: %w", err)
		}
	}
	replicas, err := o.findReplicas(ctx, group)
	if err == nil {
		err = checkSurvivor(replicas, survivor)
	}
	if err != nil {
		return nil, fmt.Errorf("group %d was not recovered: %w", group, err)
	}
	reply, err := o.view.Host.Transport().Call(ctx, survivor, group, cluster.CallRecover, nil)
	if err != nil {
		return nil, fmt.Errorf("group %d: %w", group, err)
	}
	result := new(Recovered)
	return result, json.Unmarshal(reply, result)
}

// checkSurvivor returns an error unless a group needs a recovery, and the node survivor has its best replica.
func checkSurvivor(replicas []replica, survivor string) error {
	for _, r := range replicas {
		if r.Leader != "" {
			return fmt.Errorf("it has a leader, %s", r.Leader)
		}
	}
	if len(replicas) == 0 {
		return errors.New("no running node has a healthy replica of it; start one that has, or give the group up with " +
			"\"holdfast cluster drop-group\"")
	}
	newer := func(a, b replica) int {
		return cmp.Or(cmp.Compare(a.LastTerm, b.LastTerm), cmp.Compare(a.LastIndex, b.LastIndex))
	}
	best := slices.MaxFunc(replicas, newer)
	voters, running := 0, 0
	for _, m := range best.Members {
		if m.Voter {
			voters++
		}
		if m.Voter && slices.ContainsFunc(replicas, func(r replica) bool { return r.Server == m.Server }) {
			running++
		}
	}
	switch i := slices.IndexFunc(replicas, func(r replica) bool { return r.node == survivor }); {
	case running > voters/2:
		return fmt.Errorf("%d of its %d voters are running, so they can elect a leader; see the notes in their /healthz",
			running, voters)
	case i < 0:
		return fmt.Errorf("node %q is not running, or has no healthy replica of it; give --survivor %s", survivor, best.node)
	case newer(replicas[i], best) < 0:
		return fmt.Errorf("node %s has a more recent replica than %s; give --survivor %s", best.node, survivor, best.node)
	}
	return nil
}

// onRecover serves cluster.CallRecover.
func (o *Operator) onRecover(ctx context.Context, _ string, group uint32, _ []byte) ([]byte, error) {
	g := o.view.Host.Group(group)
	if g == nil {
		return nil, record.ErrNotFound
	}
	r, err := g.Recover(ctx)
	if err != nil {
		return nil, err
	}
	return json.Marshal(Recovered{r.Group, r.Before, r.Server, r.LastIndex, r.LastTerm})
}
