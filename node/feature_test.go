package node

import (
	"testing"

	"github.com/holdfast-mq/holdfast/replication"
	"github.com/holdfast-mq/holdfast/testenv/poll"
)

func TestNewNodeIsAtTheHighestLevelWhenReady(t *testing.T) {
	t.Parallel()
	n := startNode(t, nil)
	poll.Until(t, func() bool { return len(n.Readiness()) == 0 })
	if got := n.FeatureLevel(); got != replication.FeatureLevel {
		t.Fatalf("ready at level %d, want %d", got, replication.FeatureLevel)
	}
}
