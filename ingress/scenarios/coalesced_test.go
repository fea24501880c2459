package scenarios_test

import (
	"cmp"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/holdfast-mq/holdfast/ingress/ingresstest"
	"github.com/holdfast-mq/holdfast/ingress/jsapi"
)

const coalescedPull = `{"batch":3,"holdfast_coalesce":true}`

func TestACoalescedDeliveryThatReachedNobodyIsTakenBack(t *testing.T) {
	t.Parallel()
	for received, want := range [][]uint64{{1, 2, 3}, nil} {
		r := &fakeReceivers{}
		inWorld(t, Config{Receivers: r}, func(_ *testing.T, n *node) {
			n.CreateJobQueue(nil, nil)
			n.CreateConsumer("C", m{"max_deliver": 1})
			n.fill(3)
			r.end(n.Pull("C", coalescedPull), uint64(received))
			pass(time.Second)
			n.wantFirstAttempts(want...)
		})
	}
}

func TestTransferPassesCoalescedMessagesOn(t *testing.T) {
	t.Parallel()
	to := &directSuccessor{}
	inTransferTo(t, to, func(t *testing.T, x *transferTest) {
		to.srv = x.next.Server
		x.old.Call("STREAM.DELETE.S", "")
		x.old.CreateJobQueue(nil, nil)
		x.old.CreateConsumer("C", nil)
		first := x.old.Reply(x.old.Enqueue("s.a", "first", "", "")).Body
		jobs := x.old.UnpackJobs(x.old.Reply(x.old.Pull("C", coalescedPull)))
		pass(time.Second)
		x.start()
		repeated, parked := x.old.Enqueue("s.a", "first", "", ""), x.old.Enqueue("s.a", "second", "", "")
		replies := x.old.SendReplies("C", jobs[0].Reply, "", "+ACK", jobs[1].Reply, "", "+ACK")
		x.stepDown()
		x.next.Lead()
		pass(2 * routeGrace)
		for _, m := range x.old.Hub.Client.Forwarded() {
			x.next.Hub.Client.Inject(m)
		}
		wait()
		x.next.WantAck(repeated, first)
		x.next.WantAck(parked, strings.Replace(first, "[1,2]", "[3,4]", 1))
		if got := x.next.Unpack(x.next.Reply(replies), 1); !slices.Equal(got, []string{"", ""}) {
			t.Errorf("answered %q", got)
		}
		x.next.WantMessages(2, "after two of four jobs were acknowledged")
	})
}

func TestACoalescedMessageIsRecognizedAfterAMove(t *testing.T) {
	t.Parallel()
	inMoveWorld(t, nil, func(w *moveWorld) {
		w.create("S", m{"retention": "workqueue", "metadata": m{jsapi.MetaJobs: "true"}})
		var queueID string
		wantReply := func(want string) {
			block := ingresstest.CoalescedHeader(2, jsapi.HdrMsgID, "m")
			got, _ := w.request("s.a", block, ingresstest.Fields("", "a", "", "b"), time.Second)
			outcomes, id, _ := strings.Cut(string(got.Data), `,"queue_id":`)
			queueID = cmp.Or(queueID, id)
			if outcomes+"}" != want || id != queueID {
				w.t.Fatalf("replied %s, want %s and the queue ID %s", got.Data, want, queueID)
			}
		}
		wantReply(`{"stream":"S","seqs":[1,2]}`)
		w.mustMove("S")
		wantReply(`{"stream":"S","seqs":[1,2]}`)
		pass(4 * time.Minute)
		wantReply(`{"stream":"S","seqs":[3,4]}`)
	})
}
