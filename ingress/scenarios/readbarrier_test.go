package scenarios_test

import (
	"strings"
	"testing"
	"time"
)

func TestReadsWaitForPublishesWithoutAReplySubject(t *testing.T) {
	t.Parallel()
	inWorld(t, Config{}, func(t *testing.T, n *node) {
		n.CreateStream(m{"allow_direct": true})
		n.CreateConsumer("C", nil)
		n.Term.Hold()
		for range 3 {
			n.Hub.Client.Inject(Msg{Subject: "s.a", Data: []byte("stored")})
		}
		want := map[string]string{
			n.Send("$JS.API.STREAM.INFO.S", "", ""):             `"messages":3`,
			n.Send("$JS.API.CONSUMER.INFO.S.C", "", ""):         `"num_pending":3`,
			n.Send("$JS.API.STREAM.MSG.GET.S", "", `{"seq":3}`): `"seq":3`,
			n.Send("$JS.API.DIRECT.GET.S", "", `{"seq":3}`):     "stored",
		}
		n.Term.Release()
		for inbox, text := range want {
			if got := n.Reply(inbox).Body; !strings.Contains(got, text) {
				t.Errorf("got %s, want %s", got, text)
			}
		}
		n.Term.Hold()
		n.Publish("s.a", "", "") // its client can wait for the PubAck
		if got := n.StreamState().Msgs; got != 3 {
			t.Errorf("%d messages, want 3", got)
		}
	})
}

func TestAReadDoesNotWaitLongForAStalledPublish(t *testing.T) {
	t.Parallel()
	inWorld(t, Config{}, func(t *testing.T, n *node) {
		n.CreateStream(nil)
		n.Term.Hold()
		n.Hub.Client.Inject(Msg{Subject: "s.a"})
		inbox := n.Send("$JS.API.STREAM.INFO.S", "", "")
		n.WantNoReply(inbox, "the publish is not committed")
		pass(maxBarrierWait + time.Second)
		n.Term.Release()
		if got := n.Reply(inbox).Body; !strings.Contains(got, `"messages":0`) {
			t.Errorf("got %s", got)
		}
	})
}

func TestTheNextLeaderAnswersAWaitingRead(t *testing.T) {
	t.Parallel()
	inWorld(t, Config{}, func(t *testing.T, n *node) {
		n.CreateStream(nil)
		n.Term.Hold()
		n.Hub.Client.Inject(Msg{Subject: "s.a"})
		inbox := n.Send("$JS.API.STREAM.INFO.S", "", "")
		n.FailOver()
		pass(time.Second)
		if got := n.Reply(inbox).Body; !strings.Contains(got, `"state":`) {
			t.Errorf("got %s", got)
		}
	})
}
