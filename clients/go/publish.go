package holdfast

import (
	"context"
	"crypto/rand"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"sync"
	"sync/atomic"
	"time"

	"github.com/nats-io/nats.go"
)

const (
	mayBeStored = "the job may be stored"
	lastTry     = 250 * time.Millisecond
)

// A publisher is the backend of a client with a server.
type publisher struct {
	conn

	client *Client
	// lanes has a *coalescer[*part] for each subject that is being published to.
	lanes sync.Map
	// answered has the names of the queues that have answered an enqueue.
	answered sync.Map
}

// A part is as many jobs of one call as fit a message. Its sender and its caller share no other memory, so the caller can
// leave at any time.
type part struct {
	jobs      []*Request // only for the caller
	body      []byte
	deadline  time.Time
	abandoned atomic.Bool
	// awaited is set while the caller waits for done. A sender that clears it counts the caller in woken.
	awaited atomic.Bool
	woken   *latch
	// done is closed when err or reply is set. offset is the index of the first job in the reply.
	done   chan struct{}
	err    error
	reply  *enqueueReply
	offset int
}

func (p *part) measure() (count, bytes int) { return len(p.jobs), len(p.body) }

type enqueueReply struct {
	Error      *apiError `json:"error"`
	Seqs       []uint64  `json:"seqs"`
	Duplicates []int     `json:"duplicates"`
	Errors     []struct {
		apiError

		Index int `json:"index"`
	} `json:"errors"`
}

func (r *Request) size() int { return 2*fieldPrefix + r.headers.size() + len(r.Args) }

func (p *publisher) publish(ctx context.Context, jobs []*Request) {
	window := maxInFlight
	ordered := func(job *Request) bool { return job.Header(hdrKey) != "" || job.Header(hdrUnique) != "" }
	if slices.ContainsFunc(jobs, ordered) {
		window = 1 // a repeated message must not follow a later one
	}
	var open []*part
	limit, err := p.bodyLimit(), context.Cause(ctx)
	for len(open) > 0 || len(jobs) > 0 && err == nil {
		switch {
		case len(open) == window || len(jobs) == 0 || err != nil:
			if failure := p.await(ctx, open[0]); err == nil {
				err = failure
			}
			open = open[1:]
		case jobs[0].size() > limit:
			jobs[0].err = invalidf("the job has %d bytes, and max_payload allows %d; store large data elsewhere",
				jobs[0].size(), limit)
			jobs = jobs[1:]
		default:
			n := fitting(jobs, limit)
			open, jobs = append(open, p.start(jobs[:n], time.Now().Add(retryFor))), jobs[n:]
		}
	}
	fail(jobs, err)
}

// fitting returns how many of the first jobs fit one message.
func fitting(jobs []*Request, limit int) int {
	for n, job := range jobs {
		if limit -= job.size(); limit < 0 || n == maxEntries {
			return n
		}
	}
	return len(jobs)
}

// start hands jobs to the senders of their subject.
func (p *publisher) start(jobs []*Request, deadline time.Time) *part {
	size := 0
	for _, job := range jobs {
		size += job.size()
	}
	body := make([]byte, 0, size)
	for _, job := range jobs {
		body = appendField(job.headers.appendField(body), job.Args)
	}
	lane := p.lane(jobs[0].Queue, jobs[0].subject)
	started := &part{jobs: jobs, body: body, deadline: deadline, woken: lane.woken, done: make(chan struct{})}
	lane.add(started)
	return started
}

// lane returns the coalescer of a subject. An idle one is dropped, because each tenant may have a subject; it still works
// for a caller that holds it.
func (p *publisher) lane(queue, subject string) *coalescer[*part] {
	value, found := p.lanes.Load(subject)
	if !found {
		lane := &coalescer[*part]{conn: p.conn, woken: &latch{}, send: func(parts []*part) { p.send(queue, subject, parts) }}
		lane.idle = func() { p.lanes.CompareAndDelete(subject, lane) }
		value, _ = p.lanes.LoadOrStore(subject, lane)
	}
	lane, _ := value.(*coalescer[*part])
	return lane
}

// await sets the outcomes of a part's jobs. It returns the error, if any, that the whole part got.
func (p *publisher) await(ctx context.Context, sent *part) error {
	for try := 0; ; try++ {
		if !sent.wait(ctx) {
			sent.abandoned.Store(true)
			err := unconfirmed(ctx, mayBeStored, nil)
			fail(sent.jobs, err)
			return err
		}
		if sent.err != nil {
			fail(sent.jobs, sent.err)
			return sent.err
		}
		again := sent.readReply()
		if len(again) == 0 {
			return nil
		}
		if pause := backoff(try); time.Until(sent.deadline) < pause || !sleep(ctx, pause) {
			err := unconfirmed(ctx, mayBeStored, again[0].err)
			fail(again, err)
			return err
		}
		sent = p.start(again, sent.deadline)
	}
}

// wait reports whether the part is done before ctx ends.
func (p *part) wait(ctx context.Context) (done bool) {
	p.awaited.Store(true)
	select {
	case <-p.done:
		done = true
	case <-ctx.Done():
	}
	if !p.awaited.Swap(false) {
		p.woken.add(-1)
	}
	return done
}

// readReply sets the outcomes of the jobs, and returns those that are to be sent again.
func (p *part) readReply() []*Request {
	for i, job := range p.jobs {
		job.seq, job.err = p.reply.Seqs[p.offset+i], nil
	}
	for _, index := range p.reply.Duplicates {
		if i := index - p.offset; i >= 0 && i < len(p.jobs) {
			p.jobs[i].duplicate = true
		}
	}
	var again []*Request
	for _, failure := range p.reply.Errors {
		if i := failure.Index - p.offset; i >= 0 && i < len(p.jobs) {
			job := p.jobs[i]
			if job.err = failure.classify(job.Queue); errors.Is(job.err, errTransient) {
				again = append(again, job)
			}
		}
	}
	return again
}

// send repeats the message of some parts until it is answered, or all their calls have ended.
func (p *publisher) send(queue, subject string, parts []*part) {
	m := message{subject: subject, id: rand.Text(), parts: parts}
	for try, err := 0, errDisconnected; ; try++ {
		deadline, waiting := m.expire(err)
		if !waiting {
			return
		}
		var reply *enqueueReply
		if reply, err = p.try(queue, &m, deadline); !errors.Is(err, errTransient) {
			m.finish(reply, err)
			return
		}
		time.Sleep(min(backoff(try), time.Until(deadline)))
	}
}

// try sends a message once. If nothing takes it, it declares the queue.
func (p *publisher) try(queue string, m *message, deadline time.Time) (*enqueueReply, error) {
	if err := p.ready(); err != nil {
		return nil, err
	}
	encoded, count := m.encode()
	// A last try without time for its answer would leave open whether the job is stored.
	answer, err := p.request(context.Background(), encoded, min(answerTimeout, max(time.Until(deadline), lastTry)))
	m.mayBeStored = m.mayBeStored || !errors.Is(err, nats.ErrNoResponders) && !errors.Is(err, errDisconnected)
	_, answered := p.answered.Load(queue)
	// Any subscriber, such as "nats sub '>'", turns "no responders" into a timeout.
	if errors.Is(err, nats.ErrNoResponders) || errors.Is(err, nats.ErrTimeout) && !answered {
		return nil, p.findQueue(queue, m, deadline, err)
	}
	if err != nil {
		return nil, err
	}
	reply := &enqueueReply{}
	if err := json.Unmarshal(answer.Data, reply); err == nil && reply.Error != nil {
		return nil, reply.Error.classify(queue)
	} else if err != nil || len(reply.Seqs) != count {
		return nil, fmt.Errorf(`%w takes %s: something else answered %.100q; use another queue name, or remove `+
			`that stream and run "holdfast queue add %s"`, ErrNoQueue, m.subject, answer.Data, queue)
	}
	if !answered {
		p.answered.Store(queue, true)
	}
	return reply, nil
}

// findQueue declares the queue of a message that failed with cause. It returns cause if the message is to be sent again.
func (p *publisher) findQueue(queue string, m *message, deadline time.Time, cause error) error {
	if m.denied != nil {
		return cause
	}
	ctx, cancel := context.WithTimeout(context.Background(), min(answerTimeout, time.Until(deadline)))
	defer cancel()
	info, err := p.client.declare(ctx, queue, apiRequest{})
	switch {
	case err == nil && !info.takes(m.subject):
		return info.errNotTaken(queue, m.subject)
	case errors.Is(err, ErrPermission): // the queue may be between two leaders, or a worker may be about to create it
		m.denied = fmt.Errorf(`%w takes %s; run "holdfast queue add %s", or let this client create it (%s)`,
			ErrNoQueue, m.subject, queue, err.Error())
	case err != nil && !errors.Is(err, ErrUnconfirmed) && ctx.Err() == nil:
		return err
	}
	return cause
}

// A message is a coalesced enqueue. It keeps its ID through all tries.
type message struct {
	subject, id string
	parts       []*part
	// mayBeStored is set once a try may have reached the queue. From then on, each job must keep its index.
	mayBeStored bool
	// denied is set if the user may not declare the queue. It is the error if no try finds one.
	denied error
}

// expire fails the parts whose calls have ended, with the error of the last try. It returns the earliest deadline
// of the others.
func (m *message) expire(last error) (deadline time.Time, waiting bool) {
	now := time.Now()
	for _, p := range m.parts {
		switch {
		case p.err != nil:
		case p.abandoned.Load() || !now.Before(p.deadline):
			if p.err = m.denied; p.err == nil || m.mayBeStored {
				p.err = unconfirmed(context.Background(), mayBeStored, last)
			}
			close(p.done)
		case !waiting || p.deadline.Before(deadline):
			deadline, waiting = p.deadline, true
		}
	}
	if !m.mayBeStored {
		m.parts = slices.DeleteFunc(m.parts, func(p *part) bool { return p.err != nil })
	}
	return deadline, waiting
}

// encode returns the message and its number of jobs. The job of a call that has ended is replaced by one that the server
// rejects, so that it is not stored later and the others keep their indexes.
func (m *message) encode() (*nats.Msg, int) {
	count, bodies := 0, make([][]byte, 0, len(m.parts))
	for _, p := range m.parts {
		count += len(p.jobs)
		if p.err == nil {
			bodies = append(bodies, p.body)
			continue
		}
		withdrawn := appendField(headers{{hdrID, ""}}.appendField(nil), "")
		bodies = append(bodies, slices.Repeat(withdrawn, len(p.jobs)))
	}
	body := bodies[0]
	if len(bodies) > 1 {
		body = slices.Concat(bodies...)
	}
	header := nats.Header{hdrJobs: {strconv.Itoa(count)}, nats.MsgIdHdr: {m.id}}
	return &nats.Msg{Subject: m.subject, Header: header, Data: body}, count
}

func (m *message) finish(reply *enqueueReply, err error) {
	offset := 0
	for _, p := range m.parts {
		if p.woken.add(1); p.err != nil || !p.awaited.Swap(false) {
			p.woken.add(-1)
		}
	}
	for _, p := range m.parts {
		if p.err == nil {
			p.reply, p.offset, p.err = reply, offset, err
			close(p.done)
		}
		offset += len(p.jobs)
	}
}
