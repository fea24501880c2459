//go:build planted_trusttail

package replication

import (
	"regexp"
	"testing"
)

func TestPlantedTrustTailIsCaught(t *testing.T) {
	t.Parallel()
	caught(t, "TestCorruptTailLosesNothing", 1, regexp.MustCompile(`was acknowledged and is lost`))
}
