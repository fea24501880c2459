package scenarios_test

import (
	"slices"
	"testing"

	"github.com/holdfast-mq/holdfast/ingress/jsapi"
)

func TestNothingIsSentToASubjectOnWhichAServerActs(t *testing.T) {
	t.Parallel()
	for _, reply := range []string{
		"$JS.API.STREAM.DELETE.PAY", "$JS.hub.API.STREAM.PURGE.PAY", "$JS.ACK.PAY.W.1.1.1.1.0", "$JS.FC.PAY.W.a",
		"$JS.SNAPSHOT.RESTORE.PAY.a", "$JS.EVENT.ADVISORY.API", "_GR_.aaaaaa.bbbbbb.$JS.API.STREAM.DELETE.PAY",
		"$SYS.REQ.SERVER.a.RELOAD", "$KV.CFG.key", "$O.FILES.M.a", "pay.out", "refund",
	} {
		inWorld(t, Config{}, func(t *testing.T, n *node) {
			n.CreateJobQueue(m{"allow_atomic": true, "allow_direct": true}, nil)
			n.CreateConsumer("W", nil)
			must[jsapi.StreamCreateResponse](n, "STREAM.CREATE.PAY", m{"name": "PAY", "subjects": []string{"pay.>", "refund"}})
			n.PublishJob("s.a")
			ack := n.WantJobs(1)[0].Reply
			for _, msg := range []Msg{
				{Subject: "s.b"},
				{Subject: "s.b", Header: []byte(header(jsapi.HdrBatchID, "b", jsapi.HdrBatchSeq, "1"))},
				{Subject: ack, Data: []byte("+WPI")},
				{Subject: ack, Data: []byte("+NXT")},
				{Subject: "$JS.ACK.GONE.W.1.1.1.1.0"},
				{Subject: "$JS.FC.S.W.a"},
				{Subject: "$JS.API.CONSUMER.MSG.NEXT.S.W"},
				{Subject: "$JS.API.DIRECT.GET.S", Data: []byte(`{"seq":2}`)},
				{Subject: "$JS.API.DIRECT.GET.S", Data: []byte(`{"seq":1,"batch":5}`)},
				{Subject: "$JS.API.STREAM.INFO.S"},
				{Subject: "$JS.API.JOB.INFO.S", Data: []byte(`{"seq":2}`)},
				{Subject: "$JS.API.UNKNOWN"},
			} {
				msg.Reply = reply
				n.Hub.Client.Inject(msg)
				wait()
				if got := n.Hub.Leaf.To(reply); len(got) > 0 {
					t.Fatalf("%s %s: sent %+v", msg.Subject, msg.Data, got)
				}
			}
			n.WantJobs(2) // the publish and the ack have taken effect, and the pulls have not
		})
	}
}

func TestAnyOtherInboxGetsReplies(t *testing.T) {
	t.Parallel()
	inWorld(t, Config{}, func(t *testing.T, n *node) {
		n.CreateStream(nil)
		must[jsapi.StreamCreateResponse](n, "STREAM.CREATE.AUDIT",
			m{"name": "AUDIT", "subjects": []string{"*"}, "no_ack": true})
		replied := func(reply string) bool {
			before := len(n.Hub.Leaf.To(reply))
			n.Hub.Client.Inject(Msg{Subject: "s.a", Reply: reply})
			wait()
			return len(n.Hub.Leaf.To(reply)) > before
		}
		for _, reply := range []string{"_INBOX_worker.a", "_R_.a.b", "$JSC.R.a", "$MQTT.JSA.a", "audited", "pay.out"} {
			if !replied(reply) {
				t.Errorf("no reply to %s", reply)
			}
		}
		must[jsapi.StreamCreateResponse](n, "STREAM.CREATE.PAY", m{"name": "PAY", "subjects": []string{"pay.>"}})
		if replied("pay.out") {
			t.Error("replied to the subject of a new stream")
		}
		must[jsapi.SuccessResponse](n, "STREAM.DELETE.PAY", nil)
		if !replied("pay.out") {
			t.Error("no reply to the subject of a deleted stream")
		}
	})
}

func TestDeliveryIsNeitherARequestNorAJob(t *testing.T) {
	t.Parallel()
	const ack = "$JS.ACK.O.C.1.1.1.1.0"
	inWorld(t, Config{}, func(t *testing.T, n *node) {
		n.CreateJobQueue(nil, nil)
		must[jsapi.StreamCreateResponse](n, "STREAM.CREATE.P", m{"name": "P", "subjects": []string{"p.>"}})
		n.Hub.Client.Handler("$JS.API.JOB.>")(&Msg{Subject: "$JS.API.STREAM.DELETE.P", Reply: ack})
		n.Hub.Client.Handler("$JS.ACK.*.>")(&Msg{Subject: "o", Reply: ack})
		for _, subject := range []string{"s.>", "p.>"} {
			n.Hub.Client.Handler(subject)(&Msg{Subject: "o.a", Reply: ack, Data: []byte("x")})
		}
		n.Hub.Client.Inject(Msg{Subject: "s.in", Header: []byte("NATS/1.0 100 Idle Heartbeat\r\n\r\n")})
		wait()
		stored := []uint64{n.StreamState().Msgs, must[jsapi.StreamInfoResponse](n, "STREAM.INFO.P", nil).State.Msgs}
		if !slices.Equal(stored, []uint64{0, 1}) {
			t.Errorf("the job queue and the plain stream hold %v messages, want 0 and 1", stored)
		}
		n.WantError(n.Send("$JS.API.STREAM.SNAPSHOT.P", "", `{"deliver_subject":"s.in"}`),
			jsapi.CodeSnapshotDeliverSubjectInvalid, "belongs to the stream S")
	})
}
