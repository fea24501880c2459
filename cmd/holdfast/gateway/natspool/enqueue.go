package natspool

import (
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/holdfast-mq/holdfast/cmd/holdfast/natsclient"
	"github.com/holdfast-mq/holdfast/ingress/jsapi"
)

const (
	// maxSenders is the number of a subject's messages in flight. The jobs that arrive meanwhile share the next one.
	maxSenders                         = 2
	maxMessageJobs, targetMessageBytes = 256, 256 << 10
	// electionTime is how long an unknown subject may lack responders before its queue counts as missing.
	electionTime = 3 * time.Second
)

var errUnserved = errors.New("no queue takes the subject")

// Job is a job to enqueue. The caller has checked the syntax of its names and headers.
type Job struct {
	Queue, Task, Tenant string
	// TenantToken is the position of the tenant in the subject, if the caller has stated it.
	TenantToken int
	// Headers are lines that end in CRLF. They include the tenant.
	Headers string
	Payload []byte
}

type destination struct {
	subject   string
	hasTenant bool
}

// A lane has the unsent jobs of one destination. It exists while it has senders.
type lane struct {
	waiting []queuedJob
	senders int
}

type queuedJob struct {
	*Job
	deadline time.Time
	outcome  chan natsclient.Enqueued
}

// Enqueue stores a job once, and declares its queue if necessary.
func (s *Session) Enqueue(job *Job) natsclient.Enqueued {
	began, deadline := time.Now(), s.newDeadline()
	for delay := firstPause; ; delay = min(2*delay, maxPause) {
		facts, err := s.factsOf(job.Queue)
		if err != nil {
			return natsclient.Enqueued{Err: err}
		}
		to, err := facts.destinationOf(job)
		if err != nil {
			s.forgetFacts(job.Queue)
			return natsclient.Enqueued{Err: err}
		}
		outcome := <-s.addToLane(to, job, deadline)
		switch {
		case outcome.Err == nil:
			facts.hasStored.Store(true)
			return outcome
		case !errors.Is(outcome.Err, errUnserved):
		case !facts.assumed:
			s.forgetFacts(job.Queue)
			outcome.Err = errNoResponders
		case facts.hasStored.Load(), time.Since(began) < min(electionTime, s.config.Connection.Timeout/2):
			outcome.Err = errNoResponders
		default:
			outcome.Err = fmt.Errorf(`%w: nothing takes the subject %s; start a worker or run "holdfast queue add", `+
				`and send Holdfast-Tenant-Token if the queue has a tenant token`, ErrNoQueue, to.subject)
		}
		if !IsTemporary(outcome.Err) || time.Until(deadline) < delay+firstPause || !pause(s.ctx, delay) {
			return outcome
		}
	}
}

func (s *Session) addToLane(to destination, job *Job, deadline time.Time) <-chan natsclient.Enqueued {
	queued := queuedJob{job, deadline, make(chan natsclient.Enqueued, 1)}
	s.mu.Lock()
	defer s.mu.Unlock()
	l := s.lanes[to]
	if l == nil {
		l = &lane{}
		s.lanes[to] = l
	}
	l.waiting = append(l.waiting, queued)
	if l.senders < maxSenders {
		l.senders++
		go func() {
			for jobs := s.takeJobs(to); len(jobs) > 0; jobs = s.takeJobs(to) {
				s.sendJobs(to, jobs)
			}
		}()
	}
	return queued.outcome
}

// takeJobs returns the jobs of a sender's next message. If there are none, that sender has ended.
func (s *Session) takeJobs(to destination) (jobs []queuedJob) {
	s.mu.Lock()
	defer s.mu.Unlock()
	l, now := s.lanes[to], time.Now()
	taken, size := 0, 0
	for _, job := range l.waiting {
		size += len(job.Headers) + len(job.Payload)
		isFull := size > targetMessageBytes || len(jobs) == maxMessageJobs
		if isFull && len(jobs) > 0 {
			break
		}
		taken++
		if now.After(job.deadline) {
			job.outcome <- natsclient.Enqueued{Err: fmt.Errorf("%w: earlier jobs are still unconfirmed", ErrUnavailable)}
		} else {
			jobs = append(jobs, job)
		}
	}
	l.waiting = slices.Delete(l.waiting, 0, taken)
	if len(jobs) == 0 {
		l.senders--
	}
	if l.senders == 0 {
		delete(s.lanes, to)
	}
	return jobs
}

// sendJobs gives each job its outcome.
func (s *Session) sendJobs(to destination, jobs []queuedJob) {
	outcomes, err := s.sendMessage(to, jobs)
	if jsapi.IsCode(err, jsapi.CodeStreamMessageExceedsMaximum) && len(jobs) > 1 {
		s.sendJobs(to, jobs[:len(jobs)/2])
		s.sendJobs(to, jobs[len(jobs)/2:])
		return
	}
	if err != nil {
		outcomes = slices.Repeat([]natsclient.Enqueued{{Err: err}}, len(jobs))
	}
	for i, job := range jobs {
		job.outcome <- outcomes[i]
	}
}

func (s *Session) sendMessage(to destination, jobs []queuedJob) ([]natsclient.Enqueued, error) {
	m := natsclient.NewCoalesced(to.subject, len(jobs))
	if !to.hasTenant {
		m.Header.Set("X-Holdfast-No-Tenant", "true")
	}
	for _, job := range jobs {
		m.Data = natsclient.AppendJob(m.Data, job.Headers, job.Payload)
	}
	latest := slices.MaxFunc(jobs, func(a, b queuedJob) int { return a.deadline.Compare(b.deadline) })
	var reply natsclient.CoalescedReply
	if err := s.write(m, latest.deadline, errUnserved, &reply); err != nil {
		return nil, err
	}
	outcomes, err := reply.Outcomes(len(jobs))
	if err != nil {
		return nil, unconfirmed(fmt.Errorf("something other than a job queue takes the subject %s", to.subject))
	}
	return outcomes, nil
}
