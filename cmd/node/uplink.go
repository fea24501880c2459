package node

func (n *Node) collectUplinks(e emitter) {
	for _, u := range n.front.Hub.Uplinks() {
		of := e.of("account", u.Account)
		of.gauge("uplink_up", "Whether the account is attached to its external NATS servers.", truth(u.Up))
		of.counter("uplink_losses_total", "Uplinks to external NATS servers that were lost.", float64(u.Losses))
	}
}
