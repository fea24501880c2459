package main

import (
	"fmt"
	"os"
	"strings"
	"testing"
	"time"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"

	"github.com/holdfast-mq/holdfast/cmd/holdfast/shell"
	"github.com/holdfast-mq/holdfast/ingress/jsapi"
	"github.com/holdfast-mq/holdfast/testenv/poll"
)

const targetFlags = " --token t0ken --js-domain new"

func TestImportTurnsAWorkQueueIntoAJobQueue(t *testing.T) {
	t.Parallel()
	x := startClusterImportTest(t)
	ctx := x.ctx
	old := x.fill(jetstream.StreamConfig{Name: "OLD", Retention: jetstream.WorkQueuePolicy, Replicas: 3, AllowMsgSchedules: true}, 240)
	value(x.old.PublishMsg(ctx, &nats.Msg{Subject: "OLD.0", Header: nats.Header{"Holdfast-Delay": {"1h"}}}))(t)
	value(x.old.PublishMsg(ctx, &nats.Msg{Subject: "OLD.cron", Header: nats.Header{
		jsapi.HdrSchedule: {"@every 24h"}, jsapi.HdrScheduleTarget: {"OLD.0"},
	}}))(t)
	x.consume(old, jetstream.ConsumerConfig{Durable: "a", FilterSubject: "OLD.0", AckWait: time.Hour}, 10, 4)
	x.consume(old, jetstream.ConsumerConfig{
		Name: "b", FilterSubjects: []string{"OLD.1", "OLD.2", "OLD.cron"}, InactiveThreshold: time.Hour,
		MaxDeliver: 3, BackOff: []time.Duration{time.Minute, time.Hour},
	}, 0)
	poll.For(t, "the acknowledged jobs are removed", func() bool { return value(old.Info(ctx))(t).State.Msgs == 233 })

	x.run(shell.ExitOK, x.url, nil, "--dry-run", "stays a plain work queue", "--job-queue OLD")
	x.run(shell.ExitOK, x.url, nil, "--dry-run --job-queue OLD", "becomes a job queue", "dead-letter stream OLD_DEAD",
		"consumer a has no max_deliver", "consumer b becomes durable", "an ack_wait of 1m0s and retry delays that double from 1m0s to 1h0m0s")
	if n := value(x.new.AccountInfo(ctx))(t).Streams; n != 0 {
		t.Fatalf("the target has %d streams", n)
	}
	signals := make(chan os.Signal, 1)
	interrupt := func() bool { signals <- os.Interrupt; return false }
	x.run(shell.ExitFailed, x.tap(300_000, interrupt), signals, "--job-queue OLD", "interrupted")
	x.run(shell.ExitFailed, x.url, nil, "", "exists on the target as a job queue; add --job-queue OLD")
	x.run(shell.ExitFailed, x.tap(300_000, interrupt), signals, "--job-queue OLD --restart", "starts again", "interrupted")
	x.run(shell.ExitOK, x.url, nil, "--job-queue OLD", "resumes after sequence", "the counts are verified",
		"consumer a: 72 messages to deliver", "consumer b: 160 messages to deliver and 1 schedule")
	x.run(shell.ExitOK, x.url, nil, "--job-queue OLD", "OLD: already imported")
	x.wantSame("OLD")

	x.wantDeliveries("OLD", "a", 71, 4, 31) // without the delayed job
	b := value(x.new.Consumer(ctx, "OLD", "b"))(t)
	if cfg := b.CachedInfo().Config; cfg.Metadata[jsapi.MetaRetryMax] != "1h0m0s" || cfg.MaxDeliver != 3 {
		t.Errorf("consumer b has %+v", cfg)
	}
	x.must(value(b.Next(jetstream.FetchContext(ctx)))(t).TermWithReason("no recipient"))
	dead := value(x.new.Stream(ctx, "OLD_DEAD"))(t)
	poll.For(t, "the job is a dead letter", func() bool { return value(dead.Info(ctx))(t).State.Msgs == 1 })
	x.want(shell.ExitOK, "dead OLD"+targetFlags, "no recipient")
	x.want(shell.ExitOK, "redrive OLD"+targetFlags)
	x.wantDeliveries("OLD", "b", 160, 3, 5)
}

func TestImportExplainsWhatCannotBecomeAJobQueue(t *testing.T) {
	t.Parallel()
	x := startImportTest(t)
	ctx := x.ctx
	work := func(name string) jetstream.Stream {
		return x.fill(jetstream.StreamConfig{Name: name, Retention: jetstream.WorkQueuePolicy}, 3)
	}
	convert := func(code int, name string, texts ...string) {
		t.Helper()
		x.run(code, x.url, nil, fmt.Sprintf("--stream %s --job-queue %[1]s", name), texts...)
	}

	x.run(shell.ExitFailed, x.url, nil, "--job-queue NONE", `no stream "NONE"`)
	x.fill(jetstream.StreamConfig{Name: "LOG"}, 1)
	convert(shell.ExitFailed, "LOG", "only a work queue can become a job queue, and its retention is limits")
	x.run(shell.ExitOK, x.url, nil, "--dry-run --stream LOG --job-queue "+work("OTHER").CachedInfo().Config.Name, "OTHER has no effect")
	value(work("PUSH").CreatePushConsumer(ctx, jetstream.ConsumerConfig{Durable: "p", DeliverSubject: "to"}))(t)
	convert(shell.ExitFailed, "PUSH", "consumer p: a consumer of a job queue must be a pull consumer")

	x.run(shell.ExitOK, x.url, nil, "--stream PUSH")
	convert(shell.ExitFailed, "PUSH", "exists on the target as a plain stream")
	x.want(shell.ExitOK, "info PUSH"+targetFlags, "holdfast import --job-queue")
	x.want(shell.ExitFailed, "add PUSH"+targetFlags, "holdfast import --job-queue")
	cfg := value(x.new.Stream(ctx, "PUSH"))(t).CachedInfo().Config
	cfg.Metadata[jsapi.MetaJobs] = "true"
	if _, err := x.new.UpdateStream(ctx, cfg); err == nil || !strings.Contains(err.Error(), "holdfast import --job-queue") {
		t.Errorf("an update to a job queue: %v", err)
	}

	bad := work("BAD")
	value(x.old.PublishMsg(ctx, &nats.Msg{Subject: "BAD.a", Header: nats.Header{"Holdfast-Dealy": {"1h"}}}))(t)
	convert(shell.ExitFailed, "BAD", "message 4 cannot become a job", "Holdfast-Dealy", "delete such messages")
	x.must(bad.DeleteMsg(ctx, 4))
	convert(shell.ExitOK, "BAD", "verified", "holdfast queue add BAD")
	x.want(shell.ExitOK, "add BAD"+targetFlags)
	x.wantDeliveries("BAD", "workers", 3, 1, 2, 3)

	x.consume(work("OWN"), jetstream.ConsumerConfig{Durable: "w"}, 0)
	x.fill(jetstream.StreamConfig{Name: "OWN_DEAD"}, 0)
	convert(shell.ExitFailed, "OWN", "another stream has the name of its dead-letter stream", "--dead-letter")
	x.want(shell.ExitOK, "add OWN --subjects OWN.> --dead-letter FAILED --key-from-subject"+targetFlags)
	x.run(shell.ExitFailed, x.url, nil, "--stream OWN", "nats consumer rm", "add --job-queue OWN")
	x.must(x.new.DeleteConsumer(ctx, "OWN", "workers"))
	convert(shell.ExitOK, "OWN", "other settings, which are kept", "dead-letter stream FAILED", "verified")
	x.wantDeliveries("OWN", "w", 3, 1, 2, 3)
}
