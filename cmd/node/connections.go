package node

import "strconv"

func (n *Node) collectConnections(e emitter) {
	up, losses, rejections := true, uint64(0), uint64(0)
	for _, s := range n.front.Server.ConnStatus() {
		up, losses, rejections = up && s.Up && !s.Unstable, losses+s.Losses, rejections+s.Rejections
	}
	e.gauge("hub_client_up", "Whether every account's client connection to the hub is up and stable.", truth(up))
	e.counter("hub_client_losses_total", "Client connections to the hub that were lost.", float64(losses))
	e.counter("hub_link_losses_total", "Links to the hub that were lost.", float64(n.front.Server.LinkLosses()))
	e.counter("hub_subscriptions_rejected_total", "Subscriptions of this node that the hub rejected.", float64(rejections))
	e.counter("hub_publisher_pauses_total", "Times that publishers were paused because of a backlog in the hub.",
		float64(n.front.Hub.PublisherPauses()))
	e.counter("delivery_pauses_total", "Times that a group's deliveries waited for their receivers.",
		float64(n.front.Server.DeliveryPauses()))
	n.collectUplinks(e)
	republished, dropped := n.front.Server.Republished()
	e.counter("republished_total", "Stored messages that were republished.", float64(republished))
	e.counter("republish_dropped_total", "Stored messages that could not be republished.", float64(dropped))
	fired, duplicate, rejected := n.front.Server.Firings()
	e.counter("schedule_firings_total", "Firings of schedules that stored a message.", float64(fired))
	const skipped = "Firings of schedules that were skipped because of a unique job or a limit."
	e.of("reason", "unique").counter("schedule_firings_skipped_total", skipped, float64(duplicate))
	e.of("reason", "limit").counter("schedule_firings_skipped_total", skipped, float64(rejected))
	e.counter("job_records_dropped_total", "Jobs that ended without a record because their history stream could not take it.",
		float64(n.front.Server.JobRecordsDropped()))
	e.gauge("streams_with_unserved_subjects", "Streams led here that have a subject which cannot be subscribed.",
		float64(len(n.front.Server.UnservedSubjects())))
	for _, g := range n.host.Groups() {
		leader := g.Status().Leader
		routed, _ := n.front.Hub.Route(leader)
		e.of("group", strconv.FormatUint(uint64(g.ID()), 10)).gauge("leader_route_up",
			"Whether this node leads the group or has a route to its leader.", truth(routed || leader == n.cfg.NodeID))
	}
}
