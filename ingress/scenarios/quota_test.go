package scenarios_test

import (
	"context"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/holdfast-mq/holdfast/ingress"
	"github.com/holdfast-mq/holdfast/ingress/engine/request"
	"github.com/holdfast-mq/holdfast/ingress/ingresstest"
	"github.com/holdfast-mq/holdfast/ingress/jsapi"
	"github.com/holdfast-mq/holdfast/storage/record"
)

func TestFreedSpaceIsUsableAtOnce(t *testing.T) {
	t.Parallel()
	inWorld(t, Config{Quotas: maxFile(300)}, func(_ *testing.T, n *node) {
		n.CreateStream(m{"retention": "workqueue", "max_age": time.Second})
		n.WantSpaceFor(3)
		n.CreateConsumer("C", nil)
		n.Ack(n.Deliveries(n.Pull("C", `{"batch":1}`))[0].Reply, "+ACK")
		n.WantSpaceFor(1)
		must[jsapi.SuccessResponse](n, "STREAM.MSG.DELETE.S", m{"seq": 2})
		n.WantSpaceFor(1)
		must[jsapi.PurgeResponse](n, "STREAM.PURGE.S", m{"keep": 1})
		n.WantSpaceFor(2)
		pass(3 * time.Second)
		n.WantSpaceFor(3)
		must[jsapi.SuccessResponse](n, "STREAM.DELETE.S", nil)
		n.CreateStream(nil)
		n.WantSpaceFor(3)
	})
}

func TestQuotaCountsMessagesInFlightAndSurvivesARebuild(t *testing.T) {
	t.Parallel()
	inWorld(t, Config{Quotas: maxFile(200)}, func(_ *testing.T, n *node) {
		n.CreateStream(nil)
		n.Term.Hold()
		var inboxes []string
		for range 3 {
			inboxes = append(inboxes, n.Publish("s.a", "", ingresstest.HundredBytes))
		}
		n.Term.Reject(record.ErrRefused)
		n.Term.Release()
		n.WantAck(inboxes[0], `{"stream":"S","seq":1}`)
		n.WantAck(inboxes[1], `{"stream":"S","seq":2}`)
		n.WantError(inboxes[2], jsapi.CodeAccountResourcesExceeded, "")
		n.WantSpaceFor(0)
	})
}

func TestQuotaSetLaterCountsStreamsThatAreNotLoaded(t *testing.T) {
	t.Parallel()
	inWorld(t, Config{}, func(_ *testing.T, n *node) {
		must[jsapi.StreamCreateResponse](n, "STREAM.CREATE.T", m{"name": "T", "subjects": []string{"t.a"}})
		n.CreateStream(nil)
		n.Publish("t.a", "", ingresstest.HundredBytes)
		n.EndTerm()
		n.Lead()
		n.Server.SetQuotas(maxFile(200))
		n.WantSpaceFor(1)
		n.Server.SetQuotas(nil)
		n.Publish("t.a", "", ingresstest.HundredBytes)
		n.Publish("s.a", "", ingresstest.HundredBytes)
		n.Server.SetQuotas(maxFile(500))
		n.WantSpaceFor(1)
	})
}

func TestCreateUnderAQuotaWaitsForEveryGroup(t *testing.T) {
	t.Parallel()
	var leaderless atomic.Bool
	cfg := Config{Quotas: maxFile(200), ReadIndex: func(context.Context, uint32) error {
		if leaderless.Load() {
			return record.ErrNotLeader
		}
		return nil
	}}
	inWorld(t, cfg, func(t *testing.T, n *node) {
		leaderless.Store(true)
		inbox := n.Send("$JS.API.STREAM.CREATE.S", "", `{"name":"S"}`)
		pass(ingress.DefaultHoldFor)
		n.WantError(inbox, jsapi.CodeClusterNotAvail, "")
		inbox = n.Send("$JS.API.STREAM.CREATE.S", "", `{"name":"S"}`)
		n.WantNoReply(inbox, "the reservations are not known")
		leaderless.Store(false)
		pass(request.RetryEvery)
		if got := n.Reply(inbox).Body; !strings.Contains(got, `"did_create":true`) {
			t.Fatal(got)
		}
	})
}
