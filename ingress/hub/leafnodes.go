package hub

import (
	"cmp"
	"slices"

	"github.com/nats-io/nats-server/v2/server"
)

// hasUplink reports whether the account is connected to other servers by a leafnode remote.
func (f *file) hasUplink(account string) bool {
	return slices.ContainsFunc(f.opts.LeafNode.Remotes, func(r *server.RemoteLeafOpts) bool {
		return localAccount(r) == account
	})
}

func localAccount(r *server.RemoteLeafOpts) string { return cmp.Or(r.LocalAccount, globalAccount) }

func (f *file) acceptsLeafnodes() bool { return f.opts.LeafNode.Port != 0 }

// HasUplink reports whether the account has a leafnode remote, enabled or not.
func (h *Hub) HasUplink(account string) bool { return h.plan.file.hasUplink(account) }

// Isolated reports whether no leafnode link or gateway can carry the account's messages.
func (h *Hub) Isolated(account string) bool {
	f := h.plan.file
	return !f.hasUplink(account) && !f.acceptsLeafnodes() && f.opts.Gateway.Port == 0
}

// sameUplinks reports whether the same accounts have a leafnode remote in both plans.
func (p *plan) sameUplinks(next *plan) bool {
	return !slices.ContainsFunc(p.accounts, func(a Account) bool {
		return p.file.hasUplink(a.Name) != next.file.hasUplink(a.Name)
	})
}
