//go:build planted

package scenarios_test

import (
	"os"
	"os/exec"
	"strings"
	"testing"
)

// TestPlantedMoveBugsAreCaught passes only if the crash tests fail, for the right reason, with each injected bug.
func TestPlantedMoveBugsAreCaught(t *testing.T) {
	t.Parallel()
	for bug, want := range map[string]string{
		"lostchanges":  "the groups have different rows at the commit",
		"noabort":      "lost an acknowledged",
		"olddirectory": "which it does not own",
	} {
		cmd := exec.CommandContext(t.Context(), os.Args[0], "-test.run=^TestMoveSurvivesAFaultAtEachStep$")
		cmd.Env = append(os.Environ(), "PLANTED_BUG="+bug)
		if out, err := cmd.CombinedOutput(); err == nil || !strings.Contains(string(out), want) {
			t.Errorf("%s is not noticed: %v\n%.4000s", bug, err, out)
		}
	}
}
