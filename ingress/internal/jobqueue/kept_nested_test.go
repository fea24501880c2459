package jobqueue_test

import (
	"fmt"
	"testing"
	"time"

	"github.com/holdfast-mq/holdfast/ingress/jsapi"
)

// killParentAndChild lets the workflow 1 and its child 2 die together, so that the child is cancelled before it has a dead
// letter. The child has the children 3, from before its restart, and 4.
func (n *node) killParentAndChild(order [2]int) {
	n.PublishJob("s.order")
	parent := n.wantWorkflows(1)[0]
	n.wantAnswer(parent, appending(0, cancelsChildren, mapEntry("upper", "waiting")), "+SAVED")
	n.PublishJob("s.a", child(parent, "upper", 0)...)
	middle := n.wantWorkflows(2)[0]
	n.wantAnswer(middle, appending(0, cancelsChildren, "step"), "+SAVED")
	n.PublishJob("s.a", child(middle, "earlier", 0, jsapi.HdrJobDelay, "1h")...)
	n.confirm(middle, "+RESTART {}", "")
	middle = n.wantWorkflows(2)[0]
	n.PublishJob("s.a", child(middle, "lower", 0, jsapi.HdrJobDelay, "1h")...)

	running := map[int]sent{1: parent, 2: middle}
	n.Term.Hold()
	for _, seq := range order {
		n.Ack(running[seq].Reply, "+TERM")
	}
	n.Term.Release()
	n.wantHeld(2, jsapi.JobCancelled, "")
}

func TestARedriveContinuesTheChildrenOfAChildThatDiedWithItsParent(t *testing.T) {
	t.Parallel()
	for _, order := range [][2]int{{1, 2}, {2, 1}} {
		t.Run(fmt.Sprint(order), func(t *testing.T) {
			t.Parallel()
			disturbed(t, func(t *testing.T, n *node, disturb func()) {
				n.killParentAndChild(order)
				disturb()
				pass(time.Minute)
				for seq := 2; seq <= 4; seq++ {
					if got := n.jobCall("INFO", m{"seq": seq}); got.KeptFor != 1 {
						t.Errorf("job %d is kept for job %d", seq, got.KeptFor)
					}
				}
				n.wantTree(m{}, "1 3 0")
				n.wantBatch("earlier", 1, 0, 0)
				n.wantBatch("lower", 1, 0, 0)
			})
		})
	}
}

func TestTheChildrenOfAKeptJobAreDroppedWithIt(t *testing.T) {
	t.Parallel()
	for name, end := range map[string]func(*node){
		"purge of the letters": func(n *node) { n.Call("STREAM.PURGE.D", "") },
		"cancel":               func(n *node) { must[jsapi.Response](n, "JOB.CANCEL.S", m{"seq": 2}) },
		"restart":              func(n *node) { n.wantTree(m{"restart": true}, "1 0 0") },
		"forgotten map":        func(n *node) { n.wantTree(m{"forget": []string{"upper"}}, "1 0 0") },
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			withHistory(t, Config{}, nil, func(t *testing.T, n *node) {
				n.killParentAndChild([2]int{2, 1})
				pass(time.Minute)
				if kept := n.recount().kept; kept != 3 {
					t.Fatalf("%d jobs are kept", kept)
				}
				end(n)
				pass(10 * time.Second)
				if r := n.recount(); r.kept != 0 || r.problems != nil {
					t.Fatalf("%d jobs are kept; %q", r.kept, r.problems)
				}
			})
		})
	}
}

func TestAJobIsNotKeptForItself(t *testing.T) {
	t.Parallel()
	withHistory(t, Config{}, nil, func(t *testing.T, n *node) {
		n.PublishJob("s.order", hdrBatch, "orders")
		parent := n.wantWorkflows(1)[0]
		n.wantAnswer(parent, appending(0, cancelsChildren, "step"), "+SAVED")
		n.PublishJob("s.a", child(parent, "parcels", 0)...)
		n.confirm(n.wantWorkflows(2)[0], "+WAIT orders", "") // so the parent's cascade reaches the parent
		n.confirm(parent, "+TERM", "")
		if got := n.jobCall("INFO", m{"seq": 1}); got.KeptFor != 0 {
			t.Fatalf("the parent is %+v", got)
		}
		n.Call("STREAM.PURGE.D", "")
		pass(10 * time.Second)
		if r := n.recount(); r.kept != 0 || r.problems != nil {
			t.Fatalf("%d jobs are kept; %q", r.kept, r.problems)
		}
	})
}
