package cluster

import (
	"testing"

	"github.com/holdfast-mq/holdfast/discovery"
	"github.com/holdfast-mq/holdfast/node/nodetest"
)

func TestAddressesComeFromGossipFirstAndAreDroppedWithTheRecord(t *testing.T) {
	t.Parallel()
	p := NewPeers(nodetest.Settings(t))
	expect := func(when, resolved, heard string) {
		t.Helper()
		gotResolved, _ := p.Resolve("n2")
		if gotHeard, _ := p.LastHeard("n2"); gotResolved != resolved || gotHeard != heard {
			t.Errorf("%s: resolved %q and heard %q, want %q and %q", when, gotResolved, gotHeard, resolved, heard)
		}
	}
	p.SetAddress("n2", "told:1")
	p.Update([]discovery.Member{{NodeID: "n2", Status: discovery.Alive, Tags: discovery.Tags{RaftAddr: "gossip:1"}}})
	expect("alive", "gossip:1", "gossip:1")
	p.Update(nil)
	p.Retain(nil)
	expect("failed, with stale records", "told:1", "gossip:1")
	if p.Forgotten("n2") {
		t.Error("forgotten although the records may be stale")
	}
	p.Retain(map[string]bool{"n1": true})
	expect("without a record", "", "")
	if !p.Forgotten("n2") || p.Forgotten("n1") {
		t.Error("only n2 should be forgotten")
	}
}
