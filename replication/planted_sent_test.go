//go:build planted_sentisstored

package replication

import (
	"regexp"
	"testing"
)

func TestPlantedSentIsStoredIsCaught(t *testing.T) {
	t.Parallel()
	caught(t, "TestPowerCutDuringTheLeadersFsync", 1, regexp.MustCompile(`reported as durable before its fsync`))
}
