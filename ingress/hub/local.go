package hub

import "github.com/nats-io/nats-server/v2/server"

// keepPullWatcherLocal stops the server from telling its routes of subscriptions to all pull requests. Every node
// has one, to see the pulls of its own clients; on the routes it would copy each pull to every node. The patterns
// match a subscription's subject token by token, so a leader's subscriptions, which have one token more, still pass.
// The same goes for direct gets.
func keepPullWatcherLocal(c *server.ClusterOpts) {
	if c.Permissions == nil {
		c.Permissions = &server.RoutePermissions{}
	}
	if c.Permissions.Import == nil {
		c.Permissions.Import = &server.SubjectPermission{}
	}
	c.Permissions.Import.Deny = append(c.Permissions.Import.Deny,
		"$JS.API.CONSUMER.MSG.NEXT.*", "$JS.*.API.CONSUMER.MSG.NEXT.*", "$JS.API.DIRECT.GET.*", "$JS.*.API.DIRECT.GET.*")
}

// Subscribed reports whether a subject has a subscriber in an account, on this server or behind its routes.
func (h *Hub) Subscribed(account, subject string) bool {
	a, err := h.srv.LookupAccount(account)
	return err == nil && a.SubscriptionInterest(subject)
}
