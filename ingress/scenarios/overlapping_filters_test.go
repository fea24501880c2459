package scenarios_test

import "testing"

// TestPendingOfOverlappingFilters: a message that two filters of a consumer match is one message, when it is
// stored and when it is removed, to this leader and to the next.
func TestPendingOfOverlappingFilters(t *testing.T) {
	t.Parallel()
	inWorld(t, Config{}, func(t *testing.T, n *node) {
		n.CreateStream(nil)
		n.CreateConsumer("C", m{"filter_subjects": []string{"s.a.*", "s.*.b"}})
		check := func(when string, want uint64) {
			t.Helper()
			if got := n.ConsumerInfo("C").NumPending; got != want {
				t.Errorf("%s: %d pending, want %d", when, got, want)
			}
		}
		for _, subject := range []string{"s.a.b", "s.a.x", "s.x.b", "s.x.x", "s.a.b"} {
			n.Publish(subject, "", "")
		}
		check("stored", 4)
		n.Send("$JS.API.STREAM.MSG.DELETE.S", "", `{"seq":1}`)
		check("removed", 3)
		wantSeqs(t, n, n.Pull("C", pullMany(2)), 2, 3)
		check("delivered", 1)
		n.EndTerm()
		n.Lead()
		check("next leader", 1)
	})
}
