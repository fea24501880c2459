package ingress

import (
	"strings"
	"testing"
	"time"
)

func TestReadsWaitForPublishesWithoutAReplySubject(t *testing.T) {
	t.Parallel()
	inWorld(t, Config{}, func(t *testing.T, n *node) {
		n.stream(m{"allow_direct": true})
		n.consumer("C", nil)
		n.term.hold()
		for range 3 {
			n.hub.conn.inject(Msg{Subject: "s.a", Data: []byte("stored")})
		}
		want := map[string]string{
			n.send("$JS.API.STREAM.INFO.S", "", ""):             `"messages":3`,
			n.send("$JS.API.CONSUMER.INFO.S.C", "", ""):         `"num_pending":3`,
			n.send("$JS.API.STREAM.MSG.GET.S", "", `{"seq":3}`): `"seq":3`,
			n.send("$JS.API.DIRECT.GET.S", "", `{"seq":3}`):     "stored",
		}
		n.term.release()
		for inbox, text := range want {
			if got := n.answer(inbox).body; !strings.Contains(got, text) {
				t.Errorf("got %s, want %s", got, text)
			}
		}
		n.term.hold()
		n.publish("s.a", "", "") // its client can wait for the PubAck
		if got := n.state().Msgs; got != 3 {
			t.Errorf("%d messages, want 3", got)
		}
	})
}

func TestAReadDoesNotWaitLongForAStalledPublish(t *testing.T) {
	t.Parallel()
	inWorld(t, Config{}, func(t *testing.T, n *node) {
		n.stream(nil)
		n.term.hold()
		n.hub.conn.inject(Msg{Subject: "s.a"})
		inbox := n.send("$JS.API.STREAM.INFO.S", "", "")
		n.silent(inbox, "the publish is not committed")
		pass(maxBarrierWait + time.Second)
		n.term.release()
		if got := n.answer(inbox).body; !strings.Contains(got, `"messages":0`) {
			t.Errorf("got %s", got)
		}
	})
}

func TestTheNextLeaderAnswersAWaitingRead(t *testing.T) {
	t.Parallel()
	inWorld(t, Config{}, func(t *testing.T, n *node) {
		n.stream(nil)
		n.term.hold()
		n.hub.conn.inject(Msg{Subject: "s.a"})
		inbox := n.send("$JS.API.STREAM.INFO.S", "", "")
		n.failOver()
		pass(time.Second)
		if got := n.answer(inbox).body; !strings.Contains(got, `"state":`) {
			t.Errorf("got %s", got)
		}
	})
}
