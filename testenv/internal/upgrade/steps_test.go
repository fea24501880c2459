package upgrade

import (
	"encoding/binary"
	"testing"

	"github.com/nats-io/nats.go"

	"github.com/holdfast-mq/holdfast/ingress/jsapi"
)

// coalesced returns a coalesced message with one entry.
func coalesced(subject string, fields ...string) *nats.Msg {
	m := &nats.Msg{Subject: subject, Header: nats.Header{"Holdfast-Jobs": {"1"}, "Nats-Msg-Id": {"coalesced"}}}
	for _, field := range fields {
		m.Data = append(binary.BigEndian.AppendUint32(m.Data, uint32(len(field))), field...)
	}
	return m
}

func (s *historySet) enqueue() *nats.Msg {
	return coalesced(s.Name+".jobs", "Holdfast-Id: order\r\nHoldfast-Tenant: "+tenant+"\r\n", "order")
}

func (s *historySet) request(verb, body string) *nats.Msg {
	return &nats.Msg{Subject: "$JS.API.JOB." + verb + "." + s.Name, Data: []byte(body)}
}

func withCheckpoint(subject, reply string) *nats.Msg {
	return &nats.Msg{Subject: subject, Data: []byte(reply), Header: nats.Header{"Holdfast-Checkpoint": {"cGFpZA=="}}}
}

// checkStepsRejected expects a leader of either release to reject what the client libraries need while an old node runs.
func (c *client) checkStepsRejected(t *testing.T, set *historySet) {
	t.Helper()
	c.wantReply(t, &nats.Msg{Subject: "$JS.API.JOB.DECLARE.DECLARED"}, "10003", "JOB.DECLARE")
	c.wantReply(t, set.request("SIGNAL", `{"seq":5,"name":"go"}`), "10003", "JOB.SIGNAL")
	c.wantReply(t, set.enqueue(), "10003", "Holdfast-Jobs")
	c.wantReply(t, withCheckpoint(set.Running, "+SIGNAL go 1h"), "-ERR unknown reply")
}

// checkStepsGated expects an upgraded leader to name the remedy, and to reject a checkpoint, which an old one ignores.
func (c *client) checkStepsGated(t *testing.T, set *historySet) {
	t.Helper()
	for _, m := range []*nats.Msg{
		set.request("DECLARE", ""), set.request("SIGNAL", `{"seq":5,"name":"go"}`), set.request("SKIP", `{"seq":3}`),
		set.request("RESULTS", `{"batch":"video"}`), set.request("SCHEDULE", `{"name":"digest","action":"delete"}`),
		set.enqueue(),
	} {
		c.wantReply(t, m, "10003", "feature level 11", "upgrade every node")
	}
	c.wantReply(t, coalesced("$JS.ACK."+set.Name+".workers.many", set.Running, "", "+ACK"), "-ERR ", "feature level 11")
	c.wantReply(t, withCheckpoint(set.Running, "+WPI"), "-ERR unknown reply")
}

// checkSteps runs a job in steps on a queue that the old release created. It follows historySet.check.
func (c *client) checkSteps(t *testing.T, set *historySet) {
	t.Helper()
	q := queue{t, c.js, set.Name}
	c.wantReply(t, &nats.Msg{Subject: "$JS.API.JOB.DECLARE.DECLARED"}, `"subjects":["declared.`, `"history":true`)
	c.wantReply(t, set.request("DECLARE", ""), `"consumer":"workers"`)
	c.wantReply(t, set.enqueue(), `"seqs":[`)
	q.send(withCheckpoint(q.take("order", 1), "+SIGNAL go forever"))
	q.awaitJob("order", &jobFacts{State: "delayed"})
	var info jsapi.JobInfo
	if q.control("SIGNAL", `"id":"order","name":"go","value":"bm93"`, &info); string(info.Checkpoint) != "paid" {
		t.Errorf("the job has the checkpoint %q", info.Checkpoint)
	}
	running := q.take("order", 1)
	c.wantReply(t, &nats.Msg{Subject: running, Data: []byte("+SIGNAL go 0s")}, "+VALUE now")
	c.wantReply(t, coalesced("$JS.ACK."+set.Name+".workers.many", running, "", "+ACK shipped"))
	q.awaitJob("order", &jobFacts{State: "done", Attempts: 1, Result: "shipped"})
}
