package ingress

import (
	"github.com/holdfast-mq/holdfast/ingress/internal/leader"
	"github.com/holdfast-mq/holdfast/ingress/jsapi"
)

func (s *Server) features() leader.Features { return s.cfg.FeatureLevel }

// checkFeatures rejects a stream configuration that a node of an earlier release would not honor as leader.
func (s *Server) checkFeatures(cfg *jsapi.StreamConfig) *jsapi.Error {
	for _, gated := range []struct {
		used bool
		name string
	}{
		{cfg.Retention == jsapi.InterestPolicy, "interest retention"},
		{cfg.SubjectTransform != nil, "subject_transform"},
		{cfg.RePublish != nil, "republish"},
		{cfg.DeleteMarkerTTL > 0, "subject_delete_marker_ttl"}, // which turns allow_msg_ttl on
		{cfg.AllowMsgTTL, "allow_msg_ttl"},
	} {
		if gated.used {
			return s.features().Require(2, gated.name)
		}
	}
	return nil
}
