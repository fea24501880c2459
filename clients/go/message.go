package holdfast

import (
	"errors"
	"slices"
	"strconv"
	"sync"
	"sync/atomic"
	"time"

	"github.com/nats-io/nats.go"
)

// errWithdrawn is the outcome of a part whose call has ended.
var errWithdrawn = errors.New("the call has ended")

// A part is as many jobs of one call as fit a message. Its sender and its caller share no other memory, so the caller can
// leave at any time.
type part struct {
	jobs []*Request // only for the caller
	body []byte
	lane *enqueueLane
	// awaited is set while the caller waits for done. A sender that clears it counts the caller in the lane's latch.
	awaited atomic.Bool
	// done is closed when err or reply is set. offset is the index of the first job in the reply.
	done   chan struct{}
	err    error
	reply  *enqueueReply
	offset int

	mu    sync.Mutex
	state partState
}

// partState is what a caller needs to know if its part gets no answer.
type partState struct {
	// since is the time from which the call's limit counts. While the part waits behind other messages, which it has done
	// from queued on, their progress moves it forward.
	since, queued time.Time
	// answerDue is zero unless a try is under way.
	answerDue   time.Time
	last        error // of the last try
	mayBeStored bool
	withdrawn   bool
}

func (p *part) measure() (count, bytes int) { return len(p.jobs), len(p.body) }

// update changes the part's state, and returns a copy.
func (p *part) update(change func(*partState)) partState {
	p.mu.Lock()
	defer p.mu.Unlock()
	change(&p.state)
	return p.state
}

// timeLeft returns how long the caller should wait. Once its limit has passed, it withdraws the part, and leaves only the
// time for a try that is under way.
func (p *part) timeLeft(limit time.Duration) time.Duration {
	p.mu.Lock()
	defer p.mu.Unlock()
	s := &p.state
	if left := limit - time.Since(s.since); left > 0 {
		return left
	}
	s.credit(p.lane.progress())
	if left := limit - time.Since(s.since); left > 0 {
		return left
	}
	s.withdraw()
	return time.Until(s.answerDue)
}

func (s *partState) withdraw() { s.withdrawn = true }

// credit takes the time off the call's clock in which the part was queued and others made progress.
func (s *partState) credit(progress time.Time) {
	if !s.queued.IsZero() && progress.After(s.queued) {
		s.since, s.queued = s.since.Add(progress.Sub(s.queued)), progress
	}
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

type enqueueReply struct {
	Error      *apiError `json:"error"`
	Stream     string    `json:"stream"`
	Seqs       []uint64  `json:"seqs"`
	Duplicates []int     `json:"duplicates"`
	Errors     []struct {
		apiError

		Index int `json:"index"`
	} `json:"errors"`
}

func (r *enqueueReply) storedAny() bool { return len(r.Errors) < len(r.Seqs) }

// A message is a coalesced enqueue. It keeps its ID through all tries.
type message struct {
	id    string
	parts []*part
	// mayBeStored is set once a try may have reached the queue. From then on, each job must keep its index.
	mayBeStored bool
	firstSent   time.Time // of that try
	// denied is set if the user may not declare the queue. It is the error if no try finds one.
	denied error
}

// update changes the state of each part, and ends those whose calls have ended. It reports whether any are left.
func (m *message) update(change func(*partState)) (waiting bool) {
	for _, p := range m.parts {
		switch {
		case p.err != nil:
		case p.update(change).withdrawn:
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

// recordFailure tells the callers how a try has ended. It reports whether any are left.
func (m *message) recordFailure(err error) bool {
	return m.update(func(s *partState) {
		s.last, s.mayBeStored, s.queued, s.answerDue = err, s.mayBeStored || m.mayBeStored, time.Time{}, time.Time{}
	})
}

func (m *message) measure() (count, bytes int) {
	for _, p := range m.parts {
		count, bytes = count+len(p.jobs), bytes+len(p.body)
	}
	return count, bytes
}

// body returns the jobs. Those of a call that has ended are replaced, so that they are not stored later and the others
// keep their indexes.
func (m *message) body() []byte {
	if len(m.parts) == 1 {
		return m.parts[0].body
	}
	bodies := make([][]byte, len(m.parts))
	for i, p := range m.parts {
		if bodies[i] = p.body; p.err != nil {
			bodies[i] = placeholders(len(p.jobs))
		}
	}
	return slices.Concat(bodies...)
}

// placeholders returns jobs that the server rejects.
func placeholders(count int) []byte {
	return slices.Repeat(appendField(headers{{hdrID, ""}}.appendField(nil), ""), count)
}

func (m *message) header() nats.Header {
	count, _ := m.measure()
	return nats.Header{hdrJobs: {strconv.Itoa(count)}, nats.MsgIdHdr: {m.id}}
}

// finish passes the outcome to the callers, and counts those that it wakes in woken.
func (m *message) finish(woken *latch, reply *enqueueReply, err error) {
	offset := 0
	for _, p := range m.parts {
		if woken.add(1); p.err != nil || !p.awaited.Swap(false) {
			woken.add(-1)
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
