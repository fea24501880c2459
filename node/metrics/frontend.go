package metrics

import "strconv"

func (c collector) collectIngress(e emitter) {
	s := c.Server.Stats()
	e.gauge("clients", "Connections of the hub, our own included.", float64(c.Hub.NumClients()))
	e.counter("publishes_total", "Publishes that came to a leader here.", float64(s.Publishes))
	e.counter("publish_answers_total", "PubAcks and errors sent.", float64(s.Answers))
	e.counter("publish_unknown_headers_total", "Publishes with a Holdfast- header that has no effect.",
		float64(s.UnknownHeaders))
	e.counter("deliveries_total", "Messages sent to consumers.", float64(s.Deliveries))
	e.counter("acks_total", "Acknowledgements of consumers.", float64(s.Acks))
	e.counter("pulls_total", "Pull requests of consumers.", float64(s.Pulls))
	e.counter("api_requests_total", "API requests answered.", float64(s.Requests))
	e.counter("api_errors_total", "API requests answered with an error.", float64(s.Errors))
	e.counter("refused_total", "Requests rejected because of overload.", float64(s.Refused))
	e.counter("stream_unloads_total", "Idle streams dropped from memory until their next use.", float64(s.Unloads))
	e.gauge("held_requests", "API requests that wait for a leader.", float64(s.Held))
	e.gauge("held_bytes", "Requests that wait for the groups led here.", float64(s.QueuedBytes))
	_, down := c.Server.LinkDown()
	e.gauge("hub_link_up", "Whether every account's link to the hub is up.", boolValue(!down))
	for _, q := range c.Server.QuotaUsage() {
		of := e.withLabels("account", q.Account, "setting", q.Setting)
		of.gauge("quota_limit_bytes", "A byte limit of an account, or without one of the server.", float64(q.Limit))
		of.gauge("quota_used_bytes", "What counts against that limit in the whole cluster.", float64(q.Used))
	}
}

func (c collector) collectConnections(e emitter) {
	up := true
	losses := uint64(0)
	rejections := uint64(0)
	for _, s := range c.Server.ConnStatus() {
		up = up && s.Up && !s.Unstable
		losses += s.Losses
		rejections += s.Rejections
	}
	e.gauge("hub_client_up", "Whether every account's client connection to the hub is up and stable.", boolValue(up))
	e.counter("hub_client_losses_total", "Client connections to the hub that were lost.", float64(losses))
	e.counter("hub_link_losses_total", "Links to the hub that were lost.", float64(c.Server.LinkLosses()))
	e.counter("hub_subscriptions_rejected_total", "Subscriptions of this node that the hub rejected.", float64(rejections))
	e.counter("hub_publisher_pauses_total", "Times that publishers were paused because of a backlog in the hub.",
		float64(c.Hub.PublisherPauses()))
	e.counter("delivery_pauses_total", "Times that a group's deliveries waited for their receivers.",
		float64(c.Server.DeliveryPauses()))
	c.collectUplinks(e)
	republished, dropped := c.Server.Republished()
	e.counter("republished_total", "Stored messages that were republished.", float64(republished))
	e.counter("republish_dropped_total", "Stored messages that could not be republished.", float64(dropped))
	fired, duplicate, rejected := c.Server.Firings()
	e.counter("schedule_firings_total", "Firings of schedules that stored a message.", float64(fired))
	const skipped = "Firings of schedules that were skipped because of a unique job or a limit."
	e.withLabels("reason", "unique").counter("schedule_firings_skipped_total", skipped, float64(duplicate))
	e.withLabels("reason", "limit").counter("schedule_firings_skipped_total", skipped, float64(rejected))
	e.counter("job_records_dropped_total",
		"Jobs that ended without the record that their history should have.",
		float64(c.Server.JobRecordsDropped()))
	e.counter("job_records_evicted_total",
		"Records of a history that were removed early, to leave the space of a disk or a quota to jobs.",
		float64(c.Server.JobRecordsEvicted()))
	e.gauge("job_histories_crowd_disk", "Whether job histories lose records, or soon will, because of this node's disk.",
		boolValue(c.Server.HistoriesCrowdDisk()))
	inconsistent, rebuilt := c.Server.JobIndexFaults()
	e.gauge("job_indexes_inconsistent",
		"Consumers of job queues led here whose index is inconsistent and not rebuilt yet, and quarantined streams.",
		float64(len(inconsistent)))
	e.gauge("job_indexes_rebuilt", "Consumers of job queues led here whose index was rebuilt in the last 15 minutes.",
		float64(len(rebuilt)))
	e.gauge("streams_with_unserved_subjects", "Streams led here that have a subject which cannot be subscribed.",
		float64(len(c.Server.UnservedSubjects())))
	for _, g := range c.View.Host.Groups() {
		leader := g.Status().Leader
		routed, _ := c.Hub.Route(leader)
		e.withLabels("group", strconv.FormatUint(uint64(g.ID()), 10)).gauge("leader_route_up",
			"Whether this node leads the group or has a route to its leader.",
			boolValue(routed || leader == c.Settings.NodeID))
	}
}

func (c collector) collectUplinks(e emitter) {
	for _, u := range c.Hub.Uplinks() {
		of := e.withLabels("account", u.Account)
		of.gauge("uplink_up", "Whether the account is attached to its external NATS servers.", boolValue(u.Up))
		of.counter("uplink_losses_total", "Uplinks to external NATS servers that were lost.", float64(u.Losses))
	}
}
