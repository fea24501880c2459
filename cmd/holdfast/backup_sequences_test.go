package main

import (
	"errors"
	"fmt"
	"net/http"
	"path/filepath"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"

	"github.com/holdfast-mq/holdfast/cmd/holdfast/shell"
	"github.com/holdfast-mq/holdfast/ingress/jsapi"
	"github.com/holdfast-mq/holdfast/node"
	"github.com/holdfast-mq/holdfast/testenv"
)

// remembered is what clients know of the work that they did on one node.
type remembered struct {
	js           jetstream.JetStream
	url          string
	job, message jetstream.Msg
	revision     uint64
}

// workOn takes a new job and a new message without acking them, and writes a key.
func workOn(t *testing.T, n *testenv.Node, text string) remembered {
	t.Helper()
	ctx, nc := t.Context(), value(nats.Connect(n.URL()))(t)
	t.Cleanup(nc.Close)
	js := value(jetstream.New(nc, jetstream.WithDefaultTimeout(time.Minute)))(t)
	take := func(stream, subject string) jetstream.Msg {
		value(js.Publish(ctx, subject, []byte(text)))(t)
		return value(value(js.Consumer(ctx, stream, "workers"))(t).Next(jetstream.FetchMaxWait(time.Minute)))(t)
	}
	return remembered{
		js: js, url: n.URL(), job: take("JOBS", "jobs.run"), message: take("LOG", "LOG"),
		revision: value(value(js.KeyValue(ctx, "CFG"))(t).PutString(ctx, "key", text))(t),
	}
}

// checkAcksRejected sends the acks of old to the node of r, where they must fail and leave its deliveries pending.
func (r remembered) checkAcksRejected(t *testing.T, old remembered) {
	t.Helper()
	for _, body := range []string{"+WPI", "-NAK", "+TERM", "+ACK old result"} {
		reply, err := r.js.Conn().Request(old.job.Reply(), []byte(body), time.Minute)
		if err != nil || string(reply.Data) != jsapi.ReplyErrLeaseLost {
			t.Errorf("%s of the lost job: %+v, %v", body, reply, err)
		}
	}
	if _, err := r.js.Conn().Request(old.message.Reply(), nil, time.Minute); !errors.Is(err, nats.ErrNoResponders) {
		t.Errorf("the ack of the lost message: %v", err)
	}
	for _, stream := range []string{"JOBS", "LOG"} {
		if n := value(r.js.Consumer(t.Context(), stream, "workers"))(t).CachedInfo().NumAckPending; n != 1 {
			t.Errorf("%s has %d pending deliveries, want 1", stream, n)
		}
	}
}

func TestClientsCannotMistakeWorkFromBeforeARestore(t *testing.T) {
	t.Parallel()
	t.Cleanup(http.DefaultClient.CloseIdleConnections)
	ctx, q, file := t.Context(), queueTest{t: t}, filepath.Join(t.TempDir(), "backup")
	source := testenv.Start(t, func(c *node.Config) { c.AdminListen = "127.0.0.1:0" })
	wantRun(t, shell.ExitOK, []string{"queue", "add", "JOBS", "--ack-wait", "1h", "--server", source.URL()})
	nc := value(nats.Connect(source.URL()))(t)
	t.Cleanup(nc.Close)
	js := value(jetstream.New(nc, jetstream.WithDefaultTimeout(time.Minute)))(t)
	log := value(js.CreateStream(ctx, jetstream.StreamConfig{Name: "LOG"}))(t)
	value(log.CreateConsumer(ctx, jetstream.ConsumerConfig{Durable: "workers", AckWait: time.Hour}))(t)
	value(value(js.CreateKeyValue(ctx, jetstream.KeyValueConfig{Bucket: "CFG"}))(t).PutString(ctx, "key", "saved"))(t)
	wantRun(t, shell.ExitOK, []string{"backup", file, "--admin", value(source.Running())(t).AdminURL()})
	lost := workOn(t, source, "lost")

	restore := func(t *testing.T, flags ...string) *testenv.Node {
		t.Helper()
		dir := t.TempDir()
		wantRun(t, shell.ExitOK, append([]string{"restore", file, "--data-dir", dir, "--node-id", "r1"}, flags...))
		return testenv.Start(t, func(c *node.Config) { c.NodeID, c.DataDir = "r1", dir })
	}
	kept := workOn(t, restore(t, "--keep-sequences"), "new")
	if kept.checkAcksRejected(t, lost); kept.revision != lost.revision {
		t.Errorf("revision %d with --keep-sequences, want %d", kept.revision, lost.revision)
	}

	// The second restore of the backup loses the work that was done on the first.
	for range 2 {
		n := restore(t)
		wantRun(t, shell.ExitOK, []string{"queue", "edit", "JOBS", "--max-msgs", "100", "--server", n.URL()})
		now := workOn(t, n, "new")
		now.checkAcksRejected(t, lost)
		job, lostJob := value(now.job.Metadata())(t).Sequence, value(lost.job.Metadata())(t).Sequence
		if job.Consumer <= lostJob.Consumer {
			t.Errorf("the fencing token fell from %d to %d", lostJob.Consumer, job.Consumer)
		}
		reply := value(now.js.Conn().Request("$JS.API.JOB.CANCEL.JOBS", fmt.Appendf(nil, `{"seq":%d}`, lostJob.Stream), time.Minute))(t)
		if text := string(reply.Data); !strings.Contains(text, "restored from a backup") ||
			!strings.Contains(text, `"reason":"lost_in_restore"`) {
			t.Errorf("cancelling the lost job: %s", reply.Data)
		}
		wantRun(t, shell.ExitFailed, []string{"job", "info", "JOBS", strconv.FormatUint(lostJob.Stream, 10), "--server", now.url},
			"restored from a backup")
		if _, err := value(now.js.KeyValue(ctx, "CFG"))(t).Update(ctx, "key", nil, lost.revision); err == nil {
			t.Error("an update at the lost revision succeeded")
		}
		reader := value(now.js.OrderedConsumer(ctx, "LOG", jetstream.OrderedConsumerConfig{
			DeliverPolicy: jetstream.DeliverByStartSequencePolicy, OptStartSeq: value(lost.message.Metadata())(t).Sequence.Stream + 1,
		}))(t)
		if m, err := reader.Next(jetstream.FetchMaxWait(time.Minute)); err != nil || string(m.Data()) != "new" {
			t.Errorf("a reader that resumes after the lost message got %v, %v", m, err)
		}
		q.must(now.job.DoubleAck(ctx))
		wantRun(t, shell.ExitOK, []string{"job", "info", "JOBS", strconv.FormatUint(job.Stream, 10), "--server", now.url}, "done")
		lost = now
	}
}
