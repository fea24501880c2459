package integration

import (
	"context"
	"encoding/json"
	"strings"
	"testing"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"

	"github.com/holdfast-mq/holdfast/testenv/poll"
	"github.com/holdfast-mq/holdfast/testenv/testcluster"
)

type advisory struct {
	Type, Server, Subject, Request, Response, Stream, Consumer, Leader string

	Client   struct{ Acc string }
	Replicas []jetstream.PeerInfo
}

// nextAdvisory returns the next advisory of a subscription that wanted accepts.
func nextAdvisory(t *testing.T, sub *nats.Subscription, wanted func(*advisory) bool) (a advisory) {
	t.Helper()
	for ctx := bounded(t); !wanted(&a); {
		m, err := sub.NextMsgWithContext(ctx)
		if err != nil {
			t.Fatalf("%s: %v", sub.Subject, err)
		}
		a = advisory{}
		noError(t, json.Unmarshal(m.Data, &a))
	}
	return a
}

// awaitSubscribed waits until the leader of the streams knows the subscription to API advisories, and so all earlier
// subscriptions. A flush is not enough, because a node receives subscriptions and requests on different connections.
func awaitSubscribed(t *testing.T, js jetstream.JetStream, audits *nats.Subscription) {
	t.Helper()
	newStream(t, js, jetstream.StreamConfig{Name: "PROBE", Replicas: 3})
	poll.For(t, "the first advisory", func(ctx context.Context) error {
		if _, err := js.Stream(ctx, "PROBE"); err != nil {
			return err
		}
		_, err := audits.NextMsg(0)
		return err
	})
	noError(t, js.DeleteStream(bounded(t), "PROBE"))
}

func TestRequestsAndElectionsAreReported(t *testing.T) {
	t.Parallel()
	c := testcluster.Start(t, 3, testcluster.Options{})
	js := clients(t, c)[0]
	subscribe := func(subject string) *nats.Subscription {
		sub, err := js.Conn().SubscribeSync("$JS.EVENT.ADVISORY." + subject)
		noError(t, err)
		return sub
	}
	streams, consumers, audits := subscribe("*.LEADER_ELECTED.*"), subscribe("CONSUMER.LEADER_ELECTED.Q.c"), subscribe("API")
	awaitSubscribed(t, js, audits)
	queue(t, c.Nodes[0], 3)
	a := nextAdvisory(t, audits, func(a *advisory) bool { return a.Subject == "$JS.API.STREAM.CREATE.Q" })
	if a.Type != "io.nats.jetstream.advisory.v1.api_audit" || a.Server == "" || a.Client.Acc != "$G" ||
		!strings.Contains(a.Request, `"name":"Q"`) || !strings.Contains(a.Response, "stream_create_response") {
		t.Errorf("the advisory of the create is %+v", a)
	}
	nextAdvisory(t, streams, func(a *advisory) bool { return a.Stream == "Q" })

	testcluster.Publish(t, js, "q.x", "secret")
	apiGet := "$JS.API.STREAM.MSG.GET.Q"
	_, err := js.Conn().RequestWithContext(bounded(t), apiGet, []byte(`{"seq":1}`))
	noError(t, err)
	group := func() *jetstream.ClusterInfo {
		s, err := js.Stream(bounded(t), "Q")
		noError(t, err)
		return s.CachedInfo().Cluster
	}
	before := group()
	nextAdvisory(t, audits, func(a *advisory) bool {
		if a.Subject == apiGet {
			t.Errorf("an advisory has a stored message: %+v", a)
		}
		return a.Subject == "$JS.API.STREAM.INFO.Q"
	})

	// A step-down with an unknown outcome may have happened, and a second one could bring the first leader back.
	poll.For(t, "another leader", func(ctx context.Context) error {
		if group().Leader != before.Leader {
			return nil
		}
		reply, err := apiCall("STREAM.LEADER.STEPDOWN.Q").send(ctx, js.Conn())
		if err == nil && reply.Error != nil {
			return reply.Error
		}
		return err
	})
	for kind, sub := range map[string]*nats.Subscription{"stream": streams, "consumer": consumers} {
		a := nextAdvisory(t, sub, func(a *advisory) bool { return a.Leader != "" && a.Leader != before.Leader })
		if a.Type != "io.nats.jetstream.advisory.v1."+kind+"_leader_elected" || a.Stream != "Q" || len(a.Replicas) != 2 ||
			(a.Consumer == "c") != (kind == "consumer") {
			t.Errorf("the advisory of the %s is %+v", kind, a)
		}
	}
	if after := group(); after.RaftGroup != "1" || before.LeaderSince == nil || after.LeaderSince == nil ||
		!after.LeaderSince.After(*before.LeaderSince) {
		t.Errorf("the stream's group was %+v, and is %+v", before, after)
	}
}
