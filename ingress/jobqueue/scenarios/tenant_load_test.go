package scenarios_test

import (
	"fmt"
	"testing"

	"github.com/holdfast-mq/holdfast/ingress/jobs"
)

func TestATenantsBlockedJobsAreCounted(t *testing.T) {
	t.Parallel()
	disturbed(t, func(t *testing.T, n *node, disturb func()) {
		const keys = jobs.MaxStep + 1 // so that the count takes two steps
		want := func(acme, other uint64) {
			t.Helper()
			if got := [2]uint64{n.tenantInfo("acme").Blocked, n.tenantInfo("other").Blocked}; got != [2]uint64{acme, other} {
				t.Fatalf("%v jobs are blocked, want %d and %d", got, acme, other)
			}
		}
		for range 3 {
			n.PublishJob("s.a", "Holdfast-Tenant", "other", "Holdfast-Key", "k")
		}
		for i := range 2 * keys {
			n.PublishJob("s.a", "Holdfast-Tenant", "acme", "Holdfast-Key", fmt.Sprint(i/2))
		}
		want(keys, 2)
		n.jobCall("CANCEL", m{"seq": 1})
		want(keys, 1)
		disturb()
		want(keys, 1)
		n.Send("$JS.API.STREAM.PURGE.S", "", "")
		want(0, 0)
	})
}
