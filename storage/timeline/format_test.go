package timeline

import (
	"encoding/json"
	"testing"

	"github.com/google/go-cmp/cmp"
)

// No fixture has a corrected clock, because recording one needs a node with a wrong wall clock.
func TestStoredTimelineOfLevel13Opens(t *testing.T) {
	t.Parallel()
	const stored = `{"offset":1,"gaps":[{"from":2,"to":3,"length":4}],"started":5,"jump":{"from":6,"to":7},` +
		`"rewind":{"at":8,"by":9,"jump":{"from":10,"to":11}}}`
	want := Timeline{
		Offset: 1, Gaps: []Gap{{Span: Span{From: 2, To: 3}, Length: 4}}, Started: 5, Jump: Span{From: 6, To: 7},
		Rewind: Rewind{At: 8, By: 9, Jump: Span{From: 10, To: 11}},
	}
	var got Timeline
	if err := json.Unmarshal([]byte(stored), &got); err != nil {
		t.Fatal(err)
	}
	if diff := cmp.Diff(want, got); diff != "" {
		t.Errorf("the timeline (-want +got):\n%s", diff)
	}
}
