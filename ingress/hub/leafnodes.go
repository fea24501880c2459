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

// longAcks reports whether the account's ack subjects must differ from those of a JetStream server behind a leafnode
// link. A listener alone does not decide that: its leaves often run no JetStream, and permissions may name the short
// form. A domain says that there is more than one JetStream.
func (f *file) longAcks(account string) bool {
	isNamedHub := f.acceptsLeafnodes() && f.js.Domain != ""
	return f.hasUplink(account) || isNamedHub
}

func (f *file) acceptsLeafnodes() bool { return f.opts.LeafNode.Port != 0 }

// HasUplink reports whether the account has a leafnode remote, enabled or not.
func (h *Hub) HasUplink(account string) bool { return h.plan.file.hasUplink(account) }

// LongAcks reports whether ack subjects in the account must name the domain and the account.
func (h *Hub) LongAcks(account string) bool { return h.plan.file.longAcks(account) }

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

// warnSharedAcks logs that acks can cross a leafnode link.
func (p *plan) warnSharedAcks() {
	if f := p.file; f.js.Domain == "" && (f.acceptsLeafnodes() || len(f.opts.LeafNode.Remotes) > 0) {
		p.cfg.Log.Warn("leafnodes are configured without a JetStream domain: if the other side has a stream and a " +
			"consumer of the same names, an ack can remove messages on both sides; set jetstream.domain")
	}
}
