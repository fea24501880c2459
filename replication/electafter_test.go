package replication

import (
	"testing"
	"time"
)

func TestElectAfterDelaysAFailoverButNotTheFirstElection(t *testing.T) {
	t.Parallel()
	const electAfter = 10 * time.Second
	bubble(t, 3, func(w *world) {
		w.tune = func(c *Config) { c.ElectAfter = electAfter }
		began := time.Now()
		w.found()
		w.put("first")
		if took := time.Since(began); took >= electAfter/2 {
			w.t.Errorf("the first write took %v", took)
		}
		old := w.leader()
		raft := old.group().instance.Load().raft
		term := raft.CurrentTerm()
		w.fabric.Isolate(old.name, w.others(old)...)
		w.pause(electAfter / 2)
		if !old.group().instance.Load().transport.LeaseValid(term) {
			w.t.Error("a short partition ended the lease")
		}
		w.fabric.Rejoin(old.name, w.others(old)...)
		w.pause(2 * electAfter)
		if w.leader() != old || raft.CurrentTerm() != term {
			w.t.Error("a short partition caused an election")
		}
		old.down()
		w.put("after a failover")
	})
}
