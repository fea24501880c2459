package node

import (
	"fmt"
	"maps"
	"slices"
	"strconv"
	"time"

	"go.uber.org/zap"
)

// readSlack is the factor between the hub's limits and what our client connections read: subject mappings and service
// imports lengthen a message after the hub has checked it.
const readSlack = 4

// exempt returns the function that lifts the hub's client limits from a new connection.
func (h natsHub) exempt(account string, lift func(id uint64) error) func(id uint64) {
	return func(id uint64) {
		if err := lift(id); err != nil {
			h.log.Warn("the limits for clients apply to Holdfast's own connection",
				zap.String("account", account), zap.Error(err))
		}
	}
}

// connectionProblems lists connections to the hub that are down or keep being lost. The node is not ready meanwhile.
func (n *Node) connectionProblems() []string {
	var why []string
	for account, s := range n.server.ConnStatus() {
		switch {
		case !s.Up:
			why = append(why, fmt.Sprintf("client connection of account %q to the hub is down for %v: %v",
				account, time.Since(s.Since).Round(time.Millisecond), s.Err))
		case s.Unstable:
			why = append(why, fmt.Sprintf("client connection of account %q to the hub keeps being lost: %v", account, s.Err))
		}
	}
	slices.Sort(why)
	if n.linkUnstable.Load() {
		why = append(why, "hub link keeps being lost")
	}
	return why
}

// maxStreamNotes bounds the streams that /healthz names.
const maxStreamNotes = 10

// connectionNotes lists what is wrong between the node's clients and the leaders, for /healthz.
func (n *Node) connectionNotes() []string {
	notes := n.hubReadiness()
	if _, down := n.server.LinkDown(); down {
		notes = append(notes, "hub link is down")
	}
	if n.hub.Domain() == "" { // otherwise readiness covers them
		notes = append(notes, describeDown(n.hub.Uplinks())...)
	}
	conns := n.server.ConnStatus()
	for _, account := range slices.Sorted(maps.Keys(conns)) {
		if text := conns[account].Rejection; text != "" {
			notes = append(notes, fmt.Sprintf("the hub rejected a subscription of account %q: %s", account, text))
		}
	}
	streams := n.server.UnservedSubjects()
	return append(notes, streams[:min(len(streams), maxStreamNotes)]...)
}

func (n *Node) collectConnections(e emitter) {
	up, losses, rejections := true, uint64(0), uint64(0)
	for _, s := range n.server.ConnStatus() {
		up, losses, rejections = up && s.Up && !s.Unstable, losses+s.Losses, rejections+s.Rejections
	}
	e.gauge("hub_client_up", "Whether every account's client connection to the hub is up and stable.", truth(up))
	e.counter("hub_client_losses_total", "Client connections to the hub that were lost.", float64(losses))
	e.counter("hub_link_losses_total", "Links to the hub that were lost.", float64(n.server.LinkLosses()))
	e.counter("hub_subscriptions_rejected_total", "Subscriptions of this node that the hub rejected.", float64(rejections))
	e.counter("hub_publisher_pauses_total", "Times that publishers were paused because of a backlog in the hub.",
		float64(n.hub.PublisherPauses()))
	e.counter("delivery_pauses_total", "Times that a group's deliveries waited for their receivers.",
		float64(n.server.DeliveryPauses()))
	n.collectUplinks(e)
	republished, dropped := n.server.Republished()
	e.counter("republished_total", "Stored messages that were republished.", float64(republished))
	e.counter("republish_dropped_total", "Stored messages that could not be republished.", float64(dropped))
	fired, duplicate, rejected := n.server.Firings()
	e.counter("schedule_firings_total", "Firings of schedules that stored a message.", float64(fired))
	const skipped = "Firings of schedules that were skipped because of a unique job or a limit."
	e.of("reason", "unique").counter("schedule_firings_skipped_total", skipped, float64(duplicate))
	e.of("reason", "limit").counter("schedule_firings_skipped_total", skipped, float64(rejected))
	e.counter("job_records_dropped_total", "Jobs that ended without a record because their history stream could not take it.",
		float64(n.server.JobRecordsDropped()))
	e.gauge("streams_with_unserved_subjects", "Streams led here that have a subject which cannot be subscribed.",
		float64(len(n.server.UnservedSubjects())))
	for _, g := range n.host.Groups() {
		leader := g.Status().Leader
		routed, _ := n.hub.Route(leader)
		e.of("group", strconv.FormatUint(uint64(g.ID()), 10)).gauge("leader_route_up",
			"Whether this node leads the group or has a route to its leader.", truth(routed || leader == n.cfg.NodeID))
	}
}

// repliesWithoutLeader implements ingress.Config.RepliesWithoutLeader: of the nodes that share a request through their
// routes, the one with the lowest ID replies.
func (n *Node) repliesWithoutLeader() bool {
	routes, _ := n.hub.RouteNames() // without them, this node replies
	peers := n.routePeers()
	return !slices.ContainsFunc(routes, func(name string) bool { return name < n.cfg.NodeID && peers[name] != "" })
}
