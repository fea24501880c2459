package main

const (
	arq kind = "arq"
	// earlier is Holdfast from the checkout in --baseline.
	earlier kind = "earlier"

	python, nodeJS, workCommand = "Python", "Node", "`holdfast work`"

	// The operations of ../clients/appbench.py and appbench.mjs, beside opEnqueue, opRun and opSteps.
	opQuiet  op = "quiet"
	opAsync  op = "aenqueue"
	opResult op = "result"
	opWake   op = "wake"
	opStart  op = "start"
	opPost   op = "post"
	opSpawn  op = "spawn"
)

// An applicationRow has each system's milliseconds per operation.
type applicationRow struct {
	language, title string
	peer            kind
	step            step
	millis          map[kind]series
}

func (r *applicationRow) name() string { return r.language + ": " + r.title }

func (r *applicationRow) lead() spread { return r.millis[r.peer].ratioTo(r.millis[holdfast]) }

func applicationRows() []applicationRow {
	const small, large = 1000, 50_000
	return []applicationRow{
		{python, "enqueue a model of 1 kB", celery, step{Op: opEnqueue, Payload: small}, nil},
		{python, "enqueue a model of 50 kB", celery, step{Op: opEnqueue, Payload: large}, nil},
		{python, "the same, with a generated default", celery, step{Op: opEnqueue, Payload: large, Shape: "generated"}, nil},
		{python, "enqueue a dataclass of 1 kB", celery, step{Op: opEnqueue, Payload: small, Shape: "dataclass"}, nil},
		{python, "enqueue a dataclass of 50 kB", celery, step{Op: opEnqueue, Payload: large, Shape: "dataclass"}, nil},
		{python, "eight enqueues a second", celery, step{Op: opQuiet, Payload: small}, nil},
		{python, "`aenqueue`, 1 kB", arq, step{Op: opAsync, Payload: small}, nil},
		{python, "`aenqueue`, 1 kB, 32 callers", arq, step{Op: opAsync, Payload: small, Parallel: 32}, nil},
		{python, "`aenqueue`, 50 kB", arq, step{Op: opAsync, Payload: large}, nil},
		{python, "run a backlog, 1 kB", celery, step{Op: opRun, Payload: small, Jobs: 1000}, nil},
		{python, "run a backlog, 50 kB", celery, step{Op: opRun, Payload: large, Jobs: 300}, nil},
		{python, "enqueue to result", celery, step{Op: opResult, Payload: small}, nil},
		{python, "20 steps of 1 kB", dbos, step{Op: opSteps, Payload: small, Jobs: 20}, nil},
		{python, "20 steps of 50 kB", dbos, step{Op: opSteps, Payload: large, Jobs: 20}, nil},
		{python, "each of a workflow's 50 wake-ups", dbos, step{Op: opWake, Payload: small, Jobs: 50}, nil},
		{python, "start and import", celery, step{Op: opStart, Payload: small}, nil},
		{nodeJS, "enqueue 1 kB", bullMQ, step{Op: opEnqueue, Payload: small}, nil},
		{nodeJS, "enqueue 1 kB, 32 callers", bullMQ, step{Op: opEnqueue, Payload: small, Parallel: 32}, nil},
		{nodeJS, "enqueue 50 kB, 32 callers", bullMQ, step{Op: opEnqueue, Payload: large, Parallel: 32}, nil},
		{nodeJS, "a script with one enqueue", bullMQ, step{Op: opStart, Payload: small}, nil},
		{nodeJS, "run a backlog, 1 kB", bullMQ, step{Op: opRun, Payload: small, Jobs: 3000}, nil},
		{nodeJS, "run a backlog, 50 kB", bullMQ, step{Op: opRun, Payload: large, Jobs: 600}, nil},
		{nodeJS, "enqueue to result", bullMQ, step{Op: opResult, Payload: small}, nil},
		{nodeJS, "each of a workflow's 50 wake-ups", dbos, step{Op: opWake, Payload: small, Jobs: 50}, nil},
		{workCommand, "post to a URL, one slot", bullMQ, step{Op: opPost, Payload: small, Jobs: 1000}, nil},
		{workCommand, "post to a URL, ten slots", bullMQ, step{Op: opPost, Payload: small, Jobs: 2000, Parallel: 10}, nil},
		{workCommand, "run a program, ten slots", bullMQ, step{Op: opSpawn, Payload: small, Jobs: 400, Parallel: 10}, nil},
	}
}
