package cluster

import "testing"

func TestAQuorumNeedsAStoppingNodeOnlyWhileItCanBeKept(t *testing.T) {
	t.Parallel()
	for name, tc := range map[string]struct {
		stopping, dead, held string
		election, needed     bool
	}{
		"alone":                        {stopping: "a"},
		"beside a dead voter":          {stopping: "a", dead: "c", needed: true},
		"beside a voter that may exit": {stopping: "ab", needed: true},
		"beside a held voter":          {stopping: "ab", held: "b"},
		"beside a held and a dead one": {stopping: "ab", held: "b", dead: "c", needed: true},
		"during an election":           {stopping: "a", election: true, needed: true},
		"without a majority":           {stopping: "a", dead: "bc"},
		"with the whole cluster":       {stopping: "abdef", dead: "c"},
	} {
		c := testCensus(tc.stopping, tc.dead)
		c.survey.held = map[string]bool{tc.held: true}
		if tc.election {
			delete(c.survey.groups, 4)
		}
		if why := c.quorumNeeds("a"); (why != "") != tc.needed {
			t.Errorf("%s: %q, want needed: %t", name, why, tc.needed)
		}
	}
}
