package transport

import (
	"bytes"
	"cmp"
	"context"
	"crypto/rand"
	"encoding/binary"
	"encoding/json"
	"errors"
	"fmt"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/nats-io/nats.go"

	"github.com/holdfast-mq/holdfast/clients/go/wire"
)

// lastTryGrace is how long a call waits past its timeout for a try in flight, whose answer shows whether the job is stored.
const lastTryGrace = 250 * time.Millisecond

// maxRepeatTime is how long a message that may be stored is repeated. The server recognizes a repeat for two minutes.
const maxRepeatTime = 100 * time.Second

// ErrSplit means that a message stored nothing, and that its entries must be sent in smaller messages.
var ErrSplit = errors.New("the message is too large")

// ErrQueueDeleted is the answer of a queue that has just been deleted. A moment later, its subjects have no responders.
var ErrQueueDeleted = errors.New("the queue has just been deleted")

// A JobTooLargeError fails one job, and not the rest of its call.
type JobTooLargeError struct{ error }

func (e JobTooLargeError) Unwrap() error { return e.error }

// A Publisher stores jobs. It splits the jobs of a call into parts, queues those in the lane of their subject, and waits for
// their outcomes. The lane combines the parts of concurrent calls into messages. It is safe for concurrent use.
type Publisher struct {
	Conn *Conn
	// FillOptions gives jobs the declared options of their task on a leader of release 0.9.0. Later ones always do that.
	FillOptions bool
	// FindQueue, unless it is nil, is called when nothing seems to take a subject. It may create the queue. Its error fails
	// the message, except that the message is repeated after [ErrUnconfirmed] and [ErrPermission].
	FindQueue func(ctx context.Context, queue, subject string, mayBeStored bool) error

	lanes  sync.Map // destination to *enqueueLane, while it is being published to
	queues sync.Map // name to *queueFacts, once the queue has answered
	timers sync.Pool
}

// A Call says where and how jobs are stored.
type Call struct {
	Queue, Subject string
	// AssumesNoTenantToken makes a queue with a tenant token reject the jobs. It would take a part of the task
	// as the tenant.
	AssumesNoTenantToken bool
	// Timeout is how long the jobs are repeated without progress.
	Timeout time.Duration
	// Ordered stores the jobs in order, by sending one message at a time.
	Ordered bool
	// ReusesPayloads lets the caller change the payloads after the call.
	ReusesPayloads bool
}

// A Job is a job to store, with its outcome.
type Job struct {
	// Headers has lines of the form "Name: value\r\n".
	Headers, Payload []byte

	Queue, QueueID string
	Seq            uint64
	Duplicate      bool
	// Err is a [*wire.Error] if the server has rejected the job. See also [MayBeStored].
	Err error
}

type destination struct {
	queue, subject       string
	assumesNoTenantToken bool
}

// queueFacts records the properties of a queue that the client has inferred from the answers to its enqueues.
type queueFacts struct {
	// responsive is false before the first answer, and after a timeout.
	responsive atomic.Bool
	// bodyLimit is 0 unless the queue's node has a lower limit than the NATS server in front of it.
	bodyLimit atomic.Int64
}

func (j *Job) size() int { return 2*wire.FieldPrefix + len(j.Headers) + len(j.Payload) }

// MaxPayload returns the size of the largest payload that fits a message beside headers of a size.
func (p *Publisher) MaxPayload(headers int) int {
	return p.Conn.BodyLimit() - 2*wire.FieldPrefix - headers
}

// Publish stores each job once, and sets its outcome. It repeats messages through leader changes and overload.
func (p *Publisher) Publish(ctx context.Context, call Call, jobs []Job) {
	pointers := make([]*Job, len(jobs))
	for i := range jobs {
		pointers[i] = &jobs[i]
	}
	_ = p.publishParts(ctx, &call, pointers) // the jobs have the error
}

func failAll(jobs []*Job, err error) {
	for _, job := range jobs {
		job.Err = err
	}
}

func (c *Call) unconfirmed(ctx context.Context, consequence string, last error) error {
	return UnconfirmedError{Limit: c.Timeout, Consequence: consequence, Last: last, Ended: ctx.Err()}
}

// publishParts sends jobs in parts, with up to MaxInFlight open at once. It returns the error that stopped it, if any.
func (p *Publisher) publishParts(ctx context.Context, call *Call, jobs []*Job) error {
	maxOpen := MaxInFlight
	if call.Ordered {
		maxOpen = 1 // a repeated message must not follow a later one
	}
	var open []*part
	err := context.Cause(ctx)
	for len(open) > 0 || (len(jobs) > 0 && err == nil) {
		if len(open) == maxOpen || len(jobs) == 0 || err != nil {
			err = cmp.Or(err, p.awaitOutcomes(ctx, call, open[0]))
			open = open[1:]
			continue
		}
		lane, now := p.laneFor(call), time.Now()
		n := countFitting(jobs, lane.Limit())
		queued := lane.queuePart(call, jobs[:n], partState{limitStart: now, queuedAt: now})
		open = append(open, queued)
		jobs = jobs[n:]
	}
	if len(jobs) > 0 {
		failAll(jobs, WithConsequence(err, JobNotStored))
	}
	return err
}

// countFitting returns how many of the first jobs fit into one message. That is at least one, even if it is too large.
func countFitting(jobs []*Job, limit int) int {
	for n, job := range jobs {
		limit -= job.size()
		if limit < 0 || n == wire.MaxEntries {
			return max(n, 1)
		}
	}
	return len(jobs)
}

// laneFor returns the lane for a call's subject. An idle lane is removed from the map, because each tenant may have its own
// subject. A caller that still holds such a lane can continue to use it.
func (p *Publisher) laneFor(call *Call) *enqueueLane {
	to := destination{call.Queue, call.Subject, call.AssumesNoTenantToken}
	value, found := p.lanes.Load(to)
	if !found {
		facts, known := p.queues.Load(to.queue)
		if !known {
			facts = &queueFacts{}
		}
		lane := &enqueueLane{destination: to, conn: p.Conn, publisher: p}
		lane.facts, _ = facts.(*queueFacts)
		lane.Woken = &Latch{}
		lane.Send = lane.sendParts
		lane.Limit = lane.packLimit
		lane.idle = func() { p.lanes.CompareAndDelete(lane.destination, lane) }
		value, _ = p.lanes.LoadOrStore(to, lane)
	}
	lane, _ := value.(*enqueueLane)
	return lane
}

// awaitOutcomes waits for a part's reply, sets the outcomes of its jobs, and sends again those that failed temporarily. It
// returns an error only if the rest of the call would fail in the same way.
func (p *Publisher) awaitOutcomes(ctx context.Context, call *Call, sent *part) error {
	for try := 0; ; try++ {
		err := p.awaitReply(ctx, call, sent)
		switch tooLarge, isTooLarge := errors.AsType[JobTooLargeError](err); {
		case err == nil:
		case errors.Is(err, ErrSplit):
			return p.publishParts(ctx, call, sent.jobs)
		case isTooLarge:
			failAll(sent.jobs, tooLarge)
			return nil
		default:
			failAll(sent.jobs, err)
			return err
		}
		again := sent.readReply()
		if len(again) == 0 {
			return nil
		}
		state := partState{limitStart: sent.updateState((*partState).withdraw).limitStart, lastErr: again[0].Err}
		pause := Backoff(try)
		if time.Since(state.limitStart)+pause > call.Timeout || !Sleep(ctx, pause) {
			err := call.unconfirmed(ctx, JobNotStored, state.lastErr)
			failAll(again, err)
			return err
		}
		state.queuedAt = time.Now()
		sent = p.laneFor(call).queuePart(call, again, state)
	}
}

// awaitReply returns nil once a part has its reply. After an error, the part is not sent again.
func (p *Publisher) awaitReply(ctx context.Context, call *Call, sent *part) error {
	sent.awaited.Store(true)
	done := p.waitForSender(ctx, call, sent)
	if !sent.awaited.Swap(false) {
		sent.lane.Woken.Add(-1)
	}
	if done && !errors.Is(sent.err, errWithdrawn) {
		return sent.err
	}
	state := sent.updateState((*partState).withdraw)
	last := cmp.Or(state.lastErr, sent.lane.stallCause())
	switch {
	case state.mayBeStored || !state.answerDue.IsZero():
		return call.unconfirmed(ctx, JobMayBeStored, last)
	case errors.Is(last, ErrNoQueue) && ctx.Err() == nil:
		return last
	}
	return call.unconfirmed(ctx, JobNotStored, last)
}

// waitForSender reports whether a part is done before ctx ends or the call's time is up.
func (p *Publisher) waitForSender(ctx context.Context, call *Call, sent *part) bool {
	timer, ok := p.timers.Get().(*time.Timer)
	if !ok {
		timer = time.NewTimer(call.Timeout)
	}
	defer p.timers.Put(timer)
	defer timer.Stop()
	for {
		left := sent.timeLeft(call.Timeout)
		if left <= 0 {
			return IsClosed(sent.done)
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
	Coalescer[*part]
	destination

	conn      *Conn
	publisher *Publisher
	facts     *queueFacts
	stall     atomic.Pointer[laneStall] // nil unless the last try has failed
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
	return AtMost(l.conn.PackLimit(), int(l.facts.bodyLimit.Load()))
}

// queuePart encodes jobs as a part, and queues it for the lane's senders.
func (l *enqueueLane) queuePart(call *Call, jobs []*Job, state partState) *part {
	started := &part{jobs: jobs, lane: l, state: state, done: make(chan struct{})}
	// The payload of a large job is copied only once, into the message.
	if job := jobs[0]; len(jobs) == 1 && len(job.Payload) >= largePayload && !call.ReusesPayloads {
		head := wire.AppendField(make([]byte, 0, job.size()-len(job.Payload)), job.Headers)
		started.body, started.tail = binary.BigEndian.AppendUint32(head, uint32(len(job.Payload))), job.Payload
	} else {
		started.body = encodeJobs(jobs)
	}
	l.Add(started)
	return started
}

// largePayload is the size from which a copy of a job's payload is worth avoiding.
const largePayload = 1 << 10

func encodeJobs(jobs []*Job) []byte {
	size := 0
	for _, job := range jobs {
		size += job.size()
	}
	body := make([]byte, 0, size)
	for _, job := range jobs {
		body = wire.AppendField(wire.AppendField(body, job.Headers), job.Payload)
	}
	return body
}

// sendParts sends parts as one message, and repeats it until it is answered or all their calls have ended.
func (l *enqueueLane) sendParts(parts []*part) {
	m := &enqueueMessage{id: rand.Text(), parts: parts}
	for try := 0; ; try++ {
		isRepeat := m.mayBeStored
		reply, err := l.trySend(m)
		if errors.Is(err, ErrTemporary) {
			err = l.prepareRetry(m, err)
			if err == nil {
				time.Sleep(Backoff(try))
				now := time.Now()
				m.updateParts(func(s *partState) { s.queuedAt = now })
				continue
			}
		} else if !errors.Is(err, errWithdrawn) {
			l.stall.Store(nil)
			if err != nil && isRepeat {
				err = doubtError{err}
			}
		}
		m.finishParts(l.Woken, reply, err)
		return
	}
}

// trySend sends a message once. If it exceeds max_payload, the error is ErrSplit, or a JobTooLargeError for a single job.
func (l *enqueueLane) trySend(m *enqueueMessage) (*enqueueReply, error) {
	if len(m.parts) == 0 {
		return nil, errWithdrawn
	}
	count, size := m.measure()
	limit := l.conn.BodyLimit()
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
		return nil, ErrSplit
	}
	return nil, JobTooLargeError{
		fmt.Errorf("%w: the job has %d bytes, and max_payload allows %d; store large data elsewhere",
			ErrInvalid, size, limit),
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
		return nil, UnconfirmedError{Limit: maxRepeatTime, Consequence: JobMayBeStored, Last: l.stallCause()}
	}
	err := l.conn.CheckReady()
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
	if l.assumesNoTenantToken {
		encoded.Header.Set("X-Holdfast-No-Tenant", "true")
	}
	if l.publisher.FillOptions {
		encoded.Header.Set("X-Holdfast-Fill-Options", "true")
	}
	answer, err := l.conn.Request(context.Background(), encoded, AnswerTimeout, f)
	if errors.Is(err, nats.ErrMaxPayload) { // it has just fallen
		return nil, fmt.Errorf("%w: %w", ErrTemporary, nats.ErrMaxPayload)
	}
	mayHaveArrived := !errors.Is(err, nats.ErrNoResponders) && !errors.Is(err, ErrDisconnected)
	var reply *enqueueReply
	if err == nil {
		reply, err = l.readAnswer(m, answer.Data)
	}
	m.mayBeStored = m.mayBeStored || (mayHaveArrived && !errors.Is(err, ErrQueueDeleted))
	return reply, err
}

// readAnswer decodes the answer to a message, and updates the facts about the queue.
func (l *enqueueLane) readAnswer(m *enqueueMessage, data []byte) (*enqueueReply, error) {
	count, size := m.measure()
	if !l.facts.responsive.Load() {
		l.publisher.queues.Store(strings.Clone(l.queue), l.facts)
	}
	reply := &enqueueReply{}
	switch err := json.Unmarshal(data, reply); {
	case err != nil, reply.Error == nil && len(reply.Seqs) != count:
		return nil, doubtError{fmt.Errorf(`%w takes %s: something else answered %.100q; use another queue name, or remove `+
			`that stream and run "holdfast queue add %s"`, ErrNoQueue, l.subject, data, l.queue)}
	case reply.Error == nil:
	case reply.Error.Code == wire.CodeNoStream:
		return nil, fmt.Errorf("%w: %w (%w)", ErrTemporary, ErrQueueDeleted, nats.ErrNoResponders)
	case wire.IsTemporary(reply.Error.Code):
		return nil, fmt.Errorf("%w: %w", ErrTemporary, reply.Error)
	case reply.Error.Code != wire.CodeTooLarge:
		return nil, reply.Error
	case count == 1:
		return nil, JobTooLargeError{reply.Error}
	default:
		l.facts.bodyLimit.Store(int64(AtMost(size/2, int(l.facts.bodyLimit.Load()))))
		return nil, ErrSplit
	}
	l.facts.responsive.Store(true)
	return reply, nil
}

// prepareRetry records a temporary failure, and looks for the queue if it may be missing. It returns an error if the message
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
	if !missing || l.publisher.FindQueue == nil {
		return nil
	}
	ctx, cancel := context.WithTimeout(context.Background(), AnswerTimeout)
	defer cancel()
	switch err := l.publisher.FindQueue(ctx, l.queue, l.subject, m.mayBeStored); {
	case err == nil && errors.Is(cause, nats.ErrNoResponders):
		l.stall.Store(nil)
	case errors.Is(err, ErrPermission): // the queue may be between two leaders, or a worker may be about to create it
		m.denied = fmt.Errorf(`%w answers on %s: %s is missing or unavailable; check /readyz on the nodes, and if the `+
			`queue is missing, run "holdfast queue add %s", or let this client create it (%s)`,
			ErrNoQueue, l.subject, l.queue, l.queue, err.Error())
	case err != nil && !errors.Is(err, ErrUnconfirmed) && ctx.Err() == nil:
		if errors.Is(cause, ErrQueueDeleted) {
			return fmt.Errorf("%w: %w", ErrQueueDeleted, err)
		}
		return err
	}
	return nil
}
