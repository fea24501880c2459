package frontend

import (
	"context"
	"fmt"
	"slices"
	"strconv"
	"sync"
	"time"

	"github.com/holdfast-mq/holdfast/ingress/hub"
	"github.com/holdfast-mq/holdfast/node/cluster"
	"github.com/holdfast-mq/holdfast/node/host/task"
	"github.com/holdfast-mq/holdfast/replication"
)

const (
	// uplinkTick is the pause between two checks of the uplinks.
	uplinkTick = 20 * time.Millisecond
	// attachedTimeout bounds CallAttached.
	attachedTimeout = 250 * time.Millisecond
)

// DependsOnUplinks reports whether a hub serves the clients of other NATS servers.
func DependsOnUplinks(h *hub.Hub) bool { return h.Domain() != "" && len(h.Uplinks()) > 0 }

// missingUplinks returns the uplinks that are down. Without a domain the JetStream API does not cross an uplink, so the
// node serves its own clients and does not depend on one.
func missingUplinks(h *hub.Hub) []hub.Uplink {
	if h.Domain() == "" {
		return nil
	}
	return slices.DeleteFunc(h.Uplinks(), func(u hub.Uplink) bool { return u.Up })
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

// startUplinkWatch starts the loops that wake workers and transfer groups when an uplink changes. A reload may enable an
// uplink, but cannot add one.
func (f *Frontend) startUplinkWatch() {
	f.host.Transport().Handle(cluster.CallAttached, f.onAttached)
	uplinked := slices.ContainsFunc(f.Hub.Accounts(), func(a hub.Account) bool { return f.Hub.HasUplink(a.Name) })
	if uplinked && f.Hub.Domain() != "" {
		f.tasks.Go(f.watchUplinks)
		f.tasks.Go(f.Transfers.transferWhileDetached)
	}
}

// watchUplinks notifies ingress of each new uplink connection, until ctx ends.
func (f *Frontend) watchUplinks(ctx context.Context) {
	dialed := make(map[string]time.Time)
	task.Every(ctx, uplinkTick, func() bool { //nolint:contextcheck // waking runs under each term's context
		for _, u := range f.Hub.Uplinks() {
			if u.Up && !u.Since.Equal(dialed[u.Account]) {
				dialed[u.Account] = u.Since
				f.Server.Reattached(u.Account, u.Since)
			}
		}
		return true
	})
}

// onAttached serves CallAttached. A node that has not been given an uplink yet is not attached.
func (f *Frontend) onAttached(context.Context, string, uint32, []byte) ([]byte, error) {
	return strconv.AppendBool(nil, DependsOnUplinks(f.Hub) && len(missingUplinks(f.Hub)) == 0), nil
}

// transferWhileDetached transfers this node's groups while an uplink is down. They go only to an attached voter, so
// nothing moves when the other servers are down altogether.
func (t *Transfers) transferWhileDetached(ctx context.Context) {
	task.Every(ctx, linkDownLimit/4, func() bool {
		downTooLong := func(u hub.Uplink) bool { return time.Since(u.Since) > linkDownLimit }
		if !slices.ContainsFunc(missingUplinks(t.hub), downTooLong) {
			return true
		}
		for _, g := range slices.Backward(t.host.Groups()) {
			if g.Term() == nil {
				continue
			}
			if to := t.AttachedAmong(ctx, t.PreferredSuccessors(g)); len(to) > 0 {
				t.TryTransfer(ctx, g, to[0])
			}
		}
		return true
	})
}

// AttachedAmong returns those of the nodes whose uplinks are up, in the same order. If this node depends on no uplink,
// that is all of them.
func (t *Transfers) AttachedAmong(ctx context.Context, ids []string) []string {
	if t.hub == nil || !DependsOnUplinks(t.hub) {
		return ids
	}
	ctx, cancel := context.WithTimeout(ctx, attachedTimeout)
	defer cancel()
	out := make([]string, len(ids))
	var wg sync.WaitGroup
	for i, id := range ids {
		wg.Go(func() {
			reply, _ := t.host.Transport().Call(ctx, id, replication.Metadata, cluster.CallAttached, nil)
			if string(reply) == "true" {
				out[i] = id
			}
		})
	}
	wg.Wait()
	return slices.DeleteFunc(out, func(id string) bool { return id == "" })
}

// attachedFirst moves the attached nodes to the front.
func (t *Transfers) attachedFirst(ctx context.Context, ids []string) []string {
	attached := t.AttachedAmong(ctx, ids)
	rest := slices.DeleteFunc(slices.Clone(ids), func(id string) bool { return slices.Contains(attached, id) })
	return slices.Concat(attached, rest)
}
