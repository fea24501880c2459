package suite

import (
	"encoding/json"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/holdfast-mq/holdfast/testenv/internal/processtest"
)

const hourMS = 3_600_000

func TestEveryProducerWithEveryWorker(t *testing.T) {
	t.Parallel()
	values := list{
		"héllo, 世界 🎉 \u2028 \"quoted\" <b> \r\n\x00", nil, "", false, -1.5, 1 << 52, strings.Repeat("é", 10_000),
		list{},
		object{"a": list{1, nil, object{"ü": object{}}}},
	}
	base := newQueue(t)
	var producers []*program
	for _, l := range languages {
		producers = append(producers, base.start(l))
	}
	for _, l := range languages {
		q := newQueue(t)
		q.worker(l)
		for _, p := range producers {
			p.queue = q.name
			for _, value := range values {
				p.enqueue("echo", value, nil).result().is(value)
			}
			double := p.send("enqueue", object{"task": "double", "args": object{"number": 21}, "options": object{}}).job()
			double.result().is(42)
			if info := q.info(double.Seq); !sameJSON(t, info.Data, object{"number": 21}) {
				t.Errorf("%s stored the payload %s", p.name, info.Data)
			}
			p.send("fan_out", object{"items": arguments(3)}).job().result().is(numbers(3))
			p.send("fan_out", object{"items": arguments(0)}).job().result().is(numbers(0))
		}
		stock, err := q.nc.Request(strings.ToLower(q.name)+".double", []byte(`{"number":4}`), patience)
		check(t, err)
		producers[0].send("result", object{"seq": decode[job](t, stock.Data).Seq}).is(8)
	}
}

// arguments returns those of n jobs whose values are numbers(n).
func arguments(n int) list {
	items := make(list, n)
	for i := range items {
		items[i] = object{"value": i}
	}
	return items
}

func numbers(n int) list {
	values := make(list, n)
	for i := range values {
		values[i] = i
	}
	return values
}

// headers returns those of a stored job.
func (q queue) headers(seq uint64) string {
	q.t.Helper()
	reply := q.request("$JS.API.STREAM.MSG.GET."+q.name, fmt.Sprintf(`{"seq":%d}`, seq))
	return string(decode[struct{ Message struct{ Hdrs []byte } }](q.t, reply).Message.Hdrs)
}

func TestOptions(t *testing.T) {
	t.Parallel()
	inEachLanguage(t, func(t *testing.T, l language) {
		q := newQueue(t)
		p := q.start(l)
		first := p.enqueue("echo", 1, object{
			"id": "order 17/é", "priority": "high", "delay_ms": hourMS, "key": "k", "unique": "u", "tenant": "acme",
			"max_attempts": 3, "timeout_ms": 1500, "ttl_ms": 2 * hourMS, "backoff_ms": 2000, "batches": list{"a", "b"},
		})
		info := q.info(first.Seq)
		equal(t, "the job", fmt.Sprint(list{info.Subject, info.State, info.ID, info.Key, info.Tenant, info.Priority, info.MaxAttempts}),
			fmt.Sprint(list{strings.ToLower(q.name) + ".echo", "delayed", "order 17/é", "k", "acme", 7, 3}))
		equal(t, "the delay", info.Due.Sub(info.Published), time.Hour)
		equal(t, "the batches", strings.Join(info.Batches, ","), "a,b")
		contains(t, q.headers(first.Seq), "Holdfast-Unique: u\r\n", "Holdfast-Timeout: ", "Nats-TTL: ", "Holdfast-Backoff: ")
		byID := decode[job](t, p.send("info", object{"job_id": "order 17/é", "tenant": "acme"}).ok())
		equal(t, "the sequence of the ID", byID.Seq, first.Seq)

		info = q.info(p.enqueue("echo", 2, object{"tenant": "acme", "after": list{"a"}, "run_on_failure": true}).Seq)
		equal(t, "the waiter", fmt.Sprint(list{info.State, info.After, info.OnFailure}), "[waiting [a] run]")
		at := time.Now().Add(time.Hour).UTC().Truncate(time.Second)
		equal(t, "the time", q.info(p.enqueue("echo", 3, object{"at": at.Format(time.RFC3339)}).Seq).Due.UTC(), at)
		for name, want := range map[string]int{"low": 1, "normal": 4, "urgent": 9} {
			equal(t, name, q.info(p.enqueue("echo", 4, object{"priority": name}).Seq).Priority, want)
		}

		stored := q.state("").LastSeq
		for _, option := range []string{"id", "key", "unique", "tenant"} {
			p.tryEnqueue("echo", 5, object{option: "a\r\nHoldfast-Priority: 9"}).fails("invalid")
			p.tryEnqueue("echo", 5, object{option: strings.Repeat("x", 256)}).fails("invalid rejected")
		}
		for _, task := range []string{"", "two words", "a.*", ">", "a..b", "a\r\nPUB b 0"} {
			p.tryEnqueue(task, 5, nil).fails("invalid")
		}
		p.tryEnqueue("echo", 5, object{"batches": list{"a,b"}}).fails("invalid")
		p.send("enqueue", object{"queue": "A.B", "task": "echo", "args": object{}, "options": object{}}).fails("invalid")
		equal(t, "the last sequence after bad names", q.state("").LastSeq, stored)
	})
}

func TestTenantInTheSubject(t *testing.T) {
	t.Parallel()
	inEachLanguage(t, func(t *testing.T, l language) {
		q := newQueue(t)
		subject := strings.ToLower(q.name)
		q.holdfast("queue add", "--subjects", subject+".*.>", "--tenant-token", "2")
		p := q.worker(l, asWorkflow)
		s := p.newScript(ofAcme)
		equal(t, "the subject", q.info(s.job.Seq).Subject, subject+".acme.remote")
		s.do("map", echoes(2)).is(numbers(2))
		p.tryEnqueue("echo", 1, object{"tenant": "a.b"}).fails("invalid")
	})
}

func TestEnqueueManyHasOneOutcomePerJob(t *testing.T) {
	t.Parallel()
	inEachLanguage(t, func(t *testing.T, l language) {
		q := newQueue(t)
		p := q.start(l)
		const total = 2500
		jobs := make(list, total)
		for i := range jobs {
			jobs[i] = object{"args": object{"value": strings.Repeat("x", i)}, "options": object{"key": "k"}}
		}
		jobs[1] = object{"args": object{}, "options": object{"unique": "u"}}
		jobs[2] = object{"args": object{}, "options": object{"after": list{"unknown"}}}
		jobs[3] = jobs[1]
		type outcome struct {
			Seq       uint64
			Duplicate bool
			Error     failure
		}
		got := decode[[]outcome](t, p.send("enqueue_many", object{"task": "echo", "jobs": jobs}).ok())
		equal(t, "outcomes", len(got), total)
		equal(t, "the waiter of an unknown batch", got[2].Error.Kind, "rejected")
		equal(t, "the duplicate", got[3], outcome{Seq: 2, Duplicate: true})
		for i, o := range slices.Delete(got, 2, 4) {
			equal(t, "a job with a key", o, outcome{Seq: uint64(i + 1)})
		}
		equal(t, "stored jobs", q.state("").Messages, total-2)
	})
}

func TestTenProcessesDeclareOneQueueAndSchedule(t *testing.T) {
	t.Parallel()
	q := newQueue(t)
	var programs []*program
	for i := range 10 {
		programs = append(programs, q.start(languages[i%len(languages)]))
	}
	all := func(do string, fields object) {
		var calls []call
		for _, p := range programs {
			calls = append(calls, p.send(do, fields))
		}
		for _, c := range calls {
			c.ok()
		}
	}
	schedule := func(pattern string) {
		all("schedule", object{"task": "echo", "args": object{"value": 1}, "name": "tick", "pattern": pattern})
	}
	schedule("@yearly")
	equal(t, "stored schedules", q.state(""), streamState{Messages: 1, LastSeq: 1})

	config := func() string {
		return string(decode[struct{ Config json.RawMessage }](t, q.request("$JS.API.CONSUMER.INFO."+q.name+".workers", "")).Config) +
			string(decode[struct{ Config json.RawMessage }](t, q.request("$JS.API.STREAM.INFO."+q.name, "")).Config)
	}
	q.holdfast("queue edit", "--max-deliver", "3", "--max-msgs", "1000")
	edited := config()
	// The pattern matches once a minute, first in a few seconds.
	schedule(fmt.Sprintf("%d * * * * *", time.Now().Add(5*time.Second).Second()))
	q.worker(languages[0])
	eventually(t, func() error { return expect(q.state("_HISTORY").Messages > 0 && q.state("").Messages == 1, true) })
	equal(t, "firings", q.state("_HISTORY").Messages, 1)
	equal(t, "the edited queue", config(), edited)
}

func TestLeaderKillDuringEnqueues(t *testing.T) {
	t.Parallel()
	const total = 1000
	c := startCluster(t, 3)
	type producer struct {
		queue
		p      *program
		result call
		calls  []call
	}
	var producers []*producer
	for _, l := range languages {
		q := newQueueOn(t, c)
		p := q.start(l)
		awaited := p.enqueue("remote", nil, nil)
		producers = append(producers, &producer{queue: q, p: p, result: awaited.result()})
	}
	leader := leaderOf(t, c)
	for i := range total {
		for _, x := range producers {
			x.calls = append(x.calls, x.p.tryEnqueue("echo", i, nil))
			if i == total/4 {
				x.calls[0].reply <- x.calls[0].wait() // the enqueues have begun; the reply is read again below
			}
		}
		if i == total/2 {
			check(t, leader.Kill())
		}
	}
	for i, x := range producers {
		seqs := map[uint64]bool{}
		for _, c := range x.calls {
			j := c.job()
			seqs[j.Seq] = true
			equal(t, "duplicate", j.Duplicate, false)
		}
		equal(t, x.p.name+": distinct sequences", len(seqs), total)
		equal(t, x.p.name+": stored jobs", x.state("").Messages, total+1)
		x.worker(languages[i]).nextRun().finish("after the failover")
		x.result.is("after the failover")
	}
}

func TestHandlesOfDuplicates(t *testing.T) {
	t.Parallel()
	inEachLanguage(t, func(t *testing.T, l language) {
		q := newQueue(t)
		p := q.start(l)
		duplicateOf := func(original job, options object) job {
			j := p.enqueue("remote", "ignored", options)
			equal(t, "the duplicate", fmt.Sprint(j.Seq, j.Duplicate), fmt.Sprint(original.Seq, true))
			return j
		}
		named := p.enqueue("remote", 1, object{"id": "a", "unique": "u"})
		handles := []job{named, duplicateOf(named, object{"id": "a"}), duplicateOf(named, object{"id": "b", "unique": "u"})}
		debounce := object{"debounce": object{"name": "d", "delay_ms": 2 * hourMS, "max_ms": hourMS}}
		replaced, last := p.enqueue("echo", "first", debounce), p.enqueue("echo", "last", debounce)
		replaced.result().fails("cancelled", "replaced")
		equal(t, "the longest wait", q.info(last.Seq).Due.Sub(q.info(replaced.Seq).Published), time.Hour)

		p.work()
		last.send("run_now").ok()
		last.result().is("last")
		for range 2 {
			p.attempt(1).send("permanent", object{"text": "card declined"}).ok()
			for _, j := range handles {
				j.result().fails("dead", "card declined")
			}
			q.redrive(1)
		}
		p.attempt(1).finish("paid")
		for _, j := range handles {
			j.result().is("paid")
		}

		plain := p.enqueue("remote", 2, nil)
		p.attempt(1).send("permanent", object{"text": "no ID"}).ok()
		q.redrive(1)
		p.attempt(1).finish("followed")
		plain.result().is("followed")

		cancelled := p.enqueue("echo", 3, object{"id": "c", "delay_ms": hourMS})
		cancelled.send("cancel").ok()
		equal(t, "a duplicate of a cancelled job", p.enqueue("echo", 4, object{"id": "c"}).Duplicate, true)
		p.enqueue("echo", 5, object{"id": "c", "reuse_id": true}).result().is(5)
	})
}

func TestErrorsOfProducers(t *testing.T) {
	t.Parallel()
	inEachLanguage(t, func(t *testing.T, l language) {
		q := newQueue(t)
		q.holdfast("queue add", "--max-msgs", "1")
		p := q.start(l)
		j := p.enqueue("echo", 1, nil)
		p.tryEnqueue("echo", 2, nil).fails("rejected", "maximum messages")
		p.tryEnqueue("echo", strings.Repeat("x", 9<<20), nil).fails("invalid rejected")
		j.send("cancel").ok()
		j.result().fails("cancelled")
		p.send("result", object{"seq": 99}).fails("unknown_job")
		p.send("result", object{"job_id": "mistyped"}).fails("unknown_job")

		elsewhere := newQueue(t)
		elsewhere.holdfast("queue add", "--subjects", "elsewhere."+elsewhere.name)
		p.queue = elsewhere.name
		p.tryEnqueue("echo", 1, nil).fails("no_queue", "holdfast queue")
	})
}

func TestEnqueueWithoutAnAnswer(t *testing.T) {
	t.Parallel()
	c := startCluster(t, 1)
	q := newQueueOn(t, c)
	var programs []*program
	for _, l := range languages {
		p := q.start(l)
		p.enqueue("echo", "before", nil)
		programs = append(programs, p)
	}
	freeze(t, c.Nodes[0].PID())
	var calls []call
	for _, p := range programs {
		calls = append(calls, p.tryEnqueue("echo", "unanswered", nil))
	}
	for _, call := range calls {
		equal(t, call.p.name+": known not to be stored", call.fails("unconfirmed", "may").NotStored, false)
	}

	// The node has read none of that, so only a client's buffer could still store it.
	check(t, c.Nodes[0].Kill())
	check(t, processtest.Boot(t.Context(), c))
	for _, p := range programs {
		p.enqueue("echo", "after", nil)
	}
	equal(t, "stored jobs", q.state("").Messages, uint64(2*len(programs)))
}
