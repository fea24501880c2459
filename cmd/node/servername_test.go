package node

import (
	"strings"
	"testing"
)

func TestEveryServerNameHasAStableNodeID(t *testing.T) {
	t.Parallel()
	for name, want := range map[string]string{
		"nats-1.east":            "nats-1.east",
		"TEST_SERVER":            "TEST-SERVER",
		"_eu/west:1":             "eu-west-1-1b011b97",
		"节点":                     "2410d860",
		strings.Repeat("x", 200): strings.Repeat("x", 64) + "-aa20c23e",
	} {
		if got := nodeIDOf(name); got != want || nodeIDOf(got) != got {
			t.Errorf("%q: %q, want %q", name, got, want)
		}
	}
}
