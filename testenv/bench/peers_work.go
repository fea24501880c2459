package main

import (
	"cmp"
	"context"
	"time"
)

const (
	// enqueueCallers is how many callers enqueue single jobs at once.
	enqueueCallers = 64
	// jobHandlers is how many jobs may run at once.
	jobHandlers = 100
	// smallWorkerShare divides the backlog of workers with few slots, which are slower in every system.
	smallWorkerShare = 10
	// latencyInterval separates the jobs of the latency row.
	latencyInterval = 5 * time.Millisecond
	// Webhooks range from smallDocument to largeDocument bytes. Larger documents get fewer jobs, so that the bytes
	// are equal.
	smallDocument, largeDocument = 2000, 20_000
)

// An op is something that a jobClient does. The documentation of ./peerbench describes each.
type op string

const (
	opOpen    op = "open"
	opEnqueue op = "enqueue"
	opBulk    op = "bulk"
	opRun     op = "run"
	opLatency op = "latency"
	opFlow    op = "flow"
	opSteady  op = "steady"
	opCount   op = "count"
	opClose   op = "close"
)

// A step is one request to a jobClient. Enqueues end after Jobs or Millis, whichever comes first.
type step struct {
	Op        op      `json:"op"`
	Jobs      int     `json:"jobs"`
	Millis    float64 `json:"ms"` // for opLatency and opSteady, the interval between jobs
	Parallel  int     `json:"parallel"`
	Workers   int     `json:"workers"`
	Callers   int     `json:"callers"` // of opFlow
	Payload   int     `json:"payload"`
	Random    bool    `json:"random"`
	Documents bool    `json:"documents"` // the payloads are JSON objects
	Mixed     bool    `json:"mixed"`
	Steps     int     `json:"steps"`   // if above 0, the jobs are workflows
	Clients   int     `json:"clients"` // the connections of opEnqueue, if more than one
	URL       string  `json:"url"`
	Shape     string  `json:"shape,omitempty"` // the kind of the objects in appbench.py
}

// A stepResult is the reply to a step.
type stepResult struct {
	Jobs     int       `json:"jobs"`
	Median   float64   `json:"median_ms"`
	Delays   []float64 `json:"delays_ms"`
	Versions string    `json:"versions"`
	Bytes    int       `json:"bytes"` // what the agents have read from Holdfast
}

// A jobClient loads one job system.
type jobClient func(context.Context, step) (stepResult, error)

// A jobWork is a workload that contenders run.
type jobWork struct {
	name, title string
	op          op
	mixed       bool // jobs have random priorities, tenants and keys
	parallel    int  // the callers, or the slots of each worker, unless it has the usual number
	workers     int  // 0 means one
	steps       int  // if above 0, the jobs are workflows
	separate    bool // each caller has its own connection
	document    int  // the bytes of JSON in each job, if it has more than the usual text
}

func jobWorks() []jobWork {
	return []jobWork{
		{name: "backlog", title: "Backlog", op: opRun},
		{name: "mixed", title: "Mixed backlog", op: opRun, mixed: true},
		{name: "enqueue", title: "Enqueue singly", op: opEnqueue},
		{name: "bulk", title: "Enqueue in bulk", op: opBulk},
		{name: "latency", title: "Enqueue to start, ms", op: opLatency},
		{name: "serial", title: "Enqueue serially", op: opEnqueue, parallel: 1},
		{name: "slots", title: "10 slots", op: opRun, parallel: 10},
		{name: "workers", title: "200 workers", op: opRun, parallel: 1, workers: 200},
		{name: "flow", title: "Enqueue and run", op: opFlow},
		{name: "backlog-2k", title: "Backlog, 2 kB", op: opRun, document: smallDocument},
		{name: "enqueue-2k", title: "Enqueue singly, 2 kB", op: opEnqueue, document: smallDocument},
		{name: "backlog-20k", title: "Backlog, 20 kB", op: opRun, document: largeDocument},
		{name: "enqueue-20k", title: "Enqueue singly, 20 kB", op: opEnqueue, document: largeDocument},
	}
}

// A jobRow compares one of Holdfast's measurements with the best of some peers.
type jobRow struct {
	name, title string
	ours        cell
	peers       []cell
	main        bool // the README shows it
}

func jobRows() []jobRow {
	on := func(work string, names ...string) (cells []cell) {
		for _, name := range names {
			cells = append(cells, cell{work, name})
		}
		return cells
	}
	all := func(work string) []cell { return on(work, "river", "asynq", "graphile", "bullmq") }
	node := on("backlog", "graphile", "bullmq")
	keyed := on("mixed", "graphile") // no other peer runs the jobs of a key one at a time
	return []jobRow{
		{"backlog", "Run a backlog, 100 handlers", cell{"backlog", "go"}, all("backlog"), true},
		{"mixed", "The same with priorities and keys (Holdfast: also tenants)", cell{"mixed", "go"}, keyed, true},
		{"enqueue", "Enqueue singly, 64 callers", cell{"enqueue", "go"}, all("enqueue"), true},
		{"bulk", "Enqueue in bulk", cell{"bulk", "go"}, all("bulk"), true},
		{"three", "Run a backlog on three nodes (peers: one)", cell{"backlog", "three"}, all("backlog"), true},
		{"latency", "Enqueue to start at 200/s, median ms", cell{"latency", "go"}, all("latency"), true},
		{"stock", "Run a backlog with stock nats.go", cell{"backlog", "stock"}, all("backlog"), false},
		{"typescript", "Run a backlog in TypeScript", cell{"backlog", "typescript"}, node, false},
		{"python", "Run a backlog in Python", cell{"backlog", "python"}, on("backlog", "celery"), false},
		{"serial", "Enqueue serially, one caller", cell{"serial", "go"}, all("serial"), true},
		{"delay", "Celery's delay() from one thread", cell{"serial", "broker"}, on("serial", "celery"), false},
		{"slots", "Run a backlog, one worker of 10 slots", cell{"slots", "go"}, all("slots"), false},
		{"workers", "Run a backlog, 200 workers of one slot", cell{"workers", "go"}, all("workers"), false},
		{"flow", "64 callers enqueue while 100 slots work", cell{"flow", "go"}, all("flow"), false},
		{"backlog-2k", "Run a backlog of 2 kB jobs", cell{"backlog-2k", "go"}, all("backlog-2k"), false},
		{"enqueue-2k", "Enqueue 2 kB jobs singly, 64 callers", cell{"enqueue-2k", "go"}, all("enqueue-2k"), false},
		{"backlog-20k", "Run a backlog of 20 kB jobs", cell{"backlog-20k", "go"}, all("backlog-20k"), false},
		{"enqueue-20k", "Enqueue 20 kB jobs singly, 64 callers", cell{"enqueue-20k", "go"}, all("enqueue-20k"), false},
	}
}

// stores reports whether the work leaves its jobs in the queue.
func (w *jobWork) stores() bool { return w.op == opEnqueue || w.op == opBulk }

// step returns the measured step of the work, for size jobs. Enqueues take at most length, and opLatency half of it.
func (w *jobWork) step(size int, length time.Duration) step {
	s := step{Op: w.op, Jobs: size, Parallel: jobHandlers, Workers: max(w.workers, 1), Payload: payloadSize, Mixed: w.mixed}
	s.Steps = w.steps
	if w.document > 0 {
		s.Documents, s.Payload = true, w.document
		s.Jobs = max(size*smallDocument/w.document, 1)
	}
	if w.separate {
		s.Clients = enqueueCallers
	}
	switch {
	case w.stores():
		s.Millis, s.Parallel = length.Seconds()*1e3, cmp.Or(w.parallel, enqueueCallers)
	case w.op == opFlow:
		s.Millis, s.Callers = length.Seconds()*1e3, enqueueCallers
	case w.parallel > 0:
		s.Jobs, s.Parallel = max(size/smallWorkerShare, 1), w.parallel
	case w.op == opLatency:
		s.Jobs, s.Millis = max(int(length/2/latencyInterval), 1), latencyInterval.Seconds()*1e3
	}
	return s
}
