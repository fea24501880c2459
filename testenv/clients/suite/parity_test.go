package suite

import (
	"fmt"
	"slices"
	"testing"
)

// TestTestClientsAgreeWithTheServer runs parityCases on the server, and on the test client of each library.
func TestTestClientsAgreeWithTheServer(t *testing.T) {
	t.Parallel()
	var backends []backend
	for _, l := range oneLibrary() {
		backends = append(backends, backend{l, false})
	}
	for _, l := range languages {
		backends = append(backends, backend{l, true})
	}
	together(t, backends, func(t *testing.T, b backend) {
		q := newQueue(t)
		var env []string
		if b.inMemory {
			env = []string{"TEST_CLIENT=1", "NATS_URL=not a URL"}
		}
		cases := slices.Concat(parityCases, outputCases, holdCases, workflowCases, digestCases, lostResultCases)
		if b.inMemory { // TestAsks and TestLargeValues run these on the server
			cases = slices.Concat(cases, askCases, largeValueCases)
		}
		playCases(q, q.start(b.library, env...), b.inMemory, cases)
	})
}

func playCases(q queue, p *program, inMemory bool, cases []parityCase) {
	prefix := q.name
	for i, c := range cases {
		q.name = fmt.Sprint(prefix, "_", i)
		p.queue = q.name
		q.t.Log(c.name)
		c.play(&trial{program: p, server: q, inMemory: inMemory})
	}
}

type backend struct {
	library  language
	inMemory bool
}

func (b backend) String() string {
	if b.inMemory {
		return "test client of " + b.library.name
	}
	return "server with " + b.library.name
}

// A trial is one case on a queue of its own. It hides whether a worker or a test client runs the jobs.
type trial struct {
	*program
	server   queue
	inMemory bool

	settings  []object // of the worker, once it has started
	advancing call
	seconds   int // of virtual time
}

// start lets jobs run, one at a time.
func (c *trial) start(settings ...object) {
	c.settings = append([]object{{"tasks": list{"echo", "join", "remote"}, "concurrency": 1}}, settings...)
	if !c.inMemory {
		c.work(c.settings...)
	}
}

// until lets time pass until a condition holds. An hour never passes.
func (c *trial) until(condition func() error) {
	c.t.Helper()
	eventually(c.t, func() error {
		c.t.Helper()
		idle := c.advancing.p == nil || len(c.advancing.reply) > 0
		err := condition()
		if err != nil && c.inMemory && idle {
			c.seconds++
			if c.seconds > 20 || c.settings == nil {
				c.t.Fatal(err)
			}
			// The reply is an error if a job has died, which the cases see in its state.
			c.advancing = c.send("advance", append(c.settings, object{"ms": 1000})...)
		}
		return err
	})
}

func (c *trial) add(options object) job {
	c.t.Helper()
	return c.enqueue("remote", nil, options)
}

func (c *trial) next() run {
	c.t.Helper()
	c.until(func() error { return expect(len(c.runs), 1) })
	return c.nextRun()
}

// runOf requires that the next run is this attempt of the job.
func (c *trial) runOf(j job, attempt int) run {
	c.t.Helper()
	r := c.next()
	equal(c.t, "the next job and its attempt", fmt.Sprint(r.Seq, r.Attempt), fmt.Sprint(j.Seq, attempt))
	return r
}

func (c *trial) finishInOrder(jobs ...job) {
	c.t.Helper()
	for _, j := range jobs {
		c.runOf(j, 1).finish(nil)
		c.becomes(j, "done")
	}
}

func (c *trial) becomes(j job, state string) (info jobInfo) {
	c.t.Helper()
	c.until(func() error {
		info = decode[jobInfo](c.t, j.send("info").ok())
		return expect(info.State, state)
	})
	return info
}

// ends requires that a job becomes dead or cancelled, and that the error of its result has the texts.
func (c *trial) ends(j job, state string, texts ...string) {
	c.t.Helper()
	c.becomes(j, state)
	j.result().fails(state, texts...)
}

// holds requires the number of jobs that have not ended.
func (c *trial) holds(count uint64) {
	c.t.Helper()
	if c.inMemory {
		c.send("enqueued", object{"task": "remote"}).is(count)
	} else {
		c.until(func() error { return expect(c.server.state("").Messages, count) })
	}
}

func (c *trial) schedule(pattern string, fields ...object) call {
	c.t.Helper()
	return c.send("schedule", append(fields, object{"task": "remote", "args": object{}, "name": "s", "pattern": pattern})...)
}
