package scenarios_test

import (
	"strings"
	"testing"

	"github.com/holdfast-mq/holdfast/ingress/ingresstest"
	"github.com/holdfast-mq/holdfast/ingress/jsapi"
	"github.com/holdfast-mq/holdfast/ingress/plan"
	"github.com/holdfast-mq/holdfast/ingress/stream/publish"
)

func TestATaskDoesNotPassForAForgottenTenant(t *testing.T) {
	t.Parallel()
	noTenant := []string{"X-Holdfast-No-Tenant", "true"}
	coalesced := func(n *node) string {
		return n.Publish("s.billing.run", ingresstest.CoalescedHeader(2, noTenant...), ingresstest.Fields("", "x", headerLines("A", "b"), "x"))
	}
	inWorld(t, Config{}, func(t *testing.T, n *node) {
		const text = "each job needs a tenant"
		n.CreateJobQueue(m{"allow_atomic": true}, m{jsapi.MetaTenantToken: "2"})
		var inbox string
		n.Replan(func() {
			n.Publish("s.billing.run", "", "a stock publish")
			inbox = n.Publish("s.billing.run", header(noTenant...), "x")
		})
		n.WantError(inbox, jsapi.CodeBadRequest, text)
		n.WantError(n.Atomically(noTenant, nil), jsapi.CodeBadRequest, text)
		if got := n.wantEnqueued(coalesced(n), 0, 0); !strings.Contains(got.Errors[1].Description, text) {
			t.Errorf("reply %+v", got)
		}
		n.WantMessages(1, "are stored")
	})
	withHistory(t, Config{}, nil, func(t *testing.T, n *node) {
		n.PublishJob("s.billing.run", noTenant...)
		n.wantEnqueued(coalesced(n), 2, 3)
		for _, job := range n.WantJobs(1, 2, 3) {
			if strings.Contains(job.Header, noTenant[0]) {
				t.Errorf("delivered the headers %q", job.Header)
			}
		}
	})
}

func ofTenant(tenant, msgID string, kv ...string) []string {
	return append(kv, jsapi.HdrJobTenant, tenant, jsapi.HdrMsgID, msgID)
}

func TestEachTenantHasItsOwnMessageIDs(t *testing.T) {
	t.Parallel()
	for _, id := range []string{"order-1", strings.Repeat("x", 250)} {
		withHistory(t, Config{}, m{"allow_atomic": true}, func(t *testing.T, n *node) {
			n.PublishJob("s.a", jsapi.HdrMsgID, id)
			n.PublishJob("s.a", ofTenant("a", id)...)
			n.finishJobs("+ACK secret", 1, 2)
			n.PublishJob("s.a", ofTenant("b", id, hdrBatch, "parts", jsapi.HdrJobPosition, "0")...)
			got := must[jsapi.JobResultsResponse](n, "JOB.RESULTS.S", m{"batch": "parts", "tenant": "b"})
			if got.Pending != 1 || len(got.Results) != 0 {
				t.Fatalf("the batch has %+v", got)
			}
			n.WantAck(n.Atomically(ofTenant("c", id), ofTenant("d", id)), batchAck(5, 2))
			n.FailOver()
			n.wantEnqueued(n.Enqueue("s.a", "m", headerLines(ofTenant("d", id)...), headerLines(ofTenant("e", id)...)), 5, 6)
			n.wantDuplicate(1, jsapi.HdrMsgID, id)
			n.wantDuplicate(2, ofTenant("a", id)...)
			n.wantFound(id, 1, 2, 3, 4, 5, 6)
		})
	}
}

func TestMessageIDsOfTenantsSurviveAnUpgrade(t *testing.T) {
	t.Parallel()
	inWorld(t, Config{}, func(_ *testing.T, n *node) {
		n.CreateJobQueue(nil, m{jsapi.MetaTenantToken: "2"})
		n.damage(func(s *plan.Stream) { // releases before 0.5.0 stored an ID without its tenant
			s.Store("s.a", []byte(header(jsapi.HdrMsgID, "id")), []byte("x"), publish.DedupKey([]byte("id")))
		})
		n.CreateConsumer("W", nil)
		n.wantDuplicate(1, jsapi.HdrMsgID, "id")
		n.PublishJob("s.b", jsapi.HdrMsgID, "id")
		n.wantFound("id", 1, 2)
		n.finishJobs("", 1, 2)
		n.wantDuplicate(1, jsapi.HdrMsgID, "id")
		n.PublishJob("s.b", jsapi.HdrExpectedLastMsgID, "id")
	})
}

func TestAConsumerCanGetASCIIHeaders(t *testing.T) {
	t.Parallel()
	inWorld(t, Config{}, func(t *testing.T, n *node) {
		const encoded = "=?UTF-8?B?bcO8bGxlcg==?="
		n.CreateJobQueue(nil, m{jsapi.MetaTenantToken: "2"})
		n.CreateConsumer("W", m{"metadata": m{jsapi.MetaASCIIHeaders: "true"}})
		for range 2 {
			n.PublishJob("s.müller", jsapi.HdrJobKey, "müller", "Plain", "a+b 100%", "Lookalike", "=?")
		}
		job := n.WantJobs(1)[0]
		want := header(jsapi.HdrJobKey, encoded, "Plain", "a+b 100%", "Lookalike", "=?UTF-8?B?PT8=?=",
			jsapi.HdrJobTenant, encoded, "Holdfast-From-Subject", "true")
		if job.Header != want {
			t.Errorf("delivered the headers %q, want %q", job.Header, want)
		}
		n.confirm(job, "", "")
		n.WantJobs(2)
	})
}
