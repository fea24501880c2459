package main

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"math/rand/v2"
	"strconv"
	"strings"
	"sync/atomic"
	"time"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"

	"github.com/holdfast-mq/holdfast/ingress/jsapi"
)

const (
	jobLookups   = 2000
	jobSchedules = 100
	// maxJobWaits is the number of waits that a group always accepts.
	maxJobWaits = 10_000
)

func requestRows() []timingRow {
	return []timingRow{
		{"`JOB.INFO` in a backlog, and `JOB.LIST` of its schedules", (*jobsRun).lookUpJobs},
		{"from an ack to the end of its wait", (*jobsRun).awaitJobs},
	}
}

func (r *jobsRun) requests(ctx context.Context) (*table, error) {
	return r.measureRows(ctx, "Requests", requestRows())
}

func (q *queue) request(ctx context.Context, verb jsapi.Verb, request, response any) error {
	body, err := json.Marshal(request)
	if err != nil {
		return err
	}
	m, err := q.workers.Conn().RequestWithContext(ctx, jsapi.JobSubject(jsapi.DefaultPrefix, verb, jobStream), body)
	if err != nil {
		return err
	}
	return json.Unmarshal(m.Data, response)
}

// lookUpJobs asks for random jobs of a backlog of ready, delayed and blocked ones, and checks each reply.
func (r *jobsRun) lookUpJobs(ctx context.Context, q *queue) (string, error) {
	kinds := []struct {
		headers []string
		state   jsapi.JobState
		held    jsapi.JobHold
	}{
		{[]string{"Holdfast-Key", "k"}, "blocked", "key"},
		{[]string{"Holdfast-Delay", "1h"}, "delayed", "time"},
		{nil, "ready", "no_worker"},
	}
	if err := q.create(ctx, jobQueueMetadata(), jetstream.ConsumerConfig{}); err != nil {
		return "", err
	}
	err := q.publish(ctx, r.c.Backlog, func(i int) *nats.Msg {
		return newJob(i, time.Now(), kinds[i%len(kinds)].headers...)
	})
	if err != nil {
		return "", err
	}
	var took durations
	random := rand.New(rand.NewPCG(1, 1))
	for range jobLookups {
		i := 1 + random.IntN(r.c.Backlog-1) // the first job holds the key
		var reply jsapi.JobInfoResponse
		began := time.Now()
		if err := q.request(ctx, jsapi.VerbJobInfo, jsapi.JobRef{Seq: uint64(i + 1)}, &reply); err != nil {
			return "", err
		}
		took.add(time.Since(began))
		if reply.Error != nil {
			return "", fmt.Errorf("job %d: %w", i+1, reply.Error)
		}
		if want := kinds[i%len(kinds)]; reply.JobInfo == nil || reply.State != want.state || reply.HeldBy != want.held {
			return "", fmt.Errorf("job %d is %+v, want %+v", i+1, reply.JobInfo, want)
		}
	}
	listed, err := q.listSchedules(ctx)
	return fmt.Sprintf("%s; %d schedules in %s ms", percentiles(took.sorted()), jobSchedules, millis(listed)), err
}

// listSchedules adds schedules to the queue, and returns how long it takes to list them.
func (q *queue) listSchedules(ctx context.Context) (time.Duration, error) {
	cfg := q.stream.CachedInfo().Config
	cfg.AllowMsgSchedules = true
	if _, err := q.publisher.UpdateStream(ctx, cfg); err != nil {
		return 0, err
	}
	if err := q.publish(ctx, jobSchedules, func(i int) *nats.Msg {
		m := newJob(i, time.Now(), "Nats-Schedule", "@every 1h", "Nats-Schedule-Target", "jobs.0")
		m.Subject = "jobs.schedule" + strconv.Itoa(i)
		return m
	}); err != nil {
		return 0, err
	}
	began, found := time.Now(), 0
	for request := (jsapi.JobListRequest{State: "schedule", From: 1}); request.From != 0; {
		var page jsapi.JobListResponse
		if err := q.request(ctx, jsapi.VerbJobList, request, &page); err != nil {
			return 0, err
		}
		found, request.From = found+len(page.Jobs), page.Next
	}
	if found != jobSchedules {
		return 0, fmt.Errorf("listed %d schedules, want %d", found, jobSchedules)
	}
	return time.Since(began), nil
}

// awaitJobs opens many waits, and then runs their jobs.
func (r *jobsRun) awaitJobs(ctx context.Context, q *queue) (string, error) {
	err := q.create(ctx, jobQueueMetadata(), jetstream.ConsumerConfig{})
	if err := errors.Join(err, q.publish(ctx, maxJobWaits, plainJob)); err != nil {
		return "", err
	}
	nc, inbox := q.workers.Conn(), nats.NewInbox()+"."
	replies, err := nc.SubscribeSync(inbox + "*")
	if err != nil {
		return "", err
	}
	defer func() { _ = replies.Unsubscribe() }() // the connection is replaced by the next measurement
	for i := range maxJobWaits {
		if err := nc.PublishRequest(jsapi.JobSubject(jsapi.DefaultPrefix, jsapi.VerbJobInfo, jobStream),
			inbox+strconv.Itoa(i), fmt.Appendf(nil, `{"seq":%d,"wait":"30s"}`, i+1)); err != nil {
			return "", err
		}
	}
	var extra jsapi.JobInfoResponse // the others are open when this wait has ended
	err = q.request(ctx, jsapi.VerbJobInfo, jsapi.JobInfoRequest{JobRef: jsapi.JobRef{Seq: 1}, Wait: "1s"}, &extra)
	if err != nil {
		return "", err
	}
	began, acked := time.Now(), make([]atomic.Int64, maxJobWaits)
	stop := q.work(ctx, jobWorkers, func(m jetstream.Msg) {
		if meta, err := m.Metadata(); err == nil {
			acked[meta.Sequence.Stream-1].Store(int64(time.Since(began)))
		}
	})
	defer stop()
	var took durations
	for range maxJobWaits {
		m, err := replies.NextMsgWithContext(ctx)
		if err != nil {
			return "", err
		}
		i, err := strconv.Atoi(strings.TrimPrefix(m.Subject, inbox))
		if err != nil || !strings.Contains(string(m.Data), `"state":"done"`) {
			return "", fmt.Errorf("a wait ended with %s", m.Data)
		}
		took.add(time.Since(began) - time.Duration(acked[i].Load()))
	}
	return percentiles(took.sorted()), nil
}
