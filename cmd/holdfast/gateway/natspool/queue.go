package natspool

import (
	"cmp"
	"errors"
	"fmt"
	"strings"
	"sync/atomic"
	"time"

	"github.com/holdfast-mq/holdfast/clients/go/transport"
	"github.com/holdfast-mq/holdfast/cmd/holdfast/natsclient"
	"github.com/holdfast-mq/holdfast/ingress/jobclient"
	"github.com/holdfast-mq/holdfast/ingress/jsapi"
)

const (
	maxQueues = 1024
	// A denial is remembered longer than a queue's settings, because NATS logs each one.
	factsTime, denialTime = 10 * time.Second, 10 * time.Minute
)

// queueFacts is what a session knows about a queue.
type queueFacts struct {
	// assumed is set if the user may neither read nor declare the queue.
	assumed     bool
	subjects    []string
	tenantToken int
	created     time.Time
	expires     time.Time
	// hasStored is set once the queue has confirmed a job.
	hasStored atomic.Bool
}

// QueueCreated asks the server when a queue was created.
func (s *Session) QueueCreated(queue string) (time.Time, error) {
	facts, err := s.refreshFacts(queue)
	if err != nil {
		return time.Time{}, err
	}
	return facts.created, nil
}

func (s *Session) factsOf(queue string) (*queueFacts, error) {
	s.mu.Lock()
	facts := s.queues[queue]
	s.mu.Unlock()
	if facts != nil && time.Now().Before(facts.expires) {
		return facts, nil
	}
	return s.refreshFacts(queue)
}

func (s *Session) forgetFacts(queue string) {
	s.mu.Lock()
	defer s.mu.Unlock()
	delete(s.queues, queue)
}

func (s *Session) refreshFacts(queue string) (*queueFacts, error) {
	shared, err, _ := s.lookups.Do(queue, func() (any, error) {
		facts, err := s.findQueue(queue)
		if err != nil {
			return nil, err
		}
		s.mu.Lock()
		defer s.mu.Unlock()
		if len(s.queues) >= maxQueues {
			clear(s.queues)
		}
		s.queues[strings.Clone(queue)] = facts
		return facts, nil
	})
	facts, _ := shared.(*queueFacts)
	return facts, err
}

// findQueue reads a queue's settings, or else declares it, as far as the user may. The login of links declares nothing.
func (s *Session) findQueue(queue string) (*queueFacts, error) {
	expires := time.Now().Add(factsTime)
	var info jsapi.StreamInfo
	err := s.readInto(jsapi.VerbStreamInfo, queue, &info)
	missing := jsapi.IsCode(err, jsapi.CodeStreamNotFound)
	switch {
	case err == nil && !info.Config.IsJobQueue():
		return nil, fmt.Errorf("%w: %w", ErrNoQueue, natsclient.CheckIsQueue(&info.Config))
	case err == nil:
		token := info.Config.JobQueue().TenantToken
		return &queueFacts{subjects: info.Config.Subjects, tenantToken: token, created: info.Created, expires: expires}, nil
	case s.login.Own, !missing && !errors.Is(err, ErrDenied):
		return nil, err
	}
	var declared jsapi.DeclareResponse
	switch err := s.readInto(jsapi.VerbJobDeclare, queue, &declared); {
	case err == nil:
		return &queueFacts{subjects: declared.Subjects, tenantToken: declared.TenantToken, expires: expires}, nil
	case !errors.Is(err, ErrDenied):
		return nil, err
	case missing:
		return nil, fmt.Errorf(`%w: this user may not create %s; start its worker, or run "holdfast queue add"`,
			ErrNoQueue, queue)
	}
	return &queueFacts{assumed: true, expires: time.Now().Add(denialTime)}, nil
}

func (s *Session) readInto(verb jsapi.Verb, queue string, reply any) error {
	data, err := s.Read(s.ctx, verb, queue, struct{}{})
	if err != nil {
		return err
	}
	return jobclient.DecodeReply(data, reply)
}

// destinationOf returns the subject that the libraries would give a job.
func (f *queueFacts) destinationOf(job *Job) (transport.Call, error) {
	token := cmp.Or(job.TenantToken, f.tenantToken)
	subject, ok := jobclient.TaskSubject(job.Queue, job.Task, job.Tenant, token)
	to := transport.Call{Queue: job.Queue, Subject: subject, AssumesNoTenantToken: token == 0}
	switch {
	case !f.assumed && token != f.tenantToken:
		return to, invalidRequest("the queue's tenant token is not %d; leave Holdfast-Tenant-Token out", token)
	case !ok && job.Tenant == "":
		err := invalidRequest("the queue has a tenant token, so each job needs a tenant; add the parameter tenant")
		err.Reason = "tenant_required"
		return to, err
	case !ok:
		return to, invalidRequest("the tenant is part of a subject, and cannot have spaces, dots or wildcards")
	case !f.assumed && !jobclient.TakesSubject(&jsapi.StreamConfig{Subjects: f.subjects}, subject):
		return to, invalidRequest("queue %s does not take the subject %s; check the task's name", job.Queue, to.Subject)
	}
	return to, nil
}
