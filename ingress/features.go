package ingress

// allowsIDGenerations reports whether every node can apply the MessageIDs command. Unlike a feature that a client asks for,
// it is off without Config.FeatureLevel.
func (s *Server) allowsIDGenerations() bool {
	return s.cfg.FeatureLevel != nil && s.cfg.FeatureLevel() >= 5
}
