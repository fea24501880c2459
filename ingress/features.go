package ingress

import (
	"github.com/holdfast-mq/holdfast/ingress/internal/leader"
	"github.com/holdfast-mq/holdfast/ingress/jsapi"
)

func (s *Server) features() leader.Features { return s.cfg.FeatureLevel }

// allowsIDGenerations reports whether every node can apply the MessageIDs command. Unlike a feature that a client asks for,
// it is off without Config.FeatureLevel.
func (s *Server) allowsIDGenerations() bool {
	return s.cfg.FeatureLevel != nil && s.cfg.FeatureLevel() >= 5
}

// checkFeatures rejects a stream configuration that a node of an earlier release would not honor as leader.
func (s *Server) checkFeatures(cfg *jsapi.StreamConfig) *jsapi.Error {
	for _, gated := range []struct {
		used  bool
		level int
		name  string
	}{
		{cfg.IsJobQueue(), 3, "a job queue (" + jsapi.MetaJobs + ")"},
		{cfg.DeadLetterFor() != "", 3, "a dead-letter stream (" + jsapi.MetaDeadLetterFor + ")"},
		{cfg.AllowSchedules, 3, "allow_msg_schedules"},
		{cfg.Retention == jsapi.InterestPolicy, 2, "interest retention"},
		{cfg.SubjectTransform != nil, 2, "subject_transform"},
		{cfg.RePublish != nil, 2, "republish"},
		{cfg.DeleteMarkerTTL > 0, 2, "subject_delete_marker_ttl"}, // which turns allow_msg_ttl on
		{cfg.AllowMsgTTL, 2, "allow_msg_ttl"},
	} {
		if gated.used {
			return s.features().Require(gated.level, gated.name)
		}
	}
	return nil
}
