package scenarios_test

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
	n.killTogether(running[order[0]], running[order[1]])
	n.wantHeld(2, jsapi.JobCancelled, "")
}

// killTogether lets both jobs die before either cascade starts. The cascades end before a dead letter is stored.
func (n *node) killTogether(first, second sent) {
	n.PublishJob("s.a", hdrBatch, "other", jsapi.HdrJobDelay, "1h")
	deadPair{n}.setTarget("UPDATE", m{"max_bytes": 1})
	n.Term.Hold()
	n.Send("$JS.API.JOB.CANCEL.S", "", `{"batch":"other"}`) // its step delays the cascades
	n.Ack(first.Reply, "+TERM")
	n.Ack(second.Reply, "+TERM")
	n.Term.Release()
	deadPair{n}.setTarget("UPDATE", m{"max_bytes": -1})
	pass(10 * time.Second)
}

func (n *node) wantKeptCount(t *testing.T, want int) {
	t.Helper()
	if r := n.recount(); r.kept != want || r.problems != nil {
		t.Fatalf("%d jobs are kept, want %d; %q", r.kept, want, r.problems)
	}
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
				n.wantKeptCount(t, 3)
				end(n)
				pass(10 * time.Second)
				n.wantKeptCount(t, 0)
			})
		})
	}
}

func TestADeadJobIsNotCancelledByItsOwnCascade(t *testing.T) {
	t.Parallel()
	withHistory(t, Config{}, nil, func(t *testing.T, n *node) {
		n.PublishJob("s.order", hdrBatch, "orders")
		parent := n.wantWorkflows(1)[0]
		n.wantAnswer(parent, appending(0, cancelsChildren, "step"), "+SAVED")
		n.PublishJob("s.a", child(parent, "parcels", 0)...)
		n.confirm(n.wantWorkflows(2)[0], "+WAIT orders", "") // so the parent's cascade reaches the parent
		n.confirm(parent, "+TERM", "")
		n.wantHeld(1, jsapi.JobDead, "")
		n.wantKeptCount(t, 1)
		n.wantTree(m{}, "1 1 0", "job 2 may fail again") // it still waits for its parent
	})
}

func TestADeadJobIsNotCancelledByTheCascadeOfItsChild(t *testing.T) {
	t.Parallel()
	withHistory(t, Config{}, nil, func(t *testing.T, n *node) {
		n.PublishJob("s.order", hdrBatch, "orders")
		parent := n.wantWorkflows(1)[0]
		n.wantAnswer(parent, appending(0, cancelsChildren, "step"), "+SAVED")
		n.PublishJob("s.a", child(parent, "upper", 0)...)
		middle := n.wantWorkflows(2)[0]
		n.wantAnswer(middle, appending(0, cancelsChildren, "step"), "+SAVED")
		n.PublishJob("s.a", child(middle, "lower", 0)...)
		n.confirm(n.wantWorkflows(3)[0], "+WAIT orders", "")
		n.killTogether(parent, middle)
		n.wantHeld(1, jsapi.JobDead, "")
		n.wantKeptCount(t, 2)
		n.Call("STREAM.PURGE.D", "")
		pass(10 * time.Second)
		n.wantKeptCount(t, 0)
	})
}

func TestAKeptRootRunsItsFailureTaskOnce(t *testing.T) {
	t.Parallel()
	disturbed(t, func(t *testing.T, n *node, disturb func()) {
		n.declareUndo(nil)
		n.PublishJob("s.order")
		parent := n.wantWorkflows(1)[0]
		n.wantAnswer(parent, appending(0, cancelsChildren, mapEntry("upper", "waiting")), "+SAVED")
		n.PublishJob("s.trip", child(parent, "upper", 0)...)
		middle := n.wantWorkflows(2)[0]
		n.wantAnswer(middle, appending(0, cancelsChildren, "step"), "+SAVED")
		n.PublishJob("s.a", child(middle, "lower", 0, jsapi.HdrJobDelay, "1h")...)
		n.killTogether(middle, parent)
		disturb()

		if got := n.wantHeld(2, jsapi.JobCancelled, ""); got.KeptFor != 1 || got.FailureSeq != 5 {
			t.Fatalf("the child is %+v", got)
		}
		n.confirm(n.wantWorkflows(5)[0], "+ACK", "")
		n.wantKeptCount(t, 2)
		n.wantTree(m{}, "0 0 1", "job 2, whose failure task")
		n.wantTree(m{"force": true}, "1 2 0")
		n.wantBatch("lower", 1, 0, 0)
		n.wantWorkflows(7, 8) // job 6 has the delay of job 3
	})
}
