//go:build planted

package replication

import (
	"os"
	"os/exec"
	"regexp"
	"strconv"
	"testing"
)

// TestPlantedBugsAreCaught runs a test of this binary with one injected bug at a time. The test must report the bug's
// violation for one of the seeds; any other failure does not count.
func TestPlantedBugsAreCaught(t *testing.T) {
	t.Parallel()
	for _, tc := range []struct {
		bug, test string
		seeds     int
		violation string
	}{
		{"nofence", "TestSim", 12, `was acknowledged and is lost|said not to be stored, is|was given to nothing|acknowledged as "`},
		{"belowmark", "TestOldDiskNeverDecides", 3, `was acknowledged and is lost`},
		{"earlycut", "TestSim", 12, `is damaged, and nobody damaged its disk: .*the log starts at`},
		{"earlyack", "TestSim", 12, `was acknowledged and is (lost|not applied)|acknowledged as "|is there after its delete was acknowledged`},
		{"sentisstored", "TestPowerCutDuringTheLeadersFsync", 1, `reported as durable before its fsync`},
		{"nolease", "TestATransferThatIsNotHeardOf", 1, `two nodes may act as the leader`},
		{"trusttail", "TestCorruptTailLosesNothing", 1, `was acknowledged and is lost`},
	} {
		t.Run(tc.bug, func(t *testing.T) {
			t.Parallel()
			violation := regexp.MustCompile(tc.violation)
			for seed := 1; seed <= tc.seeds; seed++ {
				cmd := exec.CommandContext(t.Context(), os.Args[0], "-test.run=^"+tc.test+"$", "-test.count=1", "-test.timeout=2m")
				cmd.Env = append(os.Environ(), "PLANTED_BUG="+tc.bug, "SEED="+strconv.Itoa(seed))
				out, err := cmd.CombinedOutput()
				if found := violation.Find(out); err != nil && found != nil {
					t.Logf("seed %d: caught: %s", seed, found)
					return
				}
				t.Logf("seed %d: %v", seed, err)
			}
			t.Errorf("%s did not detect the injected bug in %d seeds", tc.test, tc.seeds)
		})
	}
}
