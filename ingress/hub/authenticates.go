package hub

// AuthenticatesClients reports whether, as configured at start, some streams may be out of an anonymous client's reach.
// That includes a file with no_auth_user, whose user need not have access to everything.
func (h *Hub) AuthenticatesClients() bool {
	return !h.AcceptsAnonymous() || h.plan.file.opts.NoAuthUser != ""
}
