package main

import (
	"context"
	"fmt"
	"net/http"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/nats-io/nats.go"

	"github.com/holdfast-mq/holdfast/cmd/holdfast/shell"
	"github.com/holdfast-mq/holdfast/ingress/jsapi"
	"github.com/holdfast-mq/holdfast/testenv/poll"
	"github.com/holdfast-mq/holdfast/testenv/testcluster"
)

func TestStepsServicesAndSchedulesSurviveAMoveAndARestore(t *testing.T) {
	t.Parallel()
	t.Cleanup(http.DefaultClient.CloseIdleConnections)
	ctx, cancel := context.WithTimeout(t.Context(), 2*time.Minute)
	defer cancel()
	q, file, dir := queueTest{t: t}, filepath.Join(t.TempDir(), "jobs.backup"), t.TempDir()
	source := backupCluster(t, testcluster.Options{}, "n1")
	q.must(source.Start(ctx))
	admin, shop := source.Nodes[0].Config().AdminListen, shopClient{newBackupClient(ctx, t, source.Nodes[0].URL())}
	shop.start()
	shop.holdTenant()

	var moves string
	for _, group := range []string{"1", "2"} { // the queue is in one of them
		moves += wantRun(t, shell.ExitOK, []string{"cluster", "move", "SHOP", "--to", group, "--admin", admin})
	}
	if !strings.Contains(moves, "Group 2 now serves SHOP") {
		t.Fatalf("the queue has not moved: %s", moves)
	}
	wantRun(t, shell.ExitOK, []string{"backup", file, "--admin", admin})
	shop.wantHold()
	shop.finish()
	q.must(source.Stop(ctx))

	wantRun(t, shell.ExitOK, []string{"restore", file, "--data-dir", filepath.Join(dir, "a"), "--node-id", "a"})
	restored := backupCluster(t, testcluster.Options{Dir: dir}, "a")
	q.must(restored.Start(ctx))
	shop = shopClient{newBackupClient(ctx, t, restored.Nodes[0].URL())}
	shop.wantHold()
	shop.finish()
}

// shopClient uses the declared queue SHOP.
type shopClient struct{ *backupClient }

// send sends a request with headers, and checks that its reply has a text, or is empty if that is.
func (c shopClient) send(subject, body, want string, headers ...string) {
	c.t.Helper()
	m := &nats.Msg{Subject: subject, Data: []byte(body), Header: nats.Header{}}
	for i := 0; i < len(headers); i += 2 {
		m.Header.Set(headers[i], headers[i+1])
	}
	reply, err := c.js.Conn().RequestMsgWithContext(c.ctx, m)
	c.must(err)
	unexpectedBody := want == "" && len(reply.Data) > 0
	if !strings.Contains(string(reply.Data), want) || unexpectedBody {
		c.t.Fatalf("%s %q: got %s, want %q", subject, body, reply.Data, want)
	}
}

func (c shopClient) call(verb, body, want string) {
	c.t.Helper()
	c.send("$JS.API.JOB."+verb+".SHOP", body, want)
}

// take returns the ack subject of a consumer's next job, and checks its task and its checkpoint.
func (c shopClient) take(consumer, task, checkpoint string) string {
	c.t.Helper()
	pull := []byte(`{"batch":1,"holdfast_workflows":true}`)
	job, err := c.js.Conn().RequestWithContext(c.ctx, "$JS.API.CONSUMER.MSG.NEXT.SHOP."+consumer, pull)
	if c.must(err); job.Subject != "shop."+task || job.Header.Get(jsapi.HdrJobCheckpoint) != checkpoint {
		c.t.Fatalf("got %s with %v, want %s with the checkpoint %q", job.Subject, job.Header, task, checkpoint)
	}
	return job.Reply
}

// enqueueOrder sends the coalesced message of job 1, whose two fields are empty.
func (c shopClient) enqueueOrder() {
	c.t.Helper()
	c.send("shop.order", strings.Repeat("\x00", 8), `"seqs":[1]`, "Holdfast-Jobs", "1", jsapi.HdrMsgID, "order")
}

func (c shopClient) holdTenant() {
	c.t.Helper()
	c.send("shop.call", "", `"seq":`, jsapi.HdrJobTenant, "acme")
	c.send(c.take("workers", "call", ""), "+ACK", "", "X-Holdfast-Hold", "tenant 1h")
}

func (c shopClient) wantHold() {
	c.t.Helper()
	c.send("$JS.API.CONSUMER.INFO.SHOP.workers", "", `"tenants":[{"tenant":"acme"`)
}

const chatMessage = `{"id":"chat","topic":"turns","message_id":"first","value":"b25l"}`

// start leaves job 1 waiting for its three children in a service. The first is done, the second waits for a signal, and the
// third is a dead letter with a checkpoint. The job chat is a restarted workflow with an unread message. The death
// of a trip has cancelled its child leg.
func (c shopClient) start() {
	c.t.Helper()
	c.call("DECLARE", `{"service":"labels","tasks":["label"]}`, `"created":true`)
	c.enqueueOrder()
	c.call("SIGNAL", `{"seq":1,"name":"paid","value":"eWVz"}`, `"state":"ready"`)
	parent := c.take("workers", "order", "")
	for i := range 3 {
		c.send("shop.label", "", fmt.Sprint(`"seq":`, 2+i),
			jsapi.HdrJobParent, parent, jsapi.HdrJobBatch, "labels", jsapi.HdrJobPosition, fmt.Sprint(i))
	}
	c.send(parent, "+WAIT labels", "", jsapi.HdrJobCheckpoint, "b3JkZXI=")
	c.send(c.take("labels", "label", ""), "+ACK one", "", outputHeader(`{"lines":[{"topic":"log","value":"printed"}]}`)...)
	c.send(c.take("labels", "label", ""), "+SIGNAL printed forever", "", jsapi.HdrJobCheckpoint, "dHdv")
	c.send(c.take("labels", "label", ""), "+TERM", "", jsapi.HdrJobCheckpoint, "dGhyZWU=")
	poll.For(c.t, "the dead letter", func() bool { return c.stream("SHOP_DEAD").CachedInfo().State.Msgs == 1 })
	c.call("SCHEDULE", `{"name":"digest","pattern":"0 8 29 2 *","subject":"shop.digest"}`, `"changed":true`)

	c.send("shop.chat", "", `"seq":`, jsapi.HdrJobID, "chat")
	c.call("SIGNAL", chatMessage, `"unread":{"turns":1}`)
	c.send(c.take("workers", "chat", ""), "+RESTART {}\ntwo", "", outputHeader(`{"lines":[{"topic":"log","value":"hello"}]}`)...)
	c.send(c.take("workers", "chat", ""), `+JOURNAL {"at":1,"count":1}`+"\ngreeted\n"+
		`+AWAIT {"suspend":true,"waits":[{"name":"pause","signals":["go"]}]}`, "")

	c.send("shop.trip", "", `"seq":`)
	trip := c.take("workers", "trip", "")
	c.send("shop.label", "", `"seq":`, jsapi.HdrJobParent, trip, jsapi.HdrJobBatch, "legs", jsapi.HdrJobID, "leg")
	c.send(c.take("labels", "label", ""), "+SIGNAL booked forever", "", jsapi.HdrJobCheckpoint, "bGVn")
	c.send(trip, `+JOURNAL {"at":0,"count":1,"children":"cancel"}`+"\nplanned\n+TERM", "")
	c.call("INFO", `{"id":"leg","wait":"10s"}`, `"state":"cancelled"`)
	poll.For(c.t, "the second letter", func() bool { return c.stream("SHOP_DEAD").CachedInfo().State.Msgs == 2 })
}

// finish continues everything that start has left.
func (c shopClient) finish() {
	c.t.Helper()
	c.call("INFO", `{"seq":1}`, `"waiting_for":["labels"]`)
	c.call("INFO", `{"seq":2,"output_after":0}`, `"value":"printed"`)
	c.call("INFO", `{"id":"chat","output_after":0}`, `"value":"hello"`)
	c.call("INFO", `{"seq":3}`, `"waiting_for_signal":"printed"`)
	c.call("DECLARE", `{"service":"other","tasks":["label"]}`, `belongs to \"labels\"`)
	c.send("$JS.API.STREAM.REDRIVE.SHOP", `{"seq":1}`, `"redriven":1`)
	c.send(c.take("labels", "label", "dGhyZWU="), "+ACK six", "")
	c.call("SIGNAL", `{"seq":3,"name":"printed"}`, `"state":"ready"`)
	c.send(c.take("labels", "label", "dHdv"), "+ACK two", "")

	parent := c.take("workers", "order", "b3JkZXI=")
	c.send(parent, "+SIGNAL paid 0s", "+VALUE yes")
	for position, result := range []string{"b25l", "dHdv", "c2l4"} {
		c.call("RESULTS", fmt.Sprintf(`{"batch":"labels","from":%d}`, position), `"state":"done","result":"`+result+`"`)
	}
	c.send(parent, "+ACK", "")
	c.enqueueOrder() // a repeat

	c.call("LIST", `{"state":"schedule"}`, `-02-29T08:00:00Z"],"name":"digest"`)
	c.call("SCHEDULE", `{"name":"digest","action":"run"}`, `"changed":true`)
	c.take("workers", "digest", "")

	c.call("SIGNAL", chatMessage, `"duplicate":true`)
	c.call("SIGNAL", `{"id":"chat","name":"go"}`, `"data":"dHdv"`)
	chat := c.take("workers", "chat", "")
	c.send(chat, "+READ 1", "\tgreeted\n")
	c.send(chat, `+AWAIT {"waits":[{"name":"turn","topics":["turns"]}]}`, `"value":"b25l"`)

	c.send("$JS.API.STREAM.REDRIVE.SHOP", "", `"resumed":1`)
	c.call("SIGNAL", `{"id":"leg","name":"booked"}`, `"state":"ready"`)
	c.take("labels", "label", "bGVn")
}
