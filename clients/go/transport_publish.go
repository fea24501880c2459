package holdfast

import (
	"bytes"
	"cmp"
	"context"
	"crypto/rand"
	"encoding/binary"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/nats-io/nats.go"
)

// lastTryGrace is how long a call waits past its timeout for a try in flight, whose answer shows whether the job is stored.
const lastTryGrace = 250 * time.Millisecond

// maxRepeatTime is how long a message that may be stored is repeated. The server recognizes a repeat for two minutes.
const maxRepeatTime = 100 * time.Second

// errSplit means that a message stored nothing, and that its entries must be sent in smaller messages.
var errSplit = errors.New("the message is too large")

// A jobTooLargeError fails one job, and not the rest of its call.
type jobTooLargeError struct{ error }

func (e jobTooLargeError) Unwrap() error { return e.error }

// A publisher is the backend of a client with a server. It splits the jobs of a call into parts, queues those in the lane
// of their subject, and waits for their outcomes. The lane combines the parts of concurrent calls into messages.
type publisher struct {
	*conn

	client *Client
	lanes  sync.Map // destination to *enqueueLane, while it is being published to
	queues sync.Map // name to *queueFacts
	timers sync.Pool
}

type destination struct {
	queue, subject string
	hasTenant      bool // in the subject
}

// queueFacts records the properties of a queue that the client has inferred from the answers to its enqueues.
type queueFacts struct {
	// responsive is false before the first answer, and after a timeout.
	responsive atomic.Bool
	// needsNoTenant is set once the queue has stored a job with hdrNoTenant, which proves that it has no tenant token.
	needsNoTenant atomic.Bool
	// bodyLimit is 0 unless the queue's node has a lower limit than the NATS server in front of it.
	bodyLimit atomic.Int64
}

func (r *Request) size() int { return 2*fieldPrefix + r.headers.size() + len(r.Args) }

func (p *publisher) publish(ctx context.Context, jobs []*Request) {
	_ = p.publishParts(ctx, jobs) // the jobs have the error
}

// publishParts sends jobs in parts, with up to maxInFlight open at once. It returns the error that stopped it, if any.
func (p *publisher) publishParts(ctx context.Context, jobs []*Request) error {
	maxOpen := maxInFlight
	ordered := func(job *Request) bool { return job.Header(hdrKey) != "" || job.Header(hdrUnique) != "" }
	if slices.ContainsFunc(jobs, ordered) {
		maxOpen = 1 // a repeated message must not follow a later one
	}
	var open []*part
	err := context.Cause(ctx)
	for len(open) > 0 || (len(jobs) > 0 && err == nil) {
		if len(open) == maxOpen || len(jobs) == 0 || err != nil {
			err = cmp.Or(err, p.awaitOutcomes(ctx, open[0]))
			open = open[1:]
			continue
		}
		lane, now := p.laneFor(jobs[0]), time.Now()
		n := countFitting(jobs, lane.limit())
		queued := lane.queuePart(jobs[:n], partState{limitStart: now, queuedAt: now})
		open = append(open, queued)
		jobs = jobs[n:]
	}
	if len(jobs) > 0 {
		failAll(jobs, withConsequence(err, jobNotStored))
	}
	return err
}

// countFitting returns how many of the first jobs fit into one message. That is at least one, even if it is too large.
func countFitting(jobs []*Request, limit int) int {
	for n, job := range jobs {
		limit -= job.size()
		if limit < 0 || n == maxEntries {
			return max(n, 1)
		}
	}
	return len(jobs)
}

// laneFor returns the lane for a job's subject. An idle lane is removed from the map, because each tenant may have its own
// subject. A caller that still holds such a lane can continue to use it.
func (p *publisher) laneFor(job *Request) *enqueueLane {
	to := destination{job.Queue, job.subject, job.tenantInSubject}
	value, found := p.lanes.Load(to)
	if !found {
		facts, _ := p.queues.LoadOrStore(to.queue, &queueFacts{})
		lane := &enqueueLane{destination: to, conn: p.conn, client: p.client}
		lane.facts, _ = facts.(*queueFacts)
		lane.woken = &latch{}
		lane.send = lane.sendParts
		lane.limit = lane.packLimit
		lane.idle = func() { p.lanes.CompareAndDelete(lane.destination, lane) }
		value, _ = p.lanes.LoadOrStore(to, lane)
	}
	lane, _ := value.(*enqueueLane)
	return lane
}

// awaitOutcomes waits for a part's reply, sets the outcomes of its jobs, and sends again those that failed temporarily. It
// returns an error only if the rest of the call would fail in the same way.
func (p *publisher) awaitOutcomes(ctx context.Context, sent *part) error {
	for try := 0; ; try++ {
		switch err := p.awaitReply(ctx, sent); {
		case err == nil:
		case errors.Is(err, errSplit):
			return p.publishParts(ctx, sent.jobs)
		case errors.As(err, new(jobTooLargeError)):
			failAll(sent.jobs, err)
			return nil
		default:
			failAll(sent.jobs, err)
			return err
		}
		again := sent.readReply()
		if len(again) == 0 {
			return nil
		}
		state := partState{limitStart: sent.updateState((*partState).withdraw).limitStart, lastErr: again[0].err}
		pause := backoff(try)
		if time.Since(state.limitStart)+pause > p.client.requestTimeout || !sleep(ctx, pause) {
			err := p.client.errUnconfirmed(ctx, jobNotStored, state.lastErr)
			failAll(again, err)
			return err
		}
		state.queuedAt = time.Now()
		sent = p.laneFor(again[0]).queuePart(again, state)
	}
}

// awaitReply returns nil once a part has its reply. After an error, the part is not sent again.
func (p *publisher) awaitReply(ctx context.Context, sent *part) error {
	sent.awaited.Store(true)
	done := p.waitForSender(ctx, sent)
	if !sent.awaited.Swap(false) {
		sent.lane.woken.add(-1)
	}
	if done && !errors.Is(sent.err, errWithdrawn) {
		return sent.err
	}
	state := sent.updateState((*partState).withdraw)
	last := cmp.Or(state.lastErr, sent.lane.stallCause())
	switch {
	case state.mayBeStored || !state.answerDue.IsZero():
		return p.client.errUnconfirmed(ctx, jobMayBeStored, last)
	case errors.Is(last, ErrNoQueue) && ctx.Err() == nil:
		return last
	}
	return p.client.errUnconfirmed(ctx, jobNotStored, last)
}

// waitForSender reports whether a part is done before ctx ends or the call's time is up.
func (p *publisher) waitForSender(ctx context.Context, sent *part) bool {
	timer, ok := p.timers.Get().(*time.Timer)
	if !ok {
		timer = time.NewTimer(p.client.requestTimeout)
	}
	defer p.timers.Put(timer)
	defer timer.Stop()
	for {
		left := sent.timeLeft(p.client.requestTimeout)
		if left <= 0 {
			return isClosed(sent.done)
		}
		timer.Reset(left)
		select {
		case <-sent.done:
			return true
		case <-ctx.Done():
			return false
		case <-timer.C:
		}
	}
}

// An enqueueLane sends the jobs of one subject.
type enqueueLane struct {
	coalescer[*part]
	destination

	conn   *conn
	client *Client
	facts  *queueFacts
	stall  atomic.Pointer[laneStall] // nil unless the last try has failed
}

// A laneStall describes a series of failed tries. During it, the progress of other lanes extends no timeout in this lane.
type laneStall struct {
	progress time.Time // of the connection, when it began
	last     error
}

// lastProgress returns when a message ahead of the lane's waiting parts was last answered.
func (l *enqueueLane) lastProgress() time.Time {
	if s := l.stall.Load(); s != nil {
		return s.progress
	}
	return l.conn.window.lastProgress()
}

// stallCause returns why the lane's waiting parts have not been sent.
func (l *enqueueLane) stallCause() error {
	if s := l.stall.Load(); s != nil {
		return s.last
	}
	return nats.ErrTimeout
}

func (l *enqueueLane) packLimit() int {
	return atMost(l.conn.packLimit(), int(l.facts.bodyLimit.Load()))
}

// queuePart encodes jobs as a part, and queues it for the lane's senders.
func (l *enqueueLane) queuePart(jobs []*Request, state partState) *part {
	started := &part{jobs: jobs, lane: l, state: state, done: make(chan struct{})}
	// The arguments of a large job are copied only once, into the message. Middleware may reuse them after the call.
	if job := jobs[0]; len(jobs) == 1 && len(job.Args) >= largeArgs && len(l.client.middleware) == 0 {
		head := job.headers.appendField(make([]byte, 0, job.size()-len(job.Args)))
		started.body, started.tail = binary.BigEndian.AppendUint32(head, uint32(len(job.Args))), job.Args
	} else {
		started.body = encodeJobs(jobs)
	}
	l.add(started)
	return started
}

// largeArgs is the size from which a copy of a job's arguments is worth avoiding.
const largeArgs = 1 << 10

func encodeJobs(jobs []*Request) []byte {
	size := 0
	for _, job := range jobs {
		size += job.size()
	}
	body := make([]byte, 0, size)
	for _, job := range jobs {
		body = appendField(job.headers.appendField(body), job.Args)
	}
	return body
}

// sendParts sends parts as one message, and repeats it until it is answered or all their calls have ended.
func (l *enqueueLane) sendParts(parts []*part) {
	m := &enqueueMessage{id: rand.Text(), parts: parts}
	for try := 0; ; try++ {
		reply, err := l.trySend(m)
		if errors.Is(err, errTransient) {
			err = l.prepareRetry(m, err)
			if err == nil {
				time.Sleep(backoff(try))
				now := time.Now()
				m.updateParts(func(s *partState) { s.queuedAt = now })
				continue
			}
		} else if !errors.Is(err, errWithdrawn) {
			l.stall.Store(nil)
		}
		m.finishParts(l.woken, reply, err)
		return
	}
}

// trySend sends a message once. If it exceeds max_payload, the error is errSplit, or a jobTooLargeError for a single job.
func (l *enqueueLane) trySend(m *enqueueMessage) (*enqueueReply, error) {
	if len(m.parts) == 0 {
		return nil, errWithdrawn
	}
	count, size := m.measure()
	limit := l.conn.bodyLimit()
	if size <= limit {
		buffer, _ := bodyBuffers.Get().(*bytes.Buffer)
		defer bodyBuffers.Put(buffer)
		return l.sendAndRead(m, size, func() []byte { return m.body(buffer) })
	}
	if m.mayBeStored {
		// The limit has fallen since an earlier try. If that was stored, a repeat without the jobs gets its reply.
		body := placeholderJobs(count)
		reply, err := l.sendAndRead(m, len(body), func() []byte { return body })
		if err != nil || reply.storedAny() {
			return reply, err
		}
	}
	if count > 1 {
		return nil, errSplit
	}
	return nil, jobTooLargeError{
		invalidf("the job has %d bytes, and max_payload allows %d; store large data elsewhere", size, limit),
	}
}

// sendAndRead waits for space in the upload window, writes a message, and reads the answer. body is called only after the
// withdrawn parts have been removed.
func (l *enqueueLane) sendAndRead(m *enqueueMessage, size int, body func() []byte) (*enqueueReply, error) {
	window := &l.conn.window
	f := window.admit(context.Background(), size)
	defer f.end(flightReleased)
	if !m.mayBeStored {
		m.firstSent = time.Now()
	} else if time.Since(m.firstSent) > maxRepeatTime {
		return nil, unconfirmedError{limit: maxRepeatTime, consequence: jobMayBeStored, last: l.stallCause()}
	}
	err := l.conn.checkReady()
	progress := l.lastProgress()
	due := time.Now().Add(lastTryGrace)
	if size > window.size() {
		due = due.Add(window.uploadTime())
	}
	waiting := m.updateParts(func(s *partState) {
		s.creditQueueTime(progress)
		s.queuedAt = time.Time{}
		if err == nil && !s.withdrawn {
			s.answerDue = due
		}
	})
	if !waiting {
		return nil, errWithdrawn
	}
	if err != nil {
		return nil, err
	}
	encoded := &nats.Msg{Subject: l.subject, Header: m.header(), Data: body()}
	if !l.hasTenant && !l.facts.needsNoTenant.Load() {
		encoded.Header.Set(hdrNoTenant, "true")
	}
	answer, err := l.conn.request(context.Background(), encoded, answerTimeout, f)
	if errors.Is(err, nats.ErrMaxPayload) { // it has just fallen
		return nil, fmt.Errorf("%w: %w", errTransient, nats.ErrMaxPayload)
	}
	mayHaveArrived := !errors.Is(err, nats.ErrNoResponders) && !errors.Is(err, errDisconnected)
	m.mayBeStored = m.mayBeStored || mayHaveArrived
	if err != nil {
		return nil, err
	}
	return l.readAnswer(m, answer.Data)
}

// readAnswer decodes the answer to a message, and updates the facts about the queue.
func (l *enqueueLane) readAnswer(m *enqueueMessage, data []byte) (*enqueueReply, error) {
	count, size := m.measure()
	reply := &enqueueReply{}
	switch err := json.Unmarshal(data, reply); {
	case err != nil, reply.Error == nil && len(reply.Seqs) != count:
		return nil, fmt.Errorf(`%w takes %s: something else answered %.100q; use another queue name, or remove `+
			`that stream and run "holdfast queue add %s"`, ErrNoQueue, l.subject, data, l.queue)
	case reply.Error == nil:
	case reply.Error.Code != codeTooLarge:
		return nil, reply.Error.classify(l.queue)
	case count == 1:
		return nil, jobTooLargeError{reply.Error.classify(l.queue)}
	default:
		l.facts.bodyLimit.Store(int64(atMost(size/2, int(l.facts.bodyLimit.Load()))))
		return nil, errSplit
	}
	l.facts.responsive.Store(true)
	if !l.hasTenant && reply.storedAny() {
		l.facts.needsNoTenant.Store(true)
	}
	if reply.Stream != l.queue {
		l.client.recordStoredName(l.queue, reply.Stream)
	}
	return reply, nil
}

// prepareRetry records a temporary failure, and declares the queue if it may be missing. It returns an error if the message
// is not to be sent again.
func (l *enqueueLane) prepareRetry(m *enqueueMessage, cause error) error {
	// Any subscriber, such as "nats sub '>'", turns "no responders" into a timeout.
	missing := errors.Is(cause, nats.ErrNoResponders) ||
		(errors.Is(cause, nats.ErrTimeout) && !l.facts.responsive.Swap(false))
	if missing && m.denied != nil {
		cause, missing = m.denied, false
	}
	l.stall.Store(&laneStall{l.lastProgress(), cause})
	if !m.recordFailure(cause) {
		return errWithdrawn
	}
	if !missing {
		return nil
	}
	ctx, cancel := context.WithTimeout(context.Background(), answerTimeout)
	defer cancel()
	info, err := l.client.declareQueue(ctx, l.queue, apiRequest{})
	switch {
	case err == nil && !info.storesSubject(l.subject):
		return info.errWrongSubject(l.queue, l.subject)
	case err == nil && errors.Is(cause, nats.ErrNoResponders):
		l.stall.Store(nil)
	case errors.Is(err, ErrPermission): // the queue may be between two leaders, or a worker may be about to create it
		m.denied = fmt.Errorf(`%w answers on %s: %s is missing or unavailable; check /readyz on the nodes, and if the `+
			`queue is missing, run "holdfast queue add %s", or let this client create it (%s)`,
			ErrNoQueue, l.subject, l.queue, l.queue, err.Error())
	case err != nil && !errors.Is(err, ErrUnconfirmed) && ctx.Err() == nil:
		return err
	}
	return nil
}
