package main

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"

	"github.com/holdfast-mq/holdfast/ingress/jsapi"
)

// A cliff is a new node with a load generator, for one measurement. After an error its methods do nothing.
type cliff struct {
	queue

	load *driver
	err  error
}

// cliffs measures loads whose cost must not grow faster than their size.
func (r *jobsRun) cliffs(ctx context.Context) (*table, error) {
	if _, err := buildDrivers(ctx, r.c.Root, []contender{{name: "typescript"}}); err != nil {
		return nil, err
	}
	large, small, waits := r.c.Backlog, max(r.c.Backlog/10, 1), max(r.c.Backlog/20, 1)
	results := &table{head: []string{"Load", "Size", "Result"}}
	for _, row := range []struct {
		title   string
		sizes   []int
		measure func(*cliff, context.Context, int) string
	}{
		{"concurrent calls that enqueue and await a result", []int{waits}, (*cliff).awaitResults},
		{"a neighbour's round trip beside the library's waits", []int{waits}, (*cliff).besideSharedWaits},
		{"the same with one request per wait", []int{waits}, (*cliff).besideSingleWaits},
		{"removing the delayed jobs around finished ones", []int{small, large}, (*cliff).crossGap},
		{"a worker and one job on each of many new queues", []int{max(large/1000, 1)}, (*cliff).startQueues},
		{"storing jobs with random delays", []int{small, large}, (*cliff).storeDelayed},
	} {
		for _, size := range row.sizes {
			result, err := r.onNewNode(ctx, func(ctx context.Context, c *cliff) string { return row.measure(c, ctx, size) })
			if err != nil {
				return nil, fmt.Errorf("%s: %w", row.title, err)
			}
			r.say("%s, %d: %s", row.title, size, result)
			results.add(row.title, strconv.Itoa(size), result)
		}
	}
	return results, nil
}

func (r *jobsRun) onNewNode(ctx context.Context, measure func(context.Context, *cliff) string) (result string, err error) {
	ctx, cancel := context.WithTimeout(ctx, operationTimeout)
	defer cancel()
	c, dir := &cliff{}, filepath.Join(r.dir, "cliff")
	c.system, err = r.launcher.launch(ctx, holdfast, 1, dir)
	if err != nil {
		return "", err
	}
	defer func() {
		c.disconnect()
		err = errors.Join(err, c.err, c.system.stop(), os.RemoveAll(dir))
	}()
	if err := c.connect(c.system.urls); err != nil {
		return "", err
	}
	script := filepath.Join(r.c.Root, "testenv", "clients", "cliffbench.mjs")
	c.load, err = startDriver(ctx, []string{"node", script, c.system.urls})
	if err != nil {
		return "", err
	}
	defer c.load.stop()
	c.err = c.declare(ctx)
	return measure(ctx, c), nil
}

// do returns how long a step of the load generator takes.
func (c *cliff) do(ctx context.Context, name op, jobs int) time.Duration {
	began := time.Now()
	if c.err == nil {
		_, c.err = c.load.do(ctx, step{Op: name, Jobs: jobs})
	}
	return time.Since(began)
}

// ask returns how long a request takes.
func (c *cliff) ask(ctx context.Context, subject, body string) time.Duration {
	began := time.Now()
	if c.err == nil {
		reply, err := c.workers.Conn().RequestWithContext(ctx, subject, []byte(body))
		c.err = err
		if err == nil && bytes.Contains(reply.Data, []byte(`"error"`)) {
			c.err = fmt.Errorf("%s: %s", subject, reply.Data)
		}
	}
	return time.Since(began)
}

func (c *cliff) awaitResults(ctx context.Context, jobs int) string {
	c.do(ctx, "work", 100)
	var with, without durations
	for range 3 {
		without.add(c.do(ctx, "call", jobs))
		with.add(c.do(ctx, "await", jobs))
	}
	return fmt.Sprintf("%.1f s; %.1f s without waiting", with.sorted()[1].Seconds(), without.sorted()[1].Seconds())
}

func (c *cliff) besideSharedWaits(ctx context.Context, jobs int) string {
	return c.besideWaits(ctx, jobs, func() { c.do(ctx, "watch", jobs) })
}

// besideSingleWaits repeats its requests as the Go and Python libraries of 0.4.0 do.
func (c *cliff) besideSingleWaits(ctx context.Context, jobs int) string {
	nc, inbox := c.publisher.Conn(), nats.NewInbox()+"."
	send := func(seq string) {
		_ = nc.PublishRequest(jsapi.JobSubject(jsapi.DefaultPrefix, jsapi.VerbJobInfo, jobStream), inbox+seq,
			[]byte(`{"seq":`+seq+`,"follow":true,"wait":"5s"}`)) // it fails only after the measurement
	}
	return c.besideWaits(ctx, jobs, func() {
		_, err := nc.Subscribe(inbox+"*", func(m *nats.Msg) {
			if seq := strings.TrimPrefix(m.Subject, inbox); bytes.Contains(m.Data, []byte(`"error"`)) {
				time.AfterFunc(time.Second/2, func() { send(seq) })
			} else {
				send(seq)
			}
		})
		c.err = errors.Join(c.err, err)
		for i := range jobs {
			send(strconv.Itoa(i + 1))
		}
	})
}

// besideWaits measures the time from an enqueue in another queue to the job's end, before and after the waits are opened.
func (c *cliff) besideWaits(ctx context.Context, jobs int, openWaits func()) string {
	c.do(ctx, "delay", jobs)
	c.ask(ctx, jsapi.JobSubject(jsapi.DefaultPrefix, jsapi.VerbJobDeclare, neighbourStream), "{}")
	consumer, err := c.workers.Consumer(ctx, neighbourStream, jobConsumer)
	c.err = errors.Join(c.err, err)
	if c.err != nil {
		return ""
	}
	c.consumer = consumer
	stopWorker := c.work(ctx, 1, func(jetstream.Msg) {})
	defer stopWorker()
	seq, info := 0, jsapi.JobSubject(jsapi.DefaultPrefix, jsapi.VerbJobInfo, neighbourStream)
	median := func(samples int) float64 {
		took := make([]time.Duration, samples)
		for i := range took {
			seq++
			took[i] = c.ask(ctx, "neighbour.bench", "0") + c.ask(ctx, info, fmt.Sprintf(`{"seq":%d,"wait":"30s"}`, seq))
			_ = delay(ctx, 20*time.Millisecond-took[i]) // ask reports the end of ctx
		}
		slices.Sort(took)
		return took[samples/2].Seconds() * 1000
	}
	alone := median(150)
	openWaits()
	beside := median(600)
	peak, err := largestRSS(c.system.pids, peakRSS)
	c.err = errors.Join(c.err, err)
	return fmt.Sprintf("median %.1f ms; %.1f ms without them; the node took %.0f MB", beside, alone, peak)
}

// crossGap removes the last and the first of three delayed jobs, which have half of the finished ones between each two.
func (c *cliff) crossGap(ctx context.Context, jobs int) string {
	half := max(jobs/2, 1)
	c.do(ctx, "work", 100)
	c.do(ctx, "delay", 1)
	for range 2 {
		c.do(ctx, "run", half)
		c.do(ctx, "delay", 1)
	}
	if c.err == nil {
		c.err = c.awaitStored(ctx, 3)
	}
	var longest time.Duration
	for _, seq := range []int{2*half + 3, 1} {
		longest = max(longest, c.ask(ctx, jsapi.JobSubject(jsapi.DefaultPrefix, jsapi.VerbJobCancel, jobStream),
			fmt.Sprintf(`{"seq":%d}`, seq)))
	}
	return fmt.Sprintf("at most %s ms", millis(longest))
}

func (c *cliff) startQueues(ctx context.Context, queues int) string {
	return fmt.Sprintf("%.1f s", c.do(ctx, "queues", queues).Seconds())
}

func (c *cliff) storeDelayed(ctx context.Context, jobs int) string {
	rate, cpu, err := c.cost(jobs, func() error {
		c.do(ctx, "delay", jobs)
		return c.err
	})
	c.err = err
	return fmt.Sprintf("%.1f µs each, and %.1f µs of server CPU", 1e6/rate, cpu)
}
