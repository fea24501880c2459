package archivetest

import (
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/nats-io/nats.go"

	"github.com/holdfast-mq/holdfast/ingress/jsapi"
	"github.com/holdfast-mq/holdfast/testenv/poll"
)

// A ledger has what the clients have seen of each job, by its ID.
type ledger struct {
	mu   sync.Mutex
	jobs map[string]*ledgerJob
}

type ledgerJob struct {
	queue           string
	sent, confirmed time.Time
	// started has the start of each run that ends the job.
	started []time.Time
	// replied is when the request with the outcome of the first such run returned.
	replied time.Time
}

func (l *ledger) update(id string, f func(*ledgerJob)) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.jobs == nil {
		l.jobs = make(map[string]*ledgerJob)
	}
	if l.jobs[id] == nil {
		l.jobs[id] = new(ledgerJob)
	}
	f(l.jobs[id])
}

// snapshot returns a copy of the jobs.
func (l *ledger) snapshot() map[string]ledgerJob {
	l.mu.Lock()
	defer l.mu.Unlock()
	jobs := make(map[string]ledgerJob)
	for id, job := range l.jobs {
		jobs[id] = *job
	}
	return jobs
}

func (l *ledger) size() int {
	l.mu.Lock()
	defer l.mu.Unlock()
	return len(l.jobs)
}

// awaitMore waits until the producers have sent so many further jobs.
func (l *ledger) awaitMore(tb testing.TB, jobs int) {
	tb.Helper()
	want := l.size() + jobs
	poll.For(tb, "further jobs", func() bool { return l.size() >= want })
}

// clients are the producers or the workers of one cluster.
type clients struct {
	*ledger
	tenant string        // of the jobs that they produce, or ""
	rest   time.Duration // between two jobs of a producer
	conn   *nats.Conn
	ctx    context.Context //nolint:containedctx // ends the clients
	all    sync.WaitGroup
	// ended counts the confirmed acks of these workers.
	ended atomic.Int64
	stop  func()
}

func newClients(tb testing.TB, urls string, l *ledger) *clients {
	conn, err := nats.Connect(urls, nats.MaxReconnects(-1), nats.ReconnectWait(50*time.Millisecond))
	must(tb, err)
	ctx, cancel := context.WithCancel(tb.Context())
	c := &clients{ledger: l, rest: 5 * time.Millisecond, conn: conn, ctx: ctx}
	c.stop = func() {
		cancel()
		c.all.Wait()
		conn.Close()
	}
	tb.Cleanup(c.stop)
	return c
}

func (c *clients) send(subject, body string, headers ...string) (*nats.Msg, error) {
	m := &nats.Msg{Subject: subject, Data: []byte(body), Header: nats.Header{}}
	for i := 0; i < len(headers); i += 2 {
		m.Header.Set(headers[i], headers[i+1])
	}
	reply, err := c.conn.RequestMsg(m, 2*time.Second)
	if err == nil && (strings.HasPrefix(string(reply.Data), "-ERR") || strings.Contains(string(reply.Data), `"error":`)) {
		err = fmt.Errorf("%s: %s", subject, reply.Data)
	}
	return reply, err
}

func (c *clients) pause(d time.Duration) {
	select {
	case <-c.ctx.Done():
	case <-time.After(d):
	}
}

func (c *clients) declare(tb testing.TB, queues ...string) {
	for _, queue := range queues {
		poll.Until(tb, func() error {
			_, err := c.send("$JS.API.JOB.DECLARE."+queue, "")
			return err
		})
	}
}

// failing is the name of a producer whose jobs die.
const failing = "failing"

// produce enqueues one job after the other, each until it is confirmed. Every tenth is a workflow, if those are wanted.
func (c *clients) produce(queue, producer string, workflows bool) {
	c.all.Go(func() {
		for n := 0; c.ctx.Err() == nil; n++ {
			id, task := fmt.Sprint(queue, "-", producer, "-", n), ".mail"
			if workflows && n%10 == 0 {
				task = ".order"
			}
			c.update(id, func(j *ledgerJob) { j.queue, j.sent = queue, time.Now() })
			headers := []string{jsapi.HdrJobID, id}
			if c.tenant != "" {
				headers = append(headers, jsapi.HdrJobTenant, c.tenant)
			}
			for ; c.ctx.Err() == nil; c.pause(20 * time.Millisecond) {
				if _, err := c.send(strings.ToLower(queue)+task, id, headers...); err == nil {
					c.update(id, func(j *ledgerJob) { j.confirmed = time.Now() })
					break
				}
			}
			c.pause(c.rest)
		}
	})
}

// work takes one job after the other, and spends some time on each.
func (c *clients) work(queue string, each time.Duration) {
	c.all.Go(func() {
		// A job has its own subject, so the connection's shared inbox could not pass it on.
		inbox, err := c.conn.SubscribeSync(nats.NewInbox())
		for err == nil && c.ctx.Err() == nil {
			pull := []byte(`{"batch":1,"expires":1000000000,"holdfast_workflows":true}`)
			if pending, _, _ := inbox.Pending(); pending == 0 {
				_ = c.conn.PublishRequest("$JS.API.CONSUMER.MSG.NEXT."+queue+".workers", inbox.Subject, pull) // it is repeated
			}
			job, err := inbox.NextMsg(2 * time.Second)
			if err != nil || job.Reply == "" {
				c.pause(20 * time.Millisecond)
				continue
			}
			c.runJob(job, each)
		}
	})
}

// runJob runs a job. A workflow saves a step and sleeps, then waits for a child, and then ends. After a failure, the lease
// expires.
func (c *clients) runJob(job *nats.Msg, each time.Duration) {
	id := string(job.Data)
	queue, task, _ := strings.Cut(job.Subject, ".")
	switch {
	case task == "order" && job.Header.Get("Holdfast-Journal") == "":
		_, _ = c.send(job.Reply, "+JOURNAL {\"at\":0,\"count\":1}\ncharged\n"+
			`+AWAIT {"suspend":true,"waits":[{"name":"pause","timeout":1000}]}`)
	case task == "order" && job.Header.Get(jsapi.HdrJobCheckpoint) == "":
		_, err := c.send(queue+".label", id+"-label",
			jsapi.HdrJobID, id+"-label", jsapi.HdrJobParent, job.Reply, jsapi.HdrJobBatch, id)
		if err == nil {
			_, _ = c.send(job.Reply, "+WAIT "+id, jsapi.HdrJobCheckpoint, "bGFiZWw=")
		}
	default:
		c.update(id, func(j *ledgerJob) { j.started = append(j.started, time.Now()) })
		c.pause(each)
		reply := "+ACK"
		if strings.Contains(id, failing) {
			reply = "+TERM"
		}
		if _, err := c.send(job.Reply, reply); err == nil {
			c.ended.Add(1)
		}
		c.update(id, func(j *ledgerJob) { j.replied = cmp.Or(j.replied, time.Now()) })
	}
}

// stored returns how many jobs a queue has.
func (c *clients) stored(tb testing.TB, queue string) uint64 {
	var info jsapi.StreamInfo
	poll.Until(tb, func() error {
		reply, err := c.send("$JS.API.STREAM.INFO."+queue, "")
		if err != nil {
			return err
		}
		return json.Unmarshal(reply.Data, &info)
	})
	return info.State.Msgs
}

// isUnknown reports whether neither the queue nor its history has a job.
func (c *clients) isUnknown(queue, tenant, id string) bool {
	_, err := c.send("$JS.API.JOB.INFO."+queue, fmt.Sprintf(`{"id":%q,"tenant":%q}`, id, tenant))
	return err != nil && strings.Contains(err.Error(), fmt.Sprintf(`"err_code":%d`, jsapi.CodeNoMessageFound))
}

func (c *clients) awaitDrained(tb testing.TB, queue string) {
	tb.Helper()
	poll.Within(tb, 2*time.Minute, "the end of the jobs of "+queue, func() bool { return c.stored(tb, queue) == 0 })
}
