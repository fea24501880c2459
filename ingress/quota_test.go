package ingress

import (
	"context"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/holdfast-mq/holdfast/ingress/internal/request"
	"github.com/holdfast-mq/holdfast/ingress/jsapi"
	"github.com/holdfast-mq/holdfast/storage/record"
)

// hundredBytes is a payload that counts 100 bytes on the subject s.a.
var hundredBytes = strings.Repeat("x", 100-30-len("s.a"))

func maxFile(bytes int64) *Quotas {
	a := jsapi.Unlimited()
	a.MaxStore = bytes
	return &Quotas{MaxStore: -1, MaxMemory: -1, Accounts: map[string]jsapi.AccountLimits{"A": a}}
}

// wantRoom checks that exactly that many more messages of 100 bytes are stored.
func (n *node) wantRoom(messages int) {
	n.w.t.Helper()
	for i := range messages {
		if got := n.answer(n.publish("s.a", "", hundredBytes)).body; strings.Contains(got, "error") {
			n.w.t.Fatalf("message %d of %d: %s", i+1, messages, got)
		}
	}
	n.wantError(n.publish("s.a", "", hundredBytes), jsapi.CodeAccountResourcesExceeded, "resource limits exceeded")
}

func TestFreedSpaceIsUsableAtOnce(t *testing.T) {
	t.Parallel()
	inWorld(t, Config{Quotas: maxFile(300)}, func(_ *testing.T, n *node) {
		n.stream(m{"retention": "workqueue", "max_age": time.Second})
		n.wantRoom(3)
		n.consumer("C", nil)
		n.ack(n.deliveries(n.pull("C", `{"batch":1}`))[0].reply, "+ACK")
		n.wantRoom(1)
		must[jsapi.SuccessResponse](n, "STREAM.MSG.DELETE.S", m{"seq": 2})
		n.wantRoom(1)
		must[jsapi.PurgeResponse](n, "STREAM.PURGE.S", m{"keep": 1})
		n.wantRoom(2)
		pass(3 * time.Second)
		n.wantRoom(3)
		must[jsapi.SuccessResponse](n, "STREAM.DELETE.S", nil)
		n.stream(nil)
		n.wantRoom(3)
	})
}

func TestQuotaCountsMessagesInFlightAndSurvivesARebuild(t *testing.T) {
	t.Parallel()
	inWorld(t, Config{Quotas: maxFile(200)}, func(_ *testing.T, n *node) {
		n.stream(nil)
		n.term.hold()
		var inboxes []string
		for range 3 {
			inboxes = append(inboxes, n.publish("s.a", "", hundredBytes))
		}
		n.term.refuse(record.ErrRefused)
		n.term.release()
		n.wantAck(inboxes[0], `{"stream":"S","seq":1}`)
		n.wantAck(inboxes[1], `{"stream":"S","seq":2}`)
		n.wantError(inboxes[2], jsapi.CodeAccountResourcesExceeded, "")
		n.wantRoom(0)
	})
}

func TestQuotaSetLaterCountsStreamsThatAreNotLoaded(t *testing.T) {
	t.Parallel()
	inWorld(t, Config{}, func(_ *testing.T, n *node) {
		must[jsapi.StreamCreateResponse](n, "STREAM.CREATE.T", m{"name": "T", "subjects": []string{"t.a"}})
		n.stream(nil)
		n.publish("t.a", "", hundredBytes)
		n.endTerm()
		n.lead()
		n.srv.SetQuotas(maxFile(200))
		n.wantRoom(1)
		n.srv.SetQuotas(nil)
		n.publish("t.a", "", hundredBytes)
		n.publish("s.a", "", hundredBytes)
		n.srv.SetQuotas(maxFile(500))
		n.wantRoom(1)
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
		inbox := n.send("$JS.API.STREAM.CREATE.S", "", `{"name":"S"}`)
		pass(DefaultHoldFor)
		n.wantError(inbox, jsapi.CodeClusterNotAvail, "")
		inbox = n.send("$JS.API.STREAM.CREATE.S", "", `{"name":"S"}`)
		n.silent(inbox, "the reservations are not known")
		leaderless.Store(false)
		pass(request.RetryEvery)
		if got := n.answer(inbox).body; !strings.Contains(got, `"did_create":true`) {
			t.Fatal(got)
		}
	})
}
