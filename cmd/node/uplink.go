package node

import (
	"context"
	"fmt"
	"slices"
	"strconv"
	"sync"
	"time"

	"github.com/holdfast-mq/holdfast/cmd/node/internal/cluster"
	"github.com/holdfast-mq/holdfast/cmd/node/internal/task"
	"github.com/holdfast-mq/holdfast/ingress/hub"
	"github.com/holdfast-mq/holdfast/replication"
)

const (
	// uplinkTick is the pause between two checks of the uplinks.
	uplinkTick = 20 * time.Millisecond
	// attachedTimeout bounds CallAttached.
	attachedTimeout = 250 * time.Millisecond
)

// missingUplinks returns the uplinks that are down. Without a domain the JetStream API does not cross an uplink, so the
// node serves its own clients and does not depend on one.
func (n *Node) missingUplinks() []hub.Uplink {
	if n.hub.Domain() == "" {
		return nil
	}
	return slices.DeleteFunc(n.hub.Uplinks(), func(u hub.Uplink) bool { return u.Up })
}

// describeDown returns one line for each uplink that is down.
func describeDown(uplinks []hub.Uplink) []string {
	var lines []string
	for _, u := range uplinks {
		if !u.Up {
			lines = append(lines, fmt.Sprintf("the uplink of account %q is down: %s", u.Account, u.Problem))
		}
	}
	return lines
}

// detached implements ingress.Config.Detached.
func (n *Node) detached(account string) bool {
	return slices.ContainsFunc(n.missingUplinks(), func(u hub.Uplink) bool { return u.Account == account })
}

// watchUplinks tells ingress of each new uplink, until ctx ends.
func (n *Node) watchUplinks(ctx context.Context) {
	dialed := make(map[string]time.Time)
	task.Every(ctx, uplinkTick, func() bool { //nolint:contextcheck // waking runs under each term's context
		for _, u := range n.hub.Uplinks() {
			if u.Up && !u.Since.Equal(dialed[u.Account]) {
				dialed[u.Account] = u.Since
				n.server.Reattached(u.Account, u.Since)
			}
		}
		return true
	})
}

// leadOnlyAttached transfers this node's groups while an uplink is down. They go only to an attached voter, so nothing
// moves when the other servers are down altogether.
func (n *Node) leadOnlyAttached(ctx context.Context) {
	task.Every(ctx, linkPatience/4, func() bool {
		if !slices.ContainsFunc(n.missingUplinks(), func(u hub.Uplink) bool { return time.Since(u.Since) > linkPatience }) {
			return true
		}
		for _, g := range slices.Backward(n.host.Groups()) {
			if g.Term() == nil {
				continue
			}
			if to := n.attachedAmong(ctx, n.preferredSuccessors(g)); len(to) > 0 {
				n.handOver(ctx, g, to[0])
			}
		}
		return true
	})
}

// attachedAmong returns those of the nodes whose uplinks are up, in the same order. If this node depends on no uplink,
// that is all of them.
func (n *Node) attachedAmong(ctx context.Context, ids []string) []string {
	if n.hub == nil || !n.dependsOnUplinks() {
		return ids
	}
	ctx, cancel := context.WithTimeout(ctx, attachedTimeout)
	defer cancel()
	out := make([]string, len(ids))
	var wg sync.WaitGroup
	for i, id := range ids {
		wg.Go(func() {
			// An earlier release rejects the call. It would not give the groups back if it were detached too.
			reply, _ := n.host.Transport().Call(ctx, id, replication.Metadata, cluster.CallAttached, nil)
			if string(reply) == "true" {
				out[i] = id
			}
		})
	}
	wg.Wait()
	return slices.DeleteFunc(out, func(id string) bool { return id == "" })
}

// attachedFirst moves the attached nodes to the front.
func (n *Node) attachedFirst(ctx context.Context, ids []string) []string {
	attached := n.attachedAmong(ctx, ids)
	rest := slices.DeleteFunc(slices.Clone(ids), func(id string) bool { return slices.Contains(attached, id) })
	return slices.Concat(attached, rest)
}

func (n *Node) dependsOnUplinks() bool { return n.hub.Domain() != "" && len(n.hub.Uplinks()) > 0 }

// onAttached answers CallAttached. A node that has not been given an uplink yet is not attached.
func (n *Node) onAttached(context.Context, string, uint32, []byte) ([]byte, error) {
	return strconv.AppendBool(nil, n.dependsOnUplinks() && len(n.missingUplinks()) == 0), nil
}

// startUplinkWatch makes waking and leadership follow the uplinks. A reload may enable one, but cannot add one.
func (n *Node) startUplinkWatch() {
	n.host.Transport().Handle(cluster.CallAttached, n.onAttached)
	uplinked := slices.ContainsFunc(n.hub.Accounts(), func(a hub.Account) bool { return n.hub.HasUplink(a.Name) })
	if uplinked && n.hub.Domain() != "" {
		n.tasks.Go(n.watchUplinks)
		n.tasks.Go(n.leadOnlyAttached)
	}
}

func (n *Node) collectUplinks(e emitter) {
	for _, u := range n.hub.Uplinks() {
		of := e.of("account", u.Account)
		of.gauge("uplink_up", "Whether the account is attached to its external NATS servers.", truth(u.Up))
		of.counter("uplink_losses_total", "Uplinks to external NATS servers that were lost.", float64(u.Losses))
	}
}
