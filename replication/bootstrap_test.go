package replication

import "testing"

// The node that began the bootstrap collected votes, and was lost before it sent any entry.
func TestBootstrapAfterAnInterruptedElection(t *testing.T) {
	t.Parallel()
	bubble(t, 3, func(w *world) {
		var founders []Founder
		for _, n := range w.nodes {
			n.up()
			founders = append(founders, Founder{Node: n.name, Incarnation: n.host().Incarnation()})
			if err := n.group().replica.Load().log.SetTerm(2); err != nil {
				w.t.Fatal(err)
			}
			n.down()
		}
		w.nodes[1].up()
		w.nodes[2].up()
		if err := w.nodes[1].host().Bootstrap(founders); err != nil {
			w.t.Fatal(err)
		}
		if term := w.leader().group().Term().Number(); term <= 2 {
			w.t.Errorf("a leader was elected in term %d, which the replicas had already reached", term)
		}
		w.eventually("the other replica has the first configuration", func() bool {
			return len(w.nodes[2].group().Status().Members) == len(founders)
		})
	})
}
