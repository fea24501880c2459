package ingress

import (
	"fmt"
	"maps"
	"math/rand/v2"
	"os"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/holdfast-mq/holdfast/ingress/internal/jobs"
	"github.com/holdfast-mq/holdfast/ingress/internal/testseed"
	"github.com/holdfast-mq/holdfast/ingress/jsapi"
	"github.com/holdfast-mq/holdfast/storage/record"
)

type flowBatch struct {
	name                         string
	pending, done, failed        uint64
	closed, cancelled, forgotten bool
}

type flowJob struct {
	id               string
	seq              uint64
	in, after, waits []*flowBatch
	always, step     bool
	expires          bool // within a minute
}

// flowModel predicts the batches and waits of a queue after each operation has run its course.
type flowModel struct {
	t   *testing.T
	n   *node
	rng *rand.Rand

	batches []*flowBatch
	all     map[string]*flowJob
	stored  map[uint64]*flowJob
	last    uint64
}

func batchNames(batches []*flowBatch) string {
	var names []string
	for _, b := range batches {
		names = append(names, b.name)
	}
	return strings.Join(names, ",")
}

// some returns up to two of the newest batches that are not in except.
func (f *flowModel) some(except []*flowBatch) (batches []*flowBatch) {
	for _, b := range f.batches[max(len(f.batches)-4, 0):] {
		if f.rng.IntN(3) == 0 && len(batches) < 2 && !slices.Contains(except, b) {
			batches = append(batches, b)
		}
	}
	return batches
}

// send makes a request, whose envelope is sometimes planned twice.
func (f *flowModel) send(request func() string) (answer string) {
	var inbox string
	if f.rng.IntN(4) == 0 {
		f.n.term.hold()
		if inbox = request(); f.n.term.pending() > 0 { // it may have changed nothing
			f.n.term.refuse(record.ErrRefused)
		}
		f.n.term.release()
	} else {
		inbox = request()
	}
	if answer = f.n.answer(inbox).body; strings.Contains(answer, `"error"`) || strings.HasPrefix(answer, "-ERR") {
		f.t.Fatalf("answered %s", answer)
	}
	return answer
}

func (f *flowModel) request(verb, body string, args ...any) {
	f.send(func() string { return f.n.send("$JS.API."+verb+".S", "", fmt.Sprintf(body, args...)) })
}

func (f *flowModel) publish() {
	j := &flowJob{id: fmt.Sprint("j", len(f.all)), always: f.rng.IntN(3) == 0, expires: f.rng.IntN(8) == 0}
	j.in = slices.DeleteFunc(f.some(nil), func(b *flowBatch) bool { return b.closed })
	if j.after = f.some(j.in); f.rng.IntN(2) == 0 {
		j.in = append(j.in, &flowBatch{name: j.id})
		f.batches = append(f.batches, j.in[len(j.in)-1])
	}
	kv := []string{jsapi.HdrJobID, j.id}
	add := func(set bool, name, value string) {
		if set {
			kv = append(kv, name, value)
		}
	}
	add(len(j.in) > 0, hdrBatch, batchNames(j.in))
	add(j.after != nil, hdrAfter, batchNames(j.after))
	add(j.after != nil && j.always, jsapi.HdrJobOnFailure, "run")
	add(j.expires, jsapi.HdrTTL, "30s")
	add(f.rng.IntN(4) == 0, jobs.HdrKey, j.id)
	f.all[j.id] = j
	f.send(func() string { return f.n.publish("s."+j.id, header(kv...), "x") })
	f.store(j)
}

func (f *flowModel) store(j *flowJob) {
	f.last++
	j.seq, j.step, f.stored[f.last] = f.last, false, j
	for _, b := range j.in {
		b.pending++
	}
	f.wait(j, j.after)
}

func (*flowModel) wait(j *flowJob, batches []*flowBatch) {
	for _, b := range batches {
		b.closed = true
	}
	j.waits = batches
}

func (f *flowModel) end(j *flowJob, done bool) {
	delete(f.stored, j.seq)
	for _, b := range j.in {
		if b.pending--; done {
			b.done++
		} else {
			b.failed++
		}
	}
}

// settle releases or kills the jobs whose batches have ended.
func (f *flowModel) settle() {
	for _, j := range f.stored {
		if j.waits == nil || slices.ContainsFunc(j.waits, func(b *flowBatch) bool { return b.pending > 0 }) {
			continue
		}
		if !j.step && !j.always && slices.ContainsFunc(j.waits, func(b *flowBatch) bool { return b.failed > 0 }) {
			f.end(j, false)
			f.settle()
			return
		}
		j.waits = nil
	}
}

func (f *flowModel) work() {
	for _, job := range f.n.fetch(2) {
		j := f.stored[f.n.seqs([]sent{job})[0]]
		if j == nil || j.waits != nil {
			f.t.Fatalf("delivered %s, which is %+v", job.reply, j)
		}
		reply := []string{"+ACK", "+ACK", "+TERM", "+WAIT"}[f.rng.IntN(4)]
		switch batches := f.some(j.in); {
		case reply != "+WAIT":
			f.end(j, reply == "+ACK")
		case batches == nil:
			reply = "+SNOOZE 0s"
		default:
			reply, j.step = "+WAIT "+batchNames(batches), true
			f.wait(j, batches)
		}
		f.send(func() string { return f.n.send(job.reply, "", reply) })
		f.settle()
	}
}

func (f *flowModel) redrive() {
	for _, letter := range (deadPair{f.n}).messages("D") {
		id, _ := jsapi.HeaderGet(letter.Header, jsapi.HdrJobID)
		j := f.all[string(id)]
		if slices.ContainsFunc(j.in, func(b *flowBatch) bool { return b.forgotten || b.cancelled }) ||
			slices.ContainsFunc(j.after, func(b *flowBatch) bool { return b.forgotten || b.cancelled && b.failed > 0 && !j.always }) {
			continue
		}
		for _, b := range j.in {
			b.failed--
		}
		// Letters return in order, so a job that is free to run does not wait for the members that return after it.
		if f.store(j); !slices.ContainsFunc(j.waits, func(b *flowBatch) bool { return b.pending > 0 || b.failed > 0 && !j.always }) {
			j.waits = nil
		}
	}
	f.request("STREAM.REDRIVE", "")
}

// change applies a request to one stored job.
func (f *flowModel) change(j *flowJob) {
	switch f.rng.IntN(4) {
	case 0:
		f.request("JOB.CANCEL", `{"id":%q}`, j.id)
		f.end(j, false)
	case 1:
		f.request("STREAM.PURGE", `{"filter":"s.%s"}`, j.id)
		f.end(j, false)
	case 2:
		f.request("JOB.FINISH", `{"id":%q}`, j.id)
		f.end(j, true)
	default:
		f.request("JOB.RUN", `{"id":%q}`, j.id)
		j.waits = nil
	}
}

func (f *flowModel) endAll(selected func(*flowJob) bool) {
	for _, j := range f.stored {
		if selected(j) {
			f.end(j, false)
		}
	}
}

func (f *flowModel) operate() {
	seqs := slices.Sorted(maps.Keys(f.stored))
	switch op := f.rng.IntN(100); {
	case op < 45 || len(seqs) == 0:
		f.publish()
	case op < 70:
		f.work()
	case op < 80:
		f.change(f.stored[seqs[f.rng.IntN(len(seqs))]])
	case op < 86:
		f.redrive()
	case op < 89:
		for _, b := range f.some(nil) {
			f.request("JOB.CANCEL", `{"batch":%q}`, b.name)
			b.closed, b.cancelled = true, true
			f.endAll(func(j *flowJob) bool { return slices.Contains(j.in, b) })
			f.settle()
		}
	case op < 92:
		pass(time.Minute)
		f.endAll(func(j *flowJob) bool { return j.expires })
	case op < 95:
		f.n.recreateConsumer()
	case op < 99:
		f.n.failOver()
	default:
		f.request("STREAM.PURGE", "")
		for _, b := range f.batches {
			b.forgotten = true
		}
		f.batches, f.stored = nil, map[uint64]*flowJob{}
	}
	f.settle()
}

func (f *flowModel) compare() {
	var counts jsapi.JobCounts
	listed := must[jsapi.JobListResponse](f.n, "JOB.LIST.S", m{"limit": jsapi.MaxJobListLimit}).Jobs
	for i := range listed {
		j := f.stored[listed[i].Seq]
		if j == nil || j.id != listed[i].ID || (j.waits != nil) != (listed[i].State == jsapi.JobWaiting) {
			f.t.Fatalf("job %+v, want %+v", listed[i], j)
		}
		if j.waits != nil {
			counts.Waiting++
		} else {
			counts.Ready++
		}
	}
	if len(listed) != len(f.stored) {
		f.t.Fatalf("%d jobs are stored, want %v", len(listed), slices.Sorted(maps.Keys(f.stored)))
	}
	f.n.wantCounts(counts)
	for _, b := range f.batches[max(len(f.batches)-6, 0):] {
		if got := f.n.wantBatch(b.name, b.pending, b.done, b.failed); got.Closed != b.closed {
			f.t.Fatalf("batch %+v, want %+v", got, b)
		}
	}
}

func TestWorkflowsMatchAModelThroughRebuildsAndFailovers(t *testing.T) {
	t.Parallel()
	runs, seed := uint64(4), testseed.Pick(t)
	if os.Getenv("SOAK") != "" {
		runs = 60
	}
	for run := range runs {
		withHistory(t, Config{}, m{"allow_msg_ttl": true}, func(t *testing.T, n *node) {
			f := &flowModel{
				t: t, n: n, rng: rand.New(rand.NewPCG(seed, run)), all: map[string]*flowJob{}, stored: map[uint64]*flowJob{},
			}
			for range 150 {
				f.operate()
				f.compare()
			}
			n.call("STREAM.PURGE.S", `{"filter":"s.*"}`)
			n.wantBatchesForgotten()
		})
	}
}
