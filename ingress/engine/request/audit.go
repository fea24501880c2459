package request

import (
	"strings"
	"time"

	"github.com/holdfast-mq/holdfast/ingress/accounts/trail"
	"github.com/holdfast-mq/holdfast/ingress/jsapi"
	"github.com/holdfast-mq/holdfast/ingress/stream/leader"
)

// auditShare is the ratio of the largest message to the longest text in an audit advisory. There are two texts, and JSON
// may take six bytes for one.
const auditShare = 16

// audit publishes the advisory of an answered request, if anybody may listen. It leaves out the requests that carry
// messages or jobs, whose payloads a subscriber to advisories may have no permission to read.
func (c *Call) audit(response []byte) {
	a := c.Account
	if !a.Interest(jsapi.SubjectAPIAudit, time.Time{}) || c.Msg.Subject == "" ||
		c.Req.Verb == jsapi.VerbStreamMsgGet || strings.Contains(c.Msg.Subject, ".API.JOB.") {
		return
	}
	limit, _ := a.ReplyLimit()
	clip := func(text []byte) string { return string(text[:min(len(text), limit/auditShare)]) }
	a.Advise(jsapi.SubjectAPIAudit, &jsapi.APIAuditAdvisory{
		Event: leader.Event(jsapi.AdvisoryAPIAudit), Server: a.Node(), Client: &jsapi.ClientInfo{Account: a.Name},
		Subject: c.Msg.Subject, Request: clip(c.Msg.Data), Response: clip(response),
	})
}

// recordInTrail logs an answered request if it was destructive.
func (c *Call) recordInTrail(response []byte) {
	if trail.Covers(c.Req.Verb, c.Msg.Data) {
		c.Account.Trail.Record(&trail.Request{
			Request: c.Req, Account: c.Account.Name, Inbox: c.Msg.Reply, Body: c.Msg.Data, Reply: response, Target: c.Target,
		})
	}
}
