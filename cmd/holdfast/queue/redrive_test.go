package queue

import (
	"testing"

	"github.com/holdfast-mq/holdfast/ingress/jsapi"
)

func TestRedriveProgressDoesNotCountTheGapAfterARestore(t *testing.T) {
	t.Parallel()
	p := newProgress(&jsapi.StreamInfo{State: jsapi.StreamState{Msgs: 100, LastSeq: 100}})
	for _, step := range []struct{ letters, last, moved uint64 }{
		{90, 100, 10},
		{80, 2 * restoreGap, 20},
		{80, 2*restoreGap + 5, 25},
		{81, 2*restoreGap + 6, 25},
	} {
		before := p.moved
		if rose := p.count(&jsapi.StreamState{Msgs: step.letters, LastSeq: step.last}); p.moved != step.moved || rose != (p.moved > before) {
			t.Errorf("%+v: moved %d, rose %t", step, p.moved, rose)
		}
	}
}
