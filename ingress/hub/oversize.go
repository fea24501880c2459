package hub

// MaxExempt is the largest message that an exempt link should send in the account, or 0 if max_payload applies: the
// server behind an uplink would close it. Routes and clients accept any size, up to a client's max_pending.
func (h *Hub) MaxExempt(account string) int {
	if h.plan.file.hasUplink(account) {
		return 0
	}
	return int(min(h.opts.MaxPending/8*7, maxExempt))
}

// maxExempt bounds the memory of one reply if max_pending is very large.
const maxExempt = 256 << 20

// KeepExempt delays reloads until release is called. A reload restores the limits of our links for a moment.
func (h *Hub) KeepExempt() (release func()) {
	h.reloading.RLock()
	return h.reloading.RUnlock
}
