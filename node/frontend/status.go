package frontend

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/holdfast-mq/holdfast/node/host/task"
)

// Readiness lists why a client of this node would not be served, as far as the NATS side is the cause.
func (f *Frontend) Readiness() []string {
	var why []string
	if since, down := f.Server.LinkDown(); down {
		why = append(why, fmt.Sprintf("hub link down for %v", time.Since(since).Round(time.Millisecond)))
	}
	groups := f.view.Layout().AllGroups()
	if f.view.Layout().Placed { // the clients of the other groups are served, and other nodes may have the same problem
		groups = groups[:1]
	}
	return append(why, f.hubReadiness(groups)...)
}

// hubReadiness lists why a client of this node would not be served by some groups, as far as the hub is the cause.
func (f *Frontend) hubReadiness(groups []uint32) []string {
	why := append(f.connectionProblems(), describeDown(missingUplinks(f.Hub))...)
	if f.Hub.HoldsClients() {
		why = append(why, "clients wait until the leader of every group is reachable")
	}
	for _, group := range groups {
		if leader, _ := f.view.Leader(group); leader != "" && leader != f.cfg.NodeID {
			// Every node has subscriptions. Until those of the leader have arrived, it gets no request from here.
			if up, subscriptions := f.Hub.Route(leader); !up || subscriptions == 0 {
				why = append(why, fmt.Sprintf("no route to %s, the leader of group %d", leader, group))
			}
		}
	}
	return why
}

// connectionProblems lists connections to the hub that are down or keep being lost. The node is not ready meanwhile.
func (f *Frontend) connectionProblems() []string {
	var why []string
	for account, s := range f.Server.ConnStatus() {
		switch {
		case !s.Up:
			why = append(why, fmt.Sprintf("client connection of account %q to the hub is down for %v: %v",
				account, time.Since(s.Since).Round(time.Millisecond), s.Err))
		case s.Unstable:
			why = append(why, fmt.Sprintf("client connection of account %q to the hub keeps being lost: %v", account, s.Err))
		}
	}
	slices.Sort(why)
	if f.linkUnstable.Load() {
		why = append(why, "hub link keeps being lost")
	}
	return why
}

// maxStreamNotes bounds the streams that /healthz names.
const maxStreamNotes = 10

// Notes lists the problems between the node's clients and the leaders, for /healthz.
func (f *Frontend) Notes() []string {
	notes := f.hubReadiness(f.view.Layout().AllGroups())
	if _, down := f.Server.LinkDown(); down {
		notes = append(notes, "hub link is down")
	}
	if f.Hub.Domain() == "" { // otherwise readiness covers them
		notes = append(notes, describeDown(f.Hub.Uplinks())...)
	}
	conns := f.Server.ConnStatus()
	for _, account := range slices.Sorted(maps.Keys(conns)) {
		if text := conns[account].Rejection; text != "" {
			notes = append(notes, fmt.Sprintf("the hub rejected a subscription of account %q: %s", account, text))
		}
	}
	notes = append(notes, f.Server.UnreachableStreams()...)
	inconsistent, rebuilt := f.Server.JobIndexFaults()
	streams := slices.Concat(inconsistent, f.Server.UnservedSubjects(), rebuilt)
	return append(notes, streams[:min(len(streams), maxStreamNotes)]...)
}

// A link is unstable while it was lost unstableLosses times in the last unstableSeconds, like a client connection.
const (
	unstableLosses  = 3
	unstableSeconds = 10
)

// lossWindow holds the total of a loss counter for each of the last seconds.
type lossWindow [unstableSeconds]uint64

// recordTotal records this second's total and reports whether the connection is unstable.
func (w *lossWindow) recordTotal(total uint64) bool {
	oldest := w[0]
	copy(w[:], w[1:])
	w[len(w)-1] = total
	return total-oldest >= unstableLosses
}

// watchLinks keeps f.linkUnstable current until ctx ends.
func (f *Frontend) watchLinks(ctx context.Context) {
	var window lossWindow
	task.Every(ctx, time.Second, func() bool {
		f.linkUnstable.Store(window.recordTotal(f.Server.LinkLosses()))
		return true
	})
}
