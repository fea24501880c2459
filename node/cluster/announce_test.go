package cluster

import (
	"slices"
	"testing"
	"testing/synctest"
	"time"
)

func TestAnnouncementsYieldToLaterTermsAndExpire(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		var s leads
		announce := func(node string, term uint64) {
			s.put(receivedLead{lead: lead{Group: 7, Term: term, Full: true}, node: node, at: time.Now()})
		}
		want := func(node string) {
			t.Helper()
			l, ok := s.get(7)
			wrongNode := ok && l.node != node
			if ok != (node != "") || wrongNode || slices.Contains(s.fullGroups(), 7) != ok {
				t.Errorf("got %+v, %v; want %q", l, ok, node)
			}
		}
		want("")
		announce("a", 1)
		announce("b", 2)
		announce("a", 1)
		want("b")
		<-time.After(leadLife)
		want("")
	})
}
