package discovery

import (
	"time"

	"github.com/hashicorp/serf/serf"
)

// reaper shortens the time that Serf keeps a failed member for which Config.Forgotten is true. Each node decides
// locally. A broadcast would leave a node that returns after a partition listed as leaving.
type reaper struct {
	forgotten func(nodeID string) bool // may be nil
	after     time.Duration
}

// ReconnectTimeout implements serf.ReconnectTimeoutOverrider.
func (r reaper) ReconnectTimeout(m *serf.Member, timeout time.Duration) time.Duration {
	if r.forgotten != nil && r.forgotten(m.Name) {
		return r.after
	}
	return timeout
}
