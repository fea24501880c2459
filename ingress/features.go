package ingress

import "github.com/holdfast-mq/holdfast/ingress/internal/leader"

func (s *Server) features() leader.Features { return s.cfg.FeatureLevel }
