package scenarios_test

import (
	"fmt"
	"testing"

	"github.com/holdfast-mq/holdfast/ingress/jsapi"
)

// killTrips leaves the letters 1 of a grandchild, 2 of a child, and 3 of an order. acted makes the order continue after the
// failure of its map.
func (n *node) killTrips(acted bool) {
	n.T.Helper()
	n.PublishJob("s.order")
	order := n.wantWorkflows(1)[0]
	n.PublishJob("s.a", child(order, "trips", 0)...)
	trip := n.wantWorkflows(2)[0]
	n.PublishJob("s.a", child(trip, "legs", 0)...)
	n.confirm(n.wantWorkflows(3)[0], "+TERM", "")
	n.confirm(trip, appending(0, "", mapEntry("legs", "waiting"))+"+TERM", "")
	entries := appending(0, "", mapEntry("trips", "waiting"))
	if acted {
		const marks = `,"acted":[{"batch":"trips","failed":1}]`
		entries = appending(0, marks, mapEntry("trips", "failed"), noteAbout("acted", "trips"))
	}
	n.confirm(order, entries+`+TERM step "trips" failed`, "")
}

func TestNoRedriveRunsTheDescendantsFromBeforeARestart(t *testing.T) {
	t.Parallel()
	for _, acted := range []bool{false, true} {
		t.Run(fmt.Sprint("acted=", acted), func(t *testing.T) {
			t.Parallel()
			disturbed(t, func(_ *testing.T, n *node, disturb func()) {
				n.killTrips(acted)
				n.wantRedrive(m{"restart": true}, 1, jsapi.RedriveSkips{Superseded: 2})
				disturb()
				n.wantRedrive(m{}, 0, jsapi.RedriveSkips{Superseded: 2})
				n.confirm(n.wantWorkflows(4)[0], "+ACK", "")
				for _, option := range []string{"force", "restart", "retry_failed"} {
					n.wantRedrive(m{option: true}, 0, jsapi.RedriveSkips{Superseded: 2})
				}
			})
		})
	}
}

func TestARedriveNamesTheLetterThatNeedsAChoice(t *testing.T) {
	t.Parallel()
	withHistory(t, Config{}, nil, func(t *testing.T, n *node) {
		n.killTrips(true)
		for _, req := range []m{{}, {"seq": 1}, {"seq": 2}, {"seq": 3}} {
			got := must[jsapi.RedriveResponse](n, "STREAM.REDRIVE.S", req)
			if got.Redriven != 0 || fmt.Sprint(got.Choices) != "[{3 1 []}]" {
				t.Errorf("redrive %v: %+v", req, got)
			}
		}
		if got := n.wantTree(m{"retry_failed": true}, "3 0 0"); got.Choices != nil {
			t.Errorf("choices remain: %+v", got)
		}
	})
}
