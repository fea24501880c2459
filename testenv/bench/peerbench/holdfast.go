package main

import (
	"context"
	"errors"
	"log"
	"math/rand/v2"
	"slices"
	"strconv"
	"sync"

	"github.com/nats-io/nats.go"

	holdfast "github.com/holdfast-mq/holdfast/clients/go"
)

const (
	holdfastBatch     = 10_000
	holdfastInserters = 2

	mixedPriorities = 10
	mixedTenants    = 1000
	mixedKeys       = 10_000
)

// holdfastSystem uses the library with its default options, except for the concurrency.
type holdfastSystem struct {
	conn   *nats.Conn
	client *holdfast.Client
	task   *holdfast.Task[string, any]
	steps  int // of a workflow
	// documents takes the place of task, unless it is nil.
	documents *holdfast.Task[*document, any]

	conns []*nats.Conn          // of the separate clients
	idle  chan *holdfast.Client // the separate clients without a caller; nil if the callers share client
	// unused are the connections for workers. They are made before the clock starts, like the pools of the peers.
	unused []*nats.Conn

	mu     sync.Mutex
	labels *rand.Rand // nil unless the jobs are mixed
}

func (s *holdfastSystem) reset(_ context.Context, req *request) (_ string, err error) {
	if s.conn != nil {
		s.conn.Close()
	}
	for _, conn := range slices.Concat(s.conns, s.unused) {
		conn.Close()
	}
	s.conns, s.unused, s.idle = nil, nil, nil
	if req.Op == "close" {
		return "", nil
	}
	s.conn, err = nats.Connect(req.URL)
	if err != nil {
		return "", err
	}
	s.client, s.task, s.labels = holdfast.New(s.conn), holdfast.NewTask[string, any]("JOBS", "bench"), nil
	if req.Mixed {
		s.labels = rand.New(rand.NewPCG(1, 1))
	}
	s.documents = nil
	if req.Documents {
		s.documents = holdfast.NewTask[*document, any]("JOBS", "bench")
	}
	s.steps = req.Steps
	if s.steps > 0 {
		s.task = holdfast.NewWorkflow[string, any]("JOBS", "bench")
	}
	if req.Clients > 0 {
		s.idle = make(chan *holdfast.Client, req.Clients)
	}
	if err := s.connectWorkers(req.Workers); err != nil {
		return "", err
	}
	for range req.Clients {
		conn, err := nats.Connect(req.URL)
		if err != nil {
			return "", err
		}
		s.conns = append(s.conns, conn)
		s.idle <- holdfast.New(conn)
	}
	return "", nil
}

// connectWorkers makes sure that there are so many unused connections.
func (s *holdfastSystem) connectWorkers(count int) error {
	for len(s.unused) < count {
		conn, err := nats.Connect(s.conn.ConnectedUrl())
		if err != nil {
			return err
		}
		s.unused = append(s.unused, conn)
	}
	return nil
}

func (s *holdfastSystem) enqueue(ctx context.Context, p payload) error {
	client := s.client
	if s.idle != nil {
		client = <-s.idle
		defer func() { s.idle <- client }()
	}
	if s.documents != nil {
		_, err := s.documents.Enqueue(ctx, client, p.document)
		return err
	}
	_, err := s.task.Enqueue(ctx, client, p.text)
	return err
}

func (s *holdfastSystem) enqueueMany(ctx context.Context, payloads []payload) error {
	if s.documents != nil {
		items := make([]holdfast.Item[*document], len(payloads))
		for i := range items {
			items[i].Args = payloads[i].document
		}
		_, err := s.documents.EnqueueMany(ctx, s.client, items)
		return err
	}
	items := make([]holdfast.Item[string], len(payloads))
	for i := range items {
		items[i].Args = payloads[i].text
		if s.labels != nil {
			items[i].Options = s.drawLabels()
		}
	}
	_, err := s.task.EnqueueMany(ctx, s.client, items)
	return err
}

// drawLabels derives the tenant from the key. A key belongs to its tenant, so independent draws would hardly repeat one.
func (s *holdfastSystem) drawLabels() []holdfast.Option {
	s.mu.Lock()
	defer s.mu.Unlock()
	key := s.labels.IntN(mixedKeys)
	return []holdfast.Option{
		holdfast.Priority(s.labels.IntN(mixedPriorities)),
		holdfast.Tenant(strconv.Itoa(key % mixedTenants)),
		holdfast.Key(strconv.Itoa(key)),
	}
}

func (*holdfastSystem) bulkSizes() (jobsPerCall, callers int) {
	return holdfastBatch, holdfastInserters
}

// work starts a worker on a connection of its own, as in a separate process.
func (s *holdfastSystem) work(ctx context.Context, handlers int, handle func(string)) (func() error, error) {
	if err := s.connectWorkers(1); err != nil {
		return nil, err
	}
	conn := s.unused[0]
	s.unused = s.unused[1:]
	ctx, stop := context.WithCancel(ctx)
	handler := s.task.Handle(func(ctx context.Context, job *holdfast.Job, payload string) (any, error) {
		for i := range s.steps {
			if _, err := holdfast.Step(ctx, job, "step"+strconv.Itoa(i), func() (int, error) { return i, nil }); err != nil {
				return nil, err
			}
		}
		handle(payload)
		return nil, nil //nolint:nilnil // the task has no result
	})
	if s.documents != nil {
		handler = s.documents.Handle(func(context.Context, *holdfast.Job, *document) (any, error) {
			handle("")
			return nil, nil //nolint:nilnil // the task has no result
		})
	}
	var running sync.WaitGroup
	running.Go(func() {
		if err := holdfast.New(conn).Work(ctx, holdfast.Worker{Concurrency: handlers}, handler); err != nil {
			log.Fatal(err) // the main goroutine waits for jobs that will not run
		}
	})
	return func() error {
		stop()
		running.Wait()
		conn.Close()
		return nil
	}, nil
}

func (*holdfastSystem) unfinished(context.Context) (int, error) {
	return 0, errors.New("the benchmark counts Holdfast's jobs itself")
}
