package testenv

import (
	"fmt"
	"testing"
)

func TestAvailabilityCountsTheNodesThatMayFail(t *testing.T) {
	t.Parallel()
	g := newGang(t, nil)
	g.found("n1", "n2", "n3")
	n1, err := g.nodes["n1"].Running()
	g.must(err)
	await := func(want string) {
		t.Helper()
		g.until("availability", func() string {
			a := n1.Availability(t.Context())
			got := fmt.Sprintf("majority=%t may_fail=%d", a.Majority, a.MayFail)
			for _, n := range a.Nodes {
				got += fmt.Sprintf(" %s=%t", n.ID, n.Reachable)
			}
			if got != want {
				return fmt.Sprintf("%s, want %s (%+v)", got, want, a.Groups)
			}
			return ""
		})
	}
	await("majority=true may_fail=1 n1=true n2=true n3=true")
	stop(t, g.nodes["n3"].Kill)
	await("majority=true may_fail=0 n1=true n2=true n3=false")
	stop(t, g.nodes["n2"].Kill)
	await("majority=false may_fail=0 n1=true n2=false n3=false")
}
