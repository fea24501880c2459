package scenarios_test

import (
	"testing"

	"github.com/holdfast-mq/holdfast/ingress/jsapi"
)

// shareChild lets the workflows 1 and 2 publish the child 3, and suspends the second on it. It returns the runs of the first
// parent and of the child.
func (n *node) shareChild(option string) (first, shared sent) {
	n.T.Helper()
	n.PublishJob("s.trip")
	n.PublishJob("s.trip")
	parents := n.wantWorkflows(1, 2)
	for _, parent := range parents {
		n.wantAnswer(parent, appending(0, option, "map"), "+SAVED")
	}
	n.PublishJob("s.a", child(parents[0], "first", 0, jsapi.HdrJobID, "shared")...)
	n.wantDuplicate(3, child(parents[1], "second", 0, jsapi.HdrJobID, "shared")...)
	n.confirm(parents[1], awaiting(`{"name":"map","batch":"second"}`), "")
	return parents[0], n.wantWorkflows(3)[0]
}

func TestASharedChildOutlastsEveryEndOfItsFirstParent(t *testing.T) {
	t.Parallel()
	cancel := func(n *node, _ sent) { n.jobCall("CANCEL", m{"seq": 1, "children": true}) }
	for name, c := range map[string]struct {
		option string
		end    func(*node, sent)
	}{
		"success":            {cancelsChildren, func(n *node, job sent) { n.confirm(job, "+DONE {}", "") }},
		"death":              {cancelsChildren, func(n *node, job sent) { n.confirm(job, "+TERM", "") }},
		"cancel":             {cancelsChildren, cancel},
		"cancel of a keeper": {"", cancel},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			disturbed(t, func(_ *testing.T, n *node, disturb func()) {
				first, shared := n.shareChild(c.option)
				n.PublishJob("s.a", child(first, "first", 1, jsapi.HdrJobDelay, "1h")...)
				n.PublishJob("s.a", child(shared, "below", 0)...)
				n.confirm(shared, "+WAIT below", "")
				c.end(n, first)
				disturb()
				n.wantHeld(4, jsapi.JobCancelled, "")
				n.confirm(n.wantWorkflows(5)[0], "+ACK", "")
				n.confirm(n.wantWorkflows(3)[0], "+ACK report", "")
				n.wantWorkflows(2)
				n.wantResults("second", 0, "0 3 done report")
			})
		})
	}
}

func TestASharedChildIsCancelledWithItsLastParent(t *testing.T) {
	t.Parallel()
	for _, option := range []string{cancelsChildren, ""} {
		for _, order := range [][2]int{{1, 2}, {2, 1}} {
			withHistory(t, Config{}, nil, func(_ *testing.T, n *node) {
				n.shareChild(option)
				n.jobCall("CANCEL", m{"seq": order[0], "children": true})
				n.wantHeld(3, jsapi.JobRunning, "")
				n.jobCall("CANCEL", m{"seq": order[1], "children": true})
				n.wantHeld(3, jsapi.JobCancelled, "")
			})
		}
	}
}

func TestASharedChildIsRedrivenWithItsRemainingParent(t *testing.T) {
	t.Parallel()
	withHistory(t, Config{}, nil, func(_ *testing.T, n *node) {
		first, shared := n.shareChild(cancelsChildren)
		n.confirm(first, "+DONE {}", "")
		n.confirm(shared, "+TERM", "")
		n.confirm(n.wantWorkflows(2)[0], "+TERM", "")
		n.wantRedrive(m{}, 2, jsapi.RedriveSkips{})
		n.confirm(n.wantWorkflows(4, 5)[0], "+ACK report", "")
		n.wantResults("second", 0, "0 4 done report")
	})
}

func TestAChildThatOnlyDescendantsShareEndsWithTheirAncestor(t *testing.T) {
	t.Parallel()
	for _, end := range []string{"+DONE {}", "+TERM"} {
		withHistory(t, Config{}, nil, func(_ *testing.T, n *node) {
			n.PublishJob("s.trip")
			root := n.wantWorkflows(1)[0]
			n.wantAnswer(root, appending(0, cancelsChildren, "map"), "+SAVED")
			n.PublishJob("s.a", child(root, "first", 0, jsapi.HdrJobID, "shared", jsapi.HdrJobDelay, "1h")...)
			n.PublishJob("s.a", child(root, "first", 1)...)
			middle := n.wantWorkflows(3)[0]
			n.wantDuplicate(2, child(middle, "second", 0, jsapi.HdrJobID, "shared")...)
			n.confirm(middle, "+WAIT second", "")
			n.confirm(root, end, "")
			n.wantHeld(2, jsapi.JobCancelled, "")
			n.wantHeld(3, jsapi.JobCancelled, "")
		})
	}
}
