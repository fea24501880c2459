package ingress

// imported reports whether another account replies to this API request.
func (s *Server) imported(a *account, m *Msg) bool {
	return s.cfg.Imported != nil && s.cfg.Imported(a.Name, m.Subject)
}
