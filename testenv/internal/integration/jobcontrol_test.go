package integration

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"

	"github.com/holdfast-mq/holdfast/ingress/jsapi"
	"github.com/holdfast-mq/holdfast/node"
	"github.com/holdfast-mq/holdfast/testenv/poll"
	"github.com/holdfast-mq/holdfast/testenv/testcluster"
)

// jobRequest sends a JOB request about the queue Q until the job in the reply has a state.
func (g *cluster) jobRequest(nc *nats.Conn, verb jsapi.Verb, body string, want jsapi.JobState) (info *jsapi.JobInfo) {
	g.t.Helper()
	poll.For(g.t, verb.String()+" "+body, func(ctx context.Context) error {
		reply, err := nc.RequestWithContext(ctx, jsapi.JobSubject(jsapi.DefaultPrefix, verb, "Q"), []byte(body))
		if err != nil {
			return err
		}
		var got jsapi.JobInfoResponse
		if json.Unmarshal(reply.Data, &got) != nil || got.JobInfo == nil || got.State != want {
			return fmt.Errorf("got %s, want the state %s", reply.Data, want)
		}
		info = got.JobInfo
		return nil
	})
	return info
}

// nextJob fetches a job of the queue Q, and checks its sequence and that it is the first attempt.
func (g *cluster) nextJob(js jetstream.JetStream, want uint64) (job jetstream.Msg) {
	g.t.Helper()
	poll.For(g.t, "fetching", func(ctx context.Context) error {
		workers, err := js.Consumer(ctx, "Q", "w")
		if err == nil {
			job, err = workers.Next(jetstream.FetchMaxWait(attempt))
		}
		return err
	})
	if meta, err := job.Metadata(); err != nil || meta.Sequence.Stream != want || meta.NumDelivered != 1 {
		g.t.Fatalf("got %+v (%v), want the first attempt of job %d", meta, err, want)
	}
	return job
}

func (g *cluster) workerReply(nc *nats.Conn, job jetstream.Msg, body, want string) {
	g.t.Helper()
	var reply *nats.Msg
	poll.For(g.t, body, func(ctx context.Context) (err error) {
		reply, err = nc.RequestWithContext(ctx, job.Reply(), []byte(body))
		return err
	})
	if string(reply.Data) != want {
		g.t.Fatalf("%s got %q, want %q", body, reply.Data, want)
	}
}

func TestJobControlSurvivesALeaderKill(t *testing.T) {
	t.Parallel()
	g := newCluster(t, testcluster.Options{Failover: true})
	g.bootstrap("n1", "n2", "n3")
	cfg := queueWithLetters("Q", "")
	cfg.Metadata[jsapi.MetaHistory] = "H"
	setup := g.client("n1")
	queue, err := setup.CreateStream(bounded(t), cfg)
	g.must(err)
	_, err = setup.CreateStream(bounded(t), jetstream.StreamConfig{Name: "H", Metadata: map[string]string{jsapi.MetaHistoryFor: "Q"}})
	g.must(err)
	_, err = queue.CreateConsumer(bounded(t), jetstream.ConsumerConfig{Durable: "w", AckWait: time.Hour, MaxDeliver: 1})
	g.must(err)
	for _, header := range []nats.Header{
		{"Holdfast-Key": {"k"}}, {"Holdfast-Key": {"k"}}, {"Holdfast-Delay": {"1h"}, jsapi.HdrJobID: {"report"}},
	} {
		mustPublish(t, setup, &nats.Msg{Subject: "Q", Header: header})
	}
	leader, follower := queue.CachedInfo().Cluster.Leader, queue.CachedInfo().Cluster.Replicas[0].Name
	named, err := nats.Connect(g.Get(leader).URL(), nats.Name("mailer"))
	g.must(err)
	defer named.Close()
	worker, err := jetstream.New(named)
	g.must(err)
	js := g.client(follower)
	nc := js.Conn()

	first := g.nextJob(worker, 1)
	if info := g.jobRequest(nc, jsapi.VerbJobInfo, `{"seq":1}`, jsapi.JobRunning); info.Worker != "mailer" {
		t.Errorf("the worker of a running job is %q", info.Worker)
	}
	g.jobRequest(nc, jsapi.VerbJobCancel, `{"seq":1}`, jsapi.JobCancelled)
	moved := g.jobRequest(nc, jsapi.VerbJobRun, `{"id":"report","delay":"2h"}`, jsapi.JobDelayed)
	g.Kill(leader)

	if info := g.jobRequest(nc, jsapi.VerbJobInfo, `{"seq":3}`, jsapi.JobDelayed); !info.Due.Equal(moved.Due) {
		t.Errorf("the job is due at %v, but was moved to %v", info.Due, moved.Due)
	}
	g.jobRequest(nc, jsapi.VerbJobCancel, `{"seq":1}`, jsapi.JobCancelled)
	g.workerReply(nc, first, jsapi.ReplyProgress, jsapi.ReplyErrCancelled)
	if info := g.jobRequest(nc, jsapi.VerbJobInfo, `{"seq":2}`, jsapi.JobBlocked); info.Holder != 1 {
		t.Errorf("the key is held by %d", info.Holder)
	}
	g.workerReply(nc, first, jsapi.ReplyNak, "")
	g.workerReply(nc, g.nextJob(js, 2), jsapi.ReplySnooze+" 0s", "")
	g.workerReply(nc, g.nextJob(js, 2), jsapi.ReplyAck, "")

	g.jobRequest(nc, jsapi.VerbJobRun, `{"seq":3}`, jsapi.JobReady)
	last := g.nextJob(js, 3)
	waiting, err := nc.SubscribeSync(nats.NewInbox())
	g.must(err)
	g.must(nc.PublishRequest("$JS.API.JOB.INFO.Q", waiting.Subject, []byte(`{"id":"report","wait":"30s"}`)))
	g.workerReply(nc, last, jsapi.ReplyAck+" 42", "")
	reply, err := waiting.NextMsgWithContext(bounded(t))
	g.must(err)
	var got jsapi.JobInfoResponse
	if json.Unmarshal(reply.Data, &got) != nil || got.JobInfo == nil || got.State != jsapi.JobDone || string(got.Result) != "42" {
		t.Errorf("the wait ended with %s", reply.Data)
	}
}

func TestPermissionsCoverJobRequestsWithADomain(t *testing.T) {
	t.Parallel()
	settings := natsSettings(t, `jetstream { domain: hf }, no_auth_user: u
		authorization { users: [{user: u, password: p, permissions: {publish: {deny: "$JS.API.JOB.CANCEL.*"}}}] }`)
	g := newCluster(t, testcluster.Options{Configure: func(cfg *node.Config) { cfg.NATSConfig = settings }})
	g.bootstrap("n1")
	js := g.client("n1")
	nc, violations := js.Conn(), make(chan error, 1)
	nc.SetErrorHandler(func(_ *nats.Conn, _ *nats.Subscription, err error) { violations <- err })
	_, err := js.CreateStream(bounded(t), queueWithLetters("Q", ""))
	g.must(err)
	mustPublish(t, js, &nats.Msg{Subject: "Q"})
	g.must(nc.PublishRequest("$JS.hf.API.JOB.CANCEL.Q", nats.NewInbox(), []byte(`{"seq":1}`)))
	select {
	case err := <-violations:
		if !errors.Is(err, nats.ErrPermissionViolation) {
			t.Fatal(err)
		}
	case <-bounded(t).Done():
		t.Fatal("the cancel was not denied")
	}
	reply, err := nc.RequestWithContext(bounded(t), "$JS.hf.API.JOB.LIST.Q", nil)
	if g.must(err); !strings.Contains(string(reply.Data), `"state":"ready"`) {
		t.Errorf("the list is %s", reply.Data)
	}
}
