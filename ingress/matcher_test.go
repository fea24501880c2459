package ingress

import "testing"

// TestPendingOfOverlappingFilters: a message that two filters of a consumer match is one message, when it is
// stored and when it is removed, to this leader and to the next.
func TestPendingOfOverlappingFilters(t *testing.T) {
	t.Parallel()
	inWorld(t, Config{}, func(t *testing.T, n *node) {
		n.stream(nil)
		n.consumer("C", m{"filter_subjects": []string{"s.a.*", "s.*.b"}})
		check := func(when string, want uint64) {
			t.Helper()
			if got := n.consumerInfo("C").NumPending; got != want {
				t.Errorf("%s: %d pending, want %d", when, got, want)
			}
		}
		for _, subject := range []string{"s.a.b", "s.a.x", "s.x.b", "s.x.x", "s.a.b"} {
			n.publish(subject, "", "")
		}
		check("stored", 4)
		n.send("$JS.API.STREAM.MSG.DELETE.S", "", `{"seq":1}`)
		check("removed", 3)
		wantSeqs(t, n, n.pull("C", pullMany(2)), 2, 3)
		check("delivered", 1)
		n.endTerm()
		n.lead()
		check("next leader", 1)
	})
}
