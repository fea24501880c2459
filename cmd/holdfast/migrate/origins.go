package migrate

import (
	"slices"

	"github.com/holdfast-mq/holdfast/ingress/jsapi"
)

// origins are the settings with which a stream copies from others. The target's stream gets them when its messages are
// imported, and then continues behind the last one.
type origins struct {
	mirror   *jsapi.StreamSource
	direct   bool
	sources  []*jsapi.StreamSource
	subjects []string
}

func originsOf(cfg *jsapi.StreamConfig) origins {
	return origins{mirror: cfg.Mirror, direct: cfg.MirrorDirect, sources: cfg.Sources, subjects: cfg.Subjects}
}

// withoutOrigins returns the configuration with which a stream is created: cfg itself if it copies from no other.
func withoutOrigins(cfg *jsapi.StreamConfig) *jsapi.StreamConfig {
	if cfg.Mirror == nil && len(cfg.Sources) == 0 && !cfg.MirrorDirect {
		return cfg
	}
	plain := cfg.Clone()
	plain.Mirror = nil
	plain.MirrorDirect = false
	plain.Sources = nil
	if len(plain.Subjects) == 0 {
		plain.Subjects = []string{placeholderSubject(cfg)}
	}
	return plain
}

// placeholderSubject is the subject of a stream that has none until its import ends.
func placeholderSubject(cfg *jsapi.StreamConfig) string { return "holdfast-import." + cfg.Name }

// restoreInto undoes withoutOrigins, and reports whether it has changed cfg.
func (o *origins) restoreInto(cfg *jsapi.StreamConfig) bool {
	noOrigins := o.mirror == nil && len(o.sources) == 0
	if noOrigins || cfg.Mirror != nil || len(cfg.Sources) > 0 {
		return false
	}
	cfg.Mirror = o.mirror
	cfg.MirrorDirect = o.direct
	cfg.Sources = o.sources
	if o.mirror != nil || slices.Equal(cfg.Subjects, []string{placeholderSubject(cfg)}) {
		cfg.Subjects = o.subjects
	}
	return true
}

// checkOrigins notes where a stream will copy from after the import.
func (r *run) checkOrigins(s *stream) {
	for _, origin := range append(slices.Clip(s.origins.sources), s.origins.mirror) {
		switch {
		case origin == nil:
		case origin.External != nil:
			s.addNote("it will continue to copy %s through %s, which the target must be able to reach",
				origin.Name, origin.External.APIPrefix)
		case slices.Contains(r.JobQueue, origin.Name):
			s.addProblem("it copies from %s, but a job queue cannot be mirrored or sourced", origin.Name)
		default:
			s.addNote("it will continue to copy from the stream %s of the target", origin.Name)
		}
	}
}
