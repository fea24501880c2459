package verify

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"go.uber.org/zap"

	"github.com/holdfast-mq/holdfast/node/cluster"
	"github.com/holdfast-mq/holdfast/replication"
	"github.com/holdfast-mq/holdfast/storage/record"
)

// Key is the row of the metadata group that has the Outcomes, in JSON.
const Key = "verified"

// Outcomes has the outcome of the latest verification of each group.
type Outcomes map[uint32]Outcome

// An Outcome is what the cluster remembers of a group's verifications.
type Outcome struct {
	// Began is when the latest verification began, and Complete when the latest began that covered every replica.
	Began    time.Time `json:"began"`
	Complete time.Time `json:"complete,omitzero"`
	// Differing has the server IDs of the replicas that differed when they were last compared. Undecided is set if no
	// majority agreed, so that some of them may be right.
	Differing []string `json:"differing,omitempty"`
	Undecided bool     `json:"undecided,omitempty"`
}

// ReadOutcomes returns the outcomes according to the local metadata replica. It leaves out the groups and the replicas that
// no longer exist, so a difference ends when its replica is replaced.
func ReadOutcomes(view *cluster.View) Outcomes {
	outcomes, _ := readOutcomes(view)
	return outcomes
}

func readOutcomes(view *cluster.View) (outcomes Outcomes, version uint64) {
	outcomes, row, err := replication.Row[Outcomes](view.Host.Meta(), Key)
	if err != nil || outcomes == nil {
		return Outcomes{}, row.Version
	}
	maps.DeleteFunc(outcomes, func(group uint32, _ Outcome) bool { return !view.Layout().Has(group) })
	for group, o := range outcomes {
		o.Differing = slices.DeleteFunc(o.Differing, func(server string) bool {
			return !slices.ContainsFunc(view.Members(group), func(m replication.Member) bool { return m.Server == server })
		})
		outcomes[group] = o
	}
	return outcomes, row.Version
}

// Differs reports whether the replica of a group on a node is known to differ.
func (all Outcomes) Differs(group uint32, node string) bool {
	return slices.Contains(all[group].nodes(), node)
}

// Warnings describes every known difference, with its remedy.
func (all Outcomes) Warnings() (warnings []string) {
	for _, group := range slices.Sorted(maps.Keys(all)) {
		warnings = append(warnings, all[group].warnings(group)...)
	}
	return warnings
}

func (o Outcome) nodes() (nodes []string) {
	for _, server := range o.Differing {
		node, _, _ := strings.Cut(server, "/")
		nodes = append(nodes, node)
	}
	return nodes
}

func (o Outcome) warnings(group uint32) (warnings []string) {
	if o.Undecided && len(o.Differing) > 0 {
		return []string{fmt.Sprintf(`the replicas of group %d on %s differ, and no majority agrees; `+
			`take a backup from each, and run "holdfast cluster verify" when all nodes are up`,
			group, strings.Join(o.nodes(), ", "))}
	}
	for _, node := range o.nodes() {
		warnings = append(warnings, fmt.Sprintf(`the replica of group %d on %s differs from the majority; to replace it, `+
			`transfer the group if %[2]s leads it, stop %[2]s, move groups/%[1]d out of its data directory, `+
			`and start it again`, group, node))
	}
	return warnings
}

// after returns the outcome that follows from a report. A replica that was not verified keeps its earlier result.
func (o Outcome) after(r *Report, began time.Time) Outcome {
	next := Outcome{Began: began, Complete: o.Complete, Undecided: o.Undecided}
	if r.Result != unverified && !r.has(unverified) {
		next.Complete = began
	}
	noMajority := r.has(differs) && !r.has(equal)
	if noMajority && r.has(unverified) && len(o.Differing) > 0 && !o.Undecided {
		next.Differing = o.Differing // an earlier majority has named the wrong replica, and a part of it is missing now
		return next
	}
	if r.has(differs) {
		next.Undecided = noMajority
	}
	for _, replica := range r.Replicas {
		if replica.Result == differs || (replica.Result == unverified && slices.Contains(o.Differing, replica.Server)) {
			next.Differing = append(next.Differing, replica.Server)
		}
	}
	return next
}

// storeOutcome stores the outcome of a report, and returns the warnings for that report.
func (v *Verifier) storeOutcome(ctx context.Context, r *Report, began time.Time) []string {
	ctx, cancel := context.WithTimeout(ctx, cluster.ChangeTimeout)
	defer cancel()
	for {
		outcomes, version := readOutcomes(v.view)
		old := outcomes[r.Group]
		next := old.after(r, began.UTC())
		if overtaken := old.Began.After(began) && old.Began.Before(time.Now()); overtaken {
			// A later verification has finished first. Keep its findings, and add those of this one.
			next.Began = old.Began
			next.Differing = slices.Compact(slices.Sorted(slices.Values(slices.Concat(old.Differing, next.Differing))))
		}
		outcomes[r.Group] = next
		value, err := json.Marshal(outcomes)
		if err == nil {
			err = v.view.Meta.Write(ctx, []record.MetaCond{{Key: Key, Version: version}},
				[]record.MetaWrite{{Key: Key, Value: value}})
		}
		switch {
		case err == nil:
			return next.warnings(r.Group)
		case !errors.Is(err, record.ErrConflict) || ctx.Err() != nil:
			v.log.Warn("cannot store the result of a verification; status and metrics do not show it", zap.Error(err))
			return append(next.warnings(r.Group),
				"status and metrics do not show this result, because it was not stored: "+err.Error())
		}
	}
}
