package main

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"net/http"
	"os/exec"
	"strconv"
	"strings"
	"sync/atomic"
	"time"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"
	"golang.org/x/sync/errgroup"

	"github.com/holdfast-mq/holdfast/ingress/jsapi"
	"github.com/holdfast-mq/holdfast/testenv/internal/harness"
)

const (
	lookupTenants = 1000
	lookupRuns    = 5
	// largeJobs fill a page of the console.
	largeJobs, largeJobBytes = 30, 1<<20 - 1024
)

// endedJobs is the number of members of the batch, and retries that of the jobs that wait for a retry.
func (c *jobsConfig) endedJobs() int { return max(c.Backlog/10, 1) }
func (c *jobsConfig) retries() int   { return min(c.endedJobs(), 100) }

// lookupRows share one queue, which the first one fills.
func lookupRows() []timingRow {
	return []timingRow{
		{"`job ls --next`", func(r *jobsRun, ctx context.Context, q *queue) (string, error) {
			if err := r.fillLookupQueue(ctx, q); err != nil {
				return "", err
			}
			return medianTime(r.jobCommand(ctx, q, "ready", "ls", "--next"))
		}},
		{"`job ls --count-by state`", func(r *jobsRun, ctx context.Context, q *queue) (string, error) {
			total := fmt.Sprintf(`"total": %d,`, r.c.Backlog+r.c.retries())
			return medianTime(r.jobCommand(ctx, q, total, "ls", "--count-by", "state", "--json"))
		}},
		{"`job ls --state retrying`", func(r *jobsRun, ctx context.Context, q *queue) (string, error) {
			return medianTime(r.jobCommand(ctx, q, "nak", "ls", "--state", "retrying"))
		}},
		{"`job info ID` without the tenant", func(r *jobsRun, ctx context.Context, q *queue) (string, error) {
			return medianTime(r.jobCommand(ctx, q, "ready", "info", fmt.Sprint("waiting-", r.c.Backlog-1)))
		}},
		{"the same, for the oldest record", func(r *jobsRun, ctx context.Context, q *queue) (string, error) {
			return medianTime(r.jobCommand(ctx, q, "done", "info", "ended-0"))
		}},
		{"the same, for a mistyped ID", func(r *jobsRun, ctx context.Context, q *queue) (string, error) {
			return medianTime(r.jobCommand(ctx, q, `has the ID "mistyped"`, "info", "mistyped"))
		}},
		{"the oldest record by ID in the console", func(_ *jobsRun, ctx context.Context, q *queue) (string, error) {
			return medianTime(q.consoleRequest(ctx, `"ended-0"`, "records", "stream="+jobStream+"&job=ended-0"))
		}},
		{"`job ls --batch B --state dead`", func(r *jobsRun, ctx context.Context, q *queue) (string, error) {
			return q.timeBesideNeighbour(ctx,
				r.jobCommand(ctx, q, "No jobs found", "ls", "--batch", "B", "--tenant", "ended", "--state", "dead"))
		}},
		{"a page of 1 MiB jobs in the console", (*jobsRun).listLargeJobs},
		{"the same, as dead letters", (*jobsRun).listLargeLetters},
	}
}

func (r *jobsRun) lookups(ctx context.Context) (*table, error) {
	return r.measureRows(ctx, "Lookup", lookupRows())
}

// holdfast runs a command against the queue's cluster.
func (r *jobsRun) holdfast(ctx context.Context, q *queue, args ...string) ([]byte, error) {
	args = append(args, "--server", q.publisher.Conn().ConnectedUrl())
	out, err := exec.CommandContext(ctx, r.launcher.bin.holdfast, args...).CombinedOutput()
	if err != nil {
		err = fmt.Errorf("holdfast %s: %w: %s", strings.Join(args, " "), err, out)
	}
	return out, err
}

// fillLookupQueue creates the queues as a user would. It ends some jobs, fails some, and then stores the backlog.
func (r *jobsRun) fillLookupQueue(ctx context.Context, q *queue) (err error) {
	for _, name := range []string{jobStream, "NEIGHBOUR", "LARGE"} {
		if _, err := r.holdfast(ctx, q, "queue", "add", name); err != nil {
			return err
		}
	}
	if q.consumer, err = q.workers.Consumer(ctx, jobStream, jobConsumer); err != nil {
		return err
	}
	err = q.publish(ctx, r.c.endedJobs(), func(i int) *nats.Msg {
		return newJob(i, time.Now(), jsapi.HdrJobID, fmt.Sprint("ended-", i), jsapi.HdrJobTenant, "ended",
			jsapi.HdrJobBatch, "B")
	})
	if err := errors.Join(err, q.replyTo(ctx, r.c.endedJobs(), jetstream.Msg.Ack)); err != nil {
		return err
	}
	fail := func(m jetstream.Msg) error { return m.NakWithDelay(time.Hour) }
	if err := errors.Join(q.publish(ctx, r.c.retries(), plainJob), q.replyTo(ctx, r.c.retries(), fail)); err != nil {
		return err
	}
	err = q.publish(ctx, r.c.Backlog, func(i int) *nats.Msg {
		return newJob(i, time.Now(), jsapi.HdrJobID, fmt.Sprint("waiting-", i),
			jsapi.HdrJobTenant, strconv.Itoa(i%lookupTenants))
	})
	return errors.Join(err, rest(ctx, q.system.pids))
}

// replyTo fetches n jobs and replies to each.
func (q *queue) replyTo(ctx context.Context, n int, reply func(jetstream.Msg) error) error {
	const batch = 500
	for n > 0 && ctx.Err() == nil {
		jobs, err := q.consumer.Fetch(min(n, batch))
		if err != nil {
			return err
		}
		for m := range jobs.Messages() {
			err, n = errors.Join(err, reply(m)), n-1
		}
		if err := errors.Join(err, jobs.Error()); err != nil {
			return err
		}
	}
	return errors.Join(ctx.Err(), q.workers.Conn().Flush())
}

// jobCommand returns a function that runs "holdfast job", and fails unless the output contains a text.
func (r *jobsRun) jobCommand(ctx context.Context, q *queue, want, verb string, args ...string) func() error {
	return func() error {
		out, err := r.holdfast(ctx, q, append([]string{"job", verb, jobStream}, args...)...)
		return wantText(out, want, err)
	}
}

// consoleRequest is jobCommand for the console's API.
func (q *queue) consoleRequest(ctx context.Context, want, endpoint, query string) func() error {
	return func() error {
		url := "http://" + q.system.nodes[0].Admin + "/console/api/" + endpoint + "?account=$G&" + query
		out, err := harness.Request(ctx, http.MethodGet, url)
		return wantText(out, want, err)
	}
}

// wantText ignores err if the output has the text, which may be that of an expected error.
func wantText(out []byte, want string, err error) error {
	if bytes.Contains(out, []byte(want)) {
		return nil
	}
	return errors.Join(err, fmt.Errorf("no %q in %.500q", want, out))
}

func medianTime(run func() error) (string, error) {
	var took durations
	for range lookupRuns {
		began := time.Now()
		if err := run(); err != nil {
			return "", err
		}
		took.add(time.Since(began))
	}
	return millis(took.sorted()[lookupRuns/2]) + " ms", nil
}

// timeBesideNeighbour is medianTime with the latency of the neighbour's publishes, meanwhile and before.
func (q *queue) timeBesideNeighbour(ctx context.Context, run func() error) (result string, err error) {
	const idlePublishes = 200
	var idle, busy durations
	publish := func(took *durations) error {
		began := time.Now()
		_, err := q.publisher.Publish(ctx, "neighbour.a", nil)
		took.add(time.Since(began))
		return err
	}
	for range idlePublishes {
		if err := publish(&idle); err != nil {
			return "", err
		}
	}
	var neighbour errgroup.Group
	var done atomic.Bool
	neighbour.Go(func() error {
		for {
			if err := publish(&busy); err != nil || done.Load() {
				return err
			}
		}
	})
	result, err = medianTime(run)
	done.Store(true)
	if err := errors.Join(err, neighbour.Wait()); err != nil {
		return "", err
	}
	return fmt.Sprintf("%s; the neighbour publishes %s (before: median %s ms)",
		result, percentiles(busy.sorted()), millis(idle.sorted()[idlePublishes/2])), nil
}

func (*jobsRun) listLargeJobs(ctx context.Context, q *queue) (string, error) {
	payload := bytes.Repeat([]byte("x"), largeJobBytes)
	for range largeJobs {
		if _, err := q.publisher.Publish(ctx, "large.a", payload); err != nil {
			return "", err
		}
	}
	if err := rest(ctx, q.system.pids); err != nil {
		return "", err
	}
	return q.timeBesideNeighbour(ctx, q.consoleRequest(ctx, "large.a", "jobs", "stream=LARGE"))
}

// listLargeLetters turns the jobs of listLargeJobs into dead letters.
func (*jobsRun) listLargeLetters(ctx context.Context, q *queue) (_ string, err error) {
	if q.consumer, err = q.workers.Consumer(ctx, "LARGE", jobConsumer); err != nil {
		return "", err
	}
	if err := errors.Join(q.replyTo(ctx, largeJobs, jetstream.Msg.Term), rest(ctx, q.system.pids)); err != nil {
		return "", err
	}
	return q.timeBesideNeighbour(ctx, q.consoleRequest(ctx, "large.a", "letters", "stream=LARGE"))
}
