package main

import (
	"encoding/json"
	"strings"
	"time"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"

	"github.com/holdfast-mq/holdfast/ingress/jsapi"
)

// addHistory leaves a queue with one job that is done, and one that has failed after some progress.
func (c *backupClient) addHistory() {
	c.t.Helper()
	queue, err := c.js.CreateStream(c.ctx, jetstream.StreamConfig{
		Name: "NAMED", Retention: jetstream.WorkQueuePolicy,
		Metadata: map[string]string{jsapi.MetaJobs: "true", jsapi.MetaHistory: "NAMED_HISTORY"},
	})
	c.must(err)
	_, err = c.js.CreateStream(c.ctx, jetstream.StreamConfig{
		Name: "NAMED_HISTORY", Metadata: map[string]string{jsapi.MetaHistoryFor: "NAMED"},
	})
	c.must(err)
	_, err = queue.CreateConsumer(c.ctx, jetstream.ConsumerConfig{
		Durable: "workers", AckWait: time.Hour, Metadata: map[string]string{jsapi.MetaRetryMax: "0s"},
	})
	c.must(err)
	c.publishID("done")
	c.publishID("failed")
	c.runNamed("+ACK 42", nil)
	c.runNamed("-NAK no route", nats.Header{jsapi.HdrJobProgress: {"row 7"}, jsapi.HdrJobCheckpoint: {"cGFpZA=="}})
}

func (c *backupClient) publishID(id string) *jetstream.PubAck {
	c.t.Helper()
	ack, err := c.js.PublishMsg(c.ctx, &nats.Msg{Subject: "NAMED", Header: nats.Header{jsapi.HdrJobID: {id}}})
	c.must(err)
	return ack
}

// runNamed takes the next job of the queue NAMED and replies to it.
func (c *backupClient) runNamed(reply string, header nats.Header) jetstream.Msg {
	c.t.Helper()
	workers, err := c.js.Consumer(c.ctx, "NAMED", "workers")
	c.must(err)
	job, err := workers.Next(jetstream.FetchMaxWait(30 * time.Second))
	c.must(err)
	answer, err := c.js.Conn().RequestMsgWithContext(c.ctx, &nats.Msg{Subject: job.Reply(), Header: header, Data: []byte(reply)})
	if err != nil || len(answer.Data) > 0 {
		c.t.Fatalf("%s: %+v, %v", reply, answer, err)
	}
	return job
}

// checkHistory checks that a restored cluster has the IDs, the record, the error and the progress of addHistory.
func (c *backupClient) checkHistory() {
	c.t.Helper()
	for i, id := range []string{"done", "failed"} {
		if ack := c.publishID(id); !ack.Duplicate || ack.Sequence != uint64(i+1) {
			c.t.Errorf("publishing the ID %s again: %+v", id, ack)
		}
	}
	if job := c.runNamed("+ACK 43", nil); job.Headers().Get(jsapi.HdrJobProgress) != "row 7" ||
		job.Headers().Get(jsapi.HdrJobCheckpoint) != "cGFpZA==" {
		c.t.Errorf("delivered with the headers %v", job.Headers())
	}
	next := uint64(1)
	for _, want := range []string{"done 42", "failed 43 no route"} {
		m, err := c.stream("NAMED_HISTORY").GetMsg(c.ctx, next, jetstream.WithGetMsgSubject(">"))
		c.must(err)
		next = m.Sequence + 1
		var info jsapi.JobInfo
		c.must(json.Unmarshal(m.Data, &info))
		got := []string{info.ID, string(info.Result)}
		for _, e := range info.Errors {
			got = append(got, e.Text)
		}
		if strings.Join(got, " ") != want {
			c.t.Errorf("record %s, want %q", m.Data, want)
		}
	}
}
