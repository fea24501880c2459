package transport

import (
	"bytes"
	"errors"
	"slices"
	"strconv"
	"sync"
	"sync/atomic"
	"time"

	"github.com/nats-io/nats.go"

	"github.com/holdfast-mq/holdfast/clients/go/wire"
)

// errWithdrawn is the outcome of a part whose call has timed out or was cancelled, so that the part is not sent again.
var errWithdrawn = errors.New("the call has ended")

// A part is a run of jobs from one enqueue call that fits into one message. The caller is the goroutine of that call, and
// the sender is the lane's goroutine that sends the message. They share only the part, so the caller can return at any time.
type part struct {
	jobs []*Job // only for the caller
	// The encoded jobs are body followed by tail. Nothing changes either.
	body, tail []byte
	lane       *enqueueLane
	// awaited is set while the caller waits for done. A sender that clears it adds the caller to the lane's latch.
	awaited atomic.Bool
	// done is closed when err or reply is set. offset is the index of the first job in the reply.
	done   chan struct{}
	err    error
	reply  *enqueueReply
	offset int

	mu    sync.Mutex
	state partState
}

// partState decides when the caller times out, and whether its error then says that the jobs may be stored.
type partState struct {
	// The call's timeout counts from limitStart. queuedAt is when the part began to wait behind other messages, or zero.
	// While it waits, the progress of those messages moves both times forward.
	limitStart, queuedAt time.Time
	// answerDue is until when the caller waits for the try that is in flight. It is zero if there is none.
	answerDue   time.Time
	lastErr     error // of the last try
	mayBeStored bool
	withdrawn   bool
}

func (p *part) Measure() (count, bytes int) { return len(p.jobs), len(p.body) + len(p.tail) }

// updateState changes the part's state under its lock, and returns a copy.
func (p *part) updateState(change func(*partState)) partState {
	p.mu.Lock()
	defer p.mu.Unlock()
	change(&p.state)
	return p.state
}

// timeLeft returns how much longer the caller should wait. Once the limit has passed, it withdraws the part, and allows
// only the time for a try that is in flight.
func (p *part) timeLeft(limit time.Duration) time.Duration {
	p.mu.Lock()
	defer p.mu.Unlock()
	s := &p.state
	if left := limit - time.Since(s.limitStart); left > 0 {
		return left
	}
	s.creditQueueTime(p.lane.lastProgress())
	if left := limit - time.Since(s.limitStart); left > 0 {
		return left
	}
	s.withdraw()
	return time.Until(s.answerDue)
}

func (s *partState) withdraw() { s.withdrawn = true }

// creditQueueTime extends the call's timeout by the time that the part has waited while other messages made progress.
func (s *partState) creditQueueTime(progress time.Time) {
	if !s.queuedAt.IsZero() && progress.After(s.queuedAt) {
		s.limitStart = s.limitStart.Add(progress.Sub(s.queuedAt))
		s.queuedAt = progress
	}
}

// readReply sets the outcomes of the jobs, and returns those that are to be sent again.
func (p *part) readReply() []*Job {
	for i, job := range p.jobs {
		job.Seq = p.reply.Seqs[p.offset+i]
		job.Queue, job.QueueID = p.reply.Stream, p.reply.QueueID
		job.Err = nil
	}
	for _, index := range p.reply.Duplicates {
		if i := index - p.offset; i >= 0 && i < len(p.jobs) {
			p.jobs[i].Duplicate = true
		}
	}
	var again []*Job
	for _, failure := range p.reply.Errors {
		if i := failure.Index - p.offset; i >= 0 && i < len(p.jobs) {
			job := p.jobs[i]
			job.Err = &failure.Error
			if wire.IsTemporary(failure.Code) {
				again = append(again, job)
			}
		}
	}
	return again
}

type enqueueReply struct {
	Error      *wire.Error `json:"error"`
	Stream     string      `json:"stream"`
	QueueID    string      `json:"queue_id"`
	Seqs       []uint64    `json:"seqs"`
	Duplicates []int       `json:"duplicates"`
	Errors     []struct {
		wire.Error

		Index int `json:"index"`
	} `json:"errors"`
}

func (r *enqueueReply) storedAny() bool { return len(r.Errors) < len(r.Seqs) }

// An enqueueMessage is one NATS message with the parts of one or more calls. It keeps its ID through all tries, so that the
// server recognizes a repeat.
type enqueueMessage struct {
	id    string
	parts []*part
	// mayBeStored is set once a try may have reached the queue. From then on, each job must keep its index.
	mayBeStored bool
	firstSent   time.Time // of that try
	// denied is set if the NATS user may not declare the queue. It becomes the error if no try finds the queue.
	denied error
}

// updateParts changes the state of each part, and ends the withdrawn ones. It reports whether any caller still waits.
func (m *enqueueMessage) updateParts(change func(*partState)) (waiting bool) {
	for _, p := range m.parts {
		switch {
		case p.err != nil:
		case p.updateState(change).withdrawn:
			p.err = errWithdrawn
			close(p.done)
		default:
			waiting = true
		}
	}
	if !m.mayBeStored {
		m.parts = slices.DeleteFunc(m.parts, func(p *part) bool { return p.err != nil })
	}
	return waiting
}

// recordFailure stores the error of a try in each part. It reports whether any caller still waits.
func (m *enqueueMessage) recordFailure(err error) bool {
	return m.updateParts(func(s *partState) {
		s.lastErr = err
		s.mayBeStored = s.mayBeStored || m.mayBeStored
		s.queuedAt = time.Time{}
		s.answerDue = time.Time{}
	})
}

func (m *enqueueMessage) measure() (count, bytes int) {
	for _, p := range m.parts {
		count += len(p.jobs)
		bytes += len(p.body) + len(p.tail)
	}
	return count, bytes
}

// body returns the encoded jobs. Those of a withdrawn part are replaced by placeholders, so that they are not stored later
// and the other jobs keep their indexes. It may use the buffer.
func (m *enqueueMessage) body(buffer *bytes.Buffer) []byte {
	if len(m.parts) == 1 && len(m.parts[0].tail) == 0 {
		return m.parts[0].body
	}
	buffer.Reset()
	for _, p := range m.parts {
		if p.err != nil {
			buffer.Write(placeholderJobs(len(p.jobs)))
		} else {
			buffer.Write(p.body)
			buffer.Write(p.tail)
		}
	}
	return buffer.Bytes()
}

// bodyBuffers has the buffers of message bodies. The connection copies a body, so its buffer is free after the request.
var bodyBuffers = sync.Pool{New: func() any { return new(bytes.Buffer) }} //nolint:gochecknoglobals // a cache

// placeholderJobs returns encoded jobs with an empty ID, which the server rejects.
func placeholderJobs(count int) []byte {
	return slices.Repeat(wire.AppendField(wire.AppendField(nil, "Holdfast-Id: \r\n"), ""), count)
}

func (m *enqueueMessage) header() nats.Header {
	count, _ := m.measure()
	return nats.Header{wire.HeaderJobs: {strconv.Itoa(count)}, nats.MsgIdHdr: {m.id}}
}

// finishParts passes the outcome to the callers. It first adds the waiting ones to the latch woken, so that their next jobs
// can share a message.
func (m *enqueueMessage) finishParts(woken *Latch, reply *enqueueReply, err error) {
	for _, p := range m.parts {
		woken.Add(1) // before the swap, after which the caller may subtract itself
		if p.err != nil || !p.awaited.Swap(false) {
			woken.Add(-1)
		}
	}
	offset := 0
	for _, p := range m.parts {
		if p.err == nil {
			p.reply = reply
			p.offset = offset
			p.err = err
			close(p.done)
		}
		offset += len(p.jobs)
	}
}
