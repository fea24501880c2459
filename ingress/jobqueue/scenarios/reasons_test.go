package scenarios_test

import (
	"encoding/json"
	"strings"
	"testing"

	"github.com/holdfast-mq/holdfast/ingress/ingresstest"
	"github.com/holdfast-mq/holdfast/ingress/jsapi"
)

// wantReason checks the error of a reply, or else that of its first rejected job.
func (n *node) wantReason(inbox string, code jsapi.ErrCode, reason, phrase string) {
	n.T.Helper()
	var reply struct {
		Error  jsapi.Error   `json:"error"`
		Errors []jsapi.Error `json:"errors"`
	}
	body := n.Reply(inbox).Body
	if err := json.Unmarshal([]byte(body), &reply); err != nil {
		n.T.Fatal(err)
	}
	got := append(reply.Errors, reply.Error)[0]
	unexpectedReason := reason == "" && strings.Contains(body, `"reason"`)
	if got.ErrCode != code || got.Reason != reason || !strings.Contains(got.Description, phrase) ||
		unexpectedReason {
		n.T.Errorf("replied %s, want error %d with the reason %q and the phrase %q", body, code, reason, phrase)
	}
}

// Libraries and commands classify errors by these reasons.
// The restore tests of cmd/holdfast cover lost_in_restore.
func TestErrorsKeepTheirReasons(t *testing.T) {
	t.Parallel()
	const bad, badJSON = jsapi.CodeBadRequest, jsapi.CodeInvalidJSON
	withHistory(t, Config{}, nil, func(_ *testing.T, n *node) {
		n.wantReason(n.Send("$JS.API.JOB.INFO.s", "", `{"seq":1}`), jsapi.CodeStreamNotFound, "queue_case", "differs only in case")
		n.wantReason(n.Send("$JS.API.JOB.DECLARE.s", "", "{}"), jsapi.CodeStreamSubjectOverlap, "queue_case", "differs only in case")
		n.wantReason(n.sendJobCall("INFO", `{"task":"a","unique":"u"}`), jsapi.CodeNoMessageFound, "unique_not_held", " unique name")
		n.wantReason(n.sendJobCall("INFO", `{"id":"lease lost: unique name"}`), jsapi.CodeNoMessageFound, "", "has the ID")
		n.wantReason(n.sendJobCall("INFO", `{"later":1}`), badJSON, "unsupported", `unknown field "later"`)
		n.wantReason(n.Send(redriveS, "", `{"later":1}`), badJSON, "unsupported", `unknown field "later"`)
		n.wantReason(n.sendJobCall("LIST", `{"view":"later"}`), bad, "unsupported", `invalid "view"`)
		n.wantReason(n.sendJobCall("LATER", "{}"), bad, "unsupported", "not supported by this version")

		n.wantReason(n.Publish("s.a", ingresstest.CoalescedHeader(0), ""), bad, "", "coalesced message needs one header Holdfast-Jobs")

		n.PublishJob("s.parent")
		parent := n.WantJobs(1)[0]
		n.confirm(parent, "+ACK", "")
		for range 2 { // the second reply comes from the stored outcomes
			n.wantReason(n.Enqueue("s.child", "m", "", headerLines(hdrParent, parent.Reply)), bad, "lease_lost", "lease lost")
		}

		// Stock clients send these.
		n.wantReason(n.Publish("s.child", header(hdrParent, parent.Reply), ""), bad, "", "lease lost")
		n.wantReason(n.Send("$JS.API.STREAM.INFO.S", "", `{"later":1}`), badJSON, "", `unknown field "later"`)
	})
	inWorld(t, Config{}, func(_ *testing.T, n *node) {
		n.CreateJobQueue(nil, m{jsapi.MetaTenantToken: "2"})
		noTenant := ingresstest.CoalescedHeader(1, "X-Holdfast-No-Tenant", "true")
		n.wantReason(n.Publish("s.billing.run", noTenant, ingresstest.Fields("", "x")), bad,
			"tenant_required", "so each job needs a tenant")
	})
}
