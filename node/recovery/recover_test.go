package recovery

import (
	"strings"
	"testing"

	"github.com/holdfast-mq/holdfast/replication"
)

func TestRecoveryIsRejectedIfAnotherWayLosesLess(t *testing.T) {
	t.Parallel()
	var members []replication.Member
	for _, node := range []string{"a", "b", "c", "d", "e"} {
		members = append(members, replication.Member{Server: node + "/1", Node: node, Voter: true})
	}
	at := func(node string, term, index uint64) replica {
		return replica{Server: node + "/1", Members: members, LastTerm: term, LastIndex: index, node: node}
	}
	led := at("b", 2, 5)
	led.Leader = "c"
	for want, replicas := range map[string][]replica{
		"":                      {at("a", 3, 5), at("b", 2, 9)},
		"it has a leader, c":    {at("a", 2, 5), led},
		"drop-group":            nil,
		"3 of its 5 voters":     {at("a", 2, 5), at("b", 2, 5), at("c", 2, 5)},
		"has no healthy":        {at("b", 2, 5)},
		"give --survivor b":     {at("a", 2, 5), at("b", 2, 6)},
		"c has a more recent r": {at("a", 2, 9), at("c", 3, 5)},
	} {
		err := checkSurvivor(replicas, "a")
		wrongError := err != nil && !strings.Contains(err.Error(), want)
		if (err == nil) != (want == "") || wrongError {
			t.Errorf("got %v, want %q", err, want)
		}
	}
}
