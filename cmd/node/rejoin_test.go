package node

import "testing"

func TestWorkersAreWokenOnlyWhenTheRouteReturnsWithinATerm(t *testing.T) {
	t.Parallel()
	var r leaderRoute
	for i, check := range []struct {
		term     uint64
		up, want bool
	}{
		{2, false, false}, {2, true, false}, {2, true, false}, // start-up
		{2, false, false}, {2, true, false}, {2, true, true}, {2, true, false}, // a partition
		{2, false, false}, {3, true, false}, {3, true, false}, // a new leader wakes them itself
	} {
		if got := r.restored(check.term, check.up); got != check.want {
			t.Fatalf("check %d: restored = %v, want %v", i, got, check.want)
		}
	}
}
