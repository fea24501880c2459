package frontend

import (
	"strings"
	"testing"
	"time"

	"github.com/holdfast-mq/holdfast/node/host/slowdisk"
	"github.com/holdfast-mq/holdfast/replication"
)

func TestASlowLeaderNeedsAMajorityOfFasterVoters(t *testing.T) {
	t.Parallel()
	members := []replication.Member{
		{Node: "n1", Voter: true}, {Node: "n2", Voter: true}, {Node: "n3", Voter: true}, {Node: "n4"},
	}
	fast, slow := slowdisk.Reading{Sync: time.Millisecond}, slowdisk.Reading{Slow: true, Sync: time.Second}
	nearlySlow := slowdisk.Reading{Sync: 300 * time.Millisecond}
	for name, c := range map[string]struct {
		disks diskReadings
		want  string
	}{
		"the others are fast":  {diskReadings{"n2": fast, "n3": fast, "n4": fast}, "n2 n3"},
		"all are slow":         {diskReadings{"n2": slow, "n3": slow}, ""},
		"all are nearly slow":  {diskReadings{"n2": nearlySlow, "n3": nearlySlow}, ""},
		"two voters are slow":  {diskReadings{"n2": fast, "n3": slow, "n4": fast}, ""},
		"one does not respond": {diskReadings{"n2": fast}, ""},
	} {
		if got := strings.Join(c.disks.fasterVoters(members, slow), " "); got != c.want {
			t.Errorf("%s: got %q, want %q", name, got, c.want)
		}
	}
}
