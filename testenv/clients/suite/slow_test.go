package suite

import (
	"fmt"
	"strings"
	"testing"

	"github.com/holdfast-mq/holdfast/testenv/proxy"
)

const (
	slowRate  = 5_000_000 / 8 // 5 Mbit/s
	slowBytes = 10_000_000
)

func text(bytes int) string { return strings.Repeat("x", bytes) }

func slowLink(t *testing.T) *proxy.Proxy {
	link := sharedLink(t)
	link.Limit(slowRate, slowRate)
	return link
}

// requireEconomy requires that one connection has carried at most 1.5 times the useful bytes, in both directions together.
func requireEconomy(t *testing.T, link *proxy.Proxy, useful int64) {
	t.Helper()
	up, down := link.Bytes()
	t.Logf("%d bytes up and %d down, for %d useful ones", up, down, useful)
	if up+down > useful*3/2 {
		t.Error("want at most 1.5 times as many")
	}
	equal(t, "connections", link.Accepted(), 1)
}

func TestSlowLinkBulkEnqueue(t *testing.T) {
	t.Parallel()
	const jobs = 5000
	together(t, libraries(), func(t *testing.T, l language) {
		q, link := newQueue(t), slowLink(t)
		q.launch(l, via(link)).enqueueMany("echo", jobs, object{"value": text(slowBytes / jobs)}, object{})
		equal(t, "stored jobs", q.state(""), streamState{Messages: jobs, LastSeq: jobs})
		requireEconomy(t, link, slowBytes)
	})
}

func TestSlowLinkConcurrentEnqueues(t *testing.T) {
	t.Parallel()
	jobs := 100
	if soak {
		jobs = 1000
	}
	together(t, libraries(), func(t *testing.T, l language) {
		q, link := newQueue(t), slowLink(t)
		p := q.launch(l, via(link))
		var calls []call
		for range jobs {
			calls = append(calls, p.tryEnqueue("echo", text(slowBytes/jobs), nil))
		}
		for _, c := range calls {
			equal(t, "duplicate", c.job().Duplicate, false)
		}
		equal(t, "stored jobs", q.state("").Messages, uint64(jobs))
		requireEconomy(t, link, slowBytes)
	})
}

// The library has measured a fast link, and so may send too much at first.
func TestSlowLinkAfterAFastOne(t *testing.T) {
	t.Parallel()
	const jobs = 200
	together(t, libraries(), func(t *testing.T, l language) {
		q, link := newQueue(t), sharedLink(t)
		p := q.launch(l, via(link))
		args := object{"value": text(slowBytes / jobs)}
		p.enqueueMany("echo", jobs/2, args, object{})
		link.Limit(slowRate, slowRate)
		p.enqueueMany("echo", jobs, args, object{})
		equal(t, "stored jobs", q.state("").Messages, jobs/2+jobs)
	})
}

func TestSlowLinkDeliveriesAndResults(t *testing.T) {
	t.Parallel()
	const jobs = 200
	together(t, libraries(), func(t *testing.T, l language) {
		q, link := newQueue(t), slowLink(t)
		q.holdfast("queue add", "--ack-wait", "10s") // less than the download of all jobs takes
		q.launch(languages[0]).enqueueMany("echo", jobs, object{"value": text(slowBytes / jobs)}, object{"max_attempts": 1})
		q.launch(l, via(link)).work(object{"tasks": list{"echo"}, "concurrency": jobs})
		q.awaitDone(jobs)
		requireEconomy(t, link, 2*slowBytes)
	})
}

// The steps take longer than a lease, so renewals must pass them.
func TestSlowLinkSteps(t *testing.T) {
	t.Parallel()
	const jobs, steps, bytes = 20, 8, 60_000
	together(t, libraries(), func(t *testing.T, l language) {
		q, link := newQueue(t), slowLink(t)
		q.holdfast("queue add", "--ack-wait", "6s")
		q.launch(l).enqueueMany("steps", jobs, object{"count": steps, "bytes": bytes}, object{"max_attempts": 1})
		q.launch(l, via(link)).work(asWorkflow, object{"tasks": list{"steps"}, "concurrency": jobs})
		q.awaitDone(jobs)
		requireEconomy(t, link, jobs*steps*bytes)
	})
}

// The downloads take much longer than the time limit of a call. Together they exceed what a server buffers for a connection.
// The test is not parallel, because that limit leaves no time for the work of other tests on the shared node.
func TestSlowLinkLargeResults(t *testing.T) {
	const jobs, rate, inBase64 = 20, 160_000_000 / 8, maxValue * 4 / 3
	q := newQueue(t)
	worker := q.worker(languages[0])
	for i := range jobs {
		j := worker.enqueue("remote", nil, object{"id": fmt.Sprint(i)})
		worker.nextRun().finish(ofBytes(maxValue))
		q.await(j.Seq, "done")
	}
	for _, l := range libraries() { // in turns, so that the shared node holds few of these values at once
		t.Run(l.name, func(t *testing.T) {
			q, link := queue{t: t, name: q.name, url: q.url, nc: q.nc}, sharedLink(t)
			link.Limit(rate, rate)
			p := q.launch(l, via(link), "TIMEOUT_MS=2000")
			var calls []call
			for i := range jobs {
				calls = append(calls, p.send("result", object{"job_id": fmt.Sprint(i)}))
			}
			for _, c := range calls {
				equal(t, "the size of a result", len(c.ok()), maxValue)
			}
			if _, down := link.Bytes(); down > jobs*inBase64+inBase64/2 {
				t.Errorf("%d results took %d downloads", jobs, down/inBase64)
			}
			equal(t, "connections", link.Accepted(), 1)
		})
	}

	link := sharedLink(t)
	q.url = link.Addr()
	contains(t, q.holdfast("job ls", "--state", "done"), `result "x`)
	if _, down := link.Bytes(); down > maxValue {
		t.Errorf("a list has downloaded %d bytes", down)
	}
}
