package monitor

import (
	"maps"
	"slices"

	"github.com/holdfast-mq/holdfast/ingress/engine"
	"github.com/holdfast-mq/holdfast/ingress/jsapi"
)

// addSources adds the series of a stream's mirror or sources. Sources with the same name share theirs.
func (b *seriesBuilder) addSources(s *engine.StreamReport) {
	infos := s.Sources
	if s.Mirror != nil {
		infos = []jsapi.StreamSourceInfo{*s.Mirror}
	}
	if len(infos) == 0 {
		return
	}
	type totals struct{ lag, errors float64 }
	byName := make(map[string]totals)
	for _, info := range infos {
		t := byName[info.Name]
		t.lag += float64(info.Lag)
		if info.Error != nil {
			t.errors++
		}
		byName[info.Name] = t
	}
	for _, name := range slices.Sorted(maps.Keys(byName)) {
		samples := []sample{{gauge: sourceLag, value: byName[name].lag}, {gauge: sourceErrors, value: byName[name].errors}}
		if b.admit(len(samples)) {
			b.addSamples(samples, label("account", s.Account), label("origin", name), label("stream", s.Name))
		}
	}
}
