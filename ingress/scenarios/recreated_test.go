package scenarios_test

import (
	"strings"
	"testing"
	"time"

	"github.com/holdfast-mq/holdfast/ingress/jsapi"
	"github.com/holdfast-mq/holdfast/ingress/stream/publish"
	"github.com/holdfast-mq/holdfast/storage/record"
)

const createC = `{"stream_name":"S","config":{"durable_name":"C","ack_policy":"explicit","ack_wait":30000000000}}`

// TestLateAckOfAnEarlierStream: a worker acknowledges what it got from a stream that was
// deleted. Its successor of the same name has another message under that sequence.
func TestLateAckOfAnEarlierStream(t *testing.T) {
	t.Parallel()
	inWorld(t, Config{}, func(t *testing.T, n *node) {
		begin := func(body string) sent {
			n.CreateStream(m{"retention": "workqueue"})
			n.CreateConsumer("C", nil)
			n.WantAck(n.Publish("s.a", "", body), `{"stream":"S","seq":1}`)
			return wantSeqs(t, n, n.Pull("C", ""), 1)[0]
		}
		old := begin("old")
		must[jsapi.SuccessResponse](n, "STREAM.DELETE.S", nil)
		pass(time.Second)
		its := begin("new")
		n.Ack(old.Reply, "+ACK")
		if got := n.StreamState(); got.Msgs != 1 {
			t.Fatalf("%d messages after the ack of an earlier stream, want 1", got.Msgs)
		}
		n.Ack(its.Reply, "+ACK")
		if got := n.StreamState(); got.Msgs != 0 {
			t.Fatalf("%d messages after its own ack, want none", got.Msgs)
		}
	})
}

// TestRefusedSuccessorOfAConsumer: a consumer is deleted and created again, and the second step is
// refused and planned anew: the deleted one does not come back for it.
func TestRefusedSuccessorOfAConsumer(t *testing.T) {
	t.Parallel()
	for name, refuse := range map[string]func(*fakeTerm){
		"the creation": func(t *fakeTerm) { t.Commit(); t.Reject(record.ErrRefused) },
		"both": func(t *fakeTerm) {
			for range t.Pending() {
				t.Reject(record.ErrRefused)
			}
		},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			inWorld(t, Config{}, func(t *testing.T, n *node) {
				n.CreateStream(m{"retention": "workqueue"})
				n.CreateConsumer("C", nil)
				n.Publish("s.a", "", "x")
				n.Term.Hold()
				for range 3 {
					n.Send("$JS.API.CONSUMER.DELETE.S.C", "", "")
					n.Send("$JS.API.CONSUMER.DURABLE.CREATE.S.C", "", createC)
				}
				refuse(n.Term)
				n.Term.Release()
				pass(time.Second)
				wantSeqs(t, n, n.Pull("C", `{"batch":1,"expires":2000000000}`), 1)
				rows := 0
				err := n.Group.Store.AllConsumers(func(record.StoredConsumer) bool { rows++; return true })
				if err != nil || rows != 1 {
					t.Errorf("%d consumers are stored, want 1; %v", rows, err)
				}
			})
		})
	}
}

// TestUpdateBeforeADeletion: a stream is deleted while an update of it is on its way.
func TestUpdateBeforeADeletion(t *testing.T) {
	t.Parallel()
	inWorld(t, Config{}, func(t *testing.T, n *node) {
		n.CreateStream(nil)
		n.CreateConsumer("C", nil)
		n.Pull("C", `{"batch":5,"expires":60000000000}`)
		n.Term.Hold()
		n.Publish("s.a", "", "x")
		up := n.Send("$JS.API.STREAM.UPDATE.S", "", strings.Replace(createS, `{`, `{"max_msgs":10,`, 1))
		gone := n.Send("$JS.API.STREAM.DELETE.S", "", "")
		n.Term.Release()
		pass(time.Second)
		if body := n.Reply(up).Body; !strings.Contains(body, `"err_code":10059`) {
			t.Errorf("the update is answered with %s", body)
		}
		if body := n.Reply(gone).Body; !strings.Contains(body, `"success":true`) {
			t.Errorf("the deletion is answered with %s", body)
		}
	})
}

// TestRetriedIDIsNotCalledLost: a publish is sent again while its first copy is on its way. That one
// may be stored, so the second must not be said not to be.
func TestRetriedIDIsNotCalledLost(t *testing.T) {
	t.Parallel()
	inWorld(t, Config{}, func(t *testing.T, n *node) {
		n.CreateStream(nil)
		n.Term.Hold()
		id := header("Nats-Msg-Id", "a")
		n.Publish("s.a", id, "x") // in flight
		for range 4 {
			n.Publish("s.a", "", "y")
		}
		again := n.Publish("s.a", id, "x")
		if err := n.Group.Apply(n.Term.Take().Entry, n.Term.Number()); err != nil {
			t.Fatal(err)
		}
		n.EndTerm()
		n.WantError(again, jsapi.CodeClusterNotAvail, publish.TextUnknown)
	})
}
