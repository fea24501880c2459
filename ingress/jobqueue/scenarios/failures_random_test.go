package scenarios_test

import (
	"cmp"
	"fmt"
	"math/rand/v2"
	"os"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/holdfast-mq/holdfast/ingress/jsapi"
)

// sagaJob is the model of a job that has a failure task, or runs one. A redrive makes a new one.
type sagaJob struct {
	seq       uint64
	arguments string
	entries   []string
	state     jsapi.JobState // empty until it dies or ends
	run       *sent          // the delivery that holds the lease
	last      *sent          // the latest delivery
	failed    *sagaJob       // nil unless it is a failure job
	undo      *sagaJob       // its failure job
	unmoved   bool           // it is dead and still in the queue
	redriven  bool
	next      *sagaJob // what its redrive has made of it
}

// hasEnded reports whether the job, or the last one that redrives have made of it, can never run again.
func (j *sagaJob) hasEnded() bool {
	if j.next != nil {
		return j.next.hasEnded()
	}
	return j.state != "" && (j.state != jsapi.JobDead || j.redriven)
}

// sagaTrial ends and redrives jobs at random, and compares the queue with the model after each change.
type sagaTrial struct {
	stepsTrial

	all         []*sagaJob // by sequence
	lettersFull bool
}

func (r *sagaTrial) add(j *sagaJob) *sagaJob {
	r.all = append(r.all, j)
	j.seq = uint64(len(r.all))
	return j
}

func (r *sagaTrial) send(subject, body, want string) {
	r.T.Helper()
	got := r.ask(func() string { return r.Send(subject, "", body) })
	unexpectedAnswer := want == "" && got != ""
	if !strings.Contains(got, want) || unexpectedAnswer {
		r.T.Fatalf("%s: %.60q got %.300q, want %q", subject, body, got, want)
	}
}

func (r *sagaTrial) fail(j *sagaJob, state jsapi.JobState) {
	j.state, j.unmoved = state, state == jsapi.JobDead && r.lettersFull
	if j.failed == nil {
		j.undo = r.add(&sagaJob{arguments: j.arguments, failed: j})
	}
}

func (r *sagaTrial) cancel(j *sagaJob) {
	r.send("$JS.API.JOB.CANCEL.S", fmt.Sprintf(`{"seq":%d}`, j.seq), `"state":"cancelled"`)
	if j.unmoved {
		j.unmoved, j.redriven = false, true // it leaves no letter, and has had its failure job
	} else {
		r.fail(j, jsapi.JobCancelled)
	}
}

func (r *sagaTrial) answer(j *sagaJob) {
	op, subject := r.rng.IntN(10), j.run.Reply
	if op < 5 {
		entry, want := fmt.Sprint(r.rng.Int(), "\t", strings.Repeat("v", []int{1, 1, 1, 40 << 10}[r.rng.IntN(4)])), "+SAVED"
		if j.state != "" {
			want = jsapi.ReplyErrCancelled
		}
		r.send(subject, withEntry(len(j.entries), entry, ""), want)
		j.entries = append(j.entries, entry)
		return
	}
	j.run = nil
	switch {
	case j.undo != nil && j.undo.state == "" && op < 8:
		r.send(subject, "+ACK", jsapi.ReplyErrCancelled)
	case j.state != "" || op < 6:
		r.send(subject, "-NAK 0s", "")
	case op < 7:
		j.arguments, j.entries = fmt.Sprint(r.rng.Int()), []string{`{"kind":"restart"}`}
		r.send(subject, "+RESTART {}\n"+j.arguments, "")
	case op < 8:
		r.send(subject, "+ACK", "")
		j.state = jsapi.JobDone
	default:
		r.send(subject, "+TERM", "")
		r.fail(j, jsapi.JobDead)
	}
}

func (r *sagaTrial) redriveLetter(j *sagaJob) {
	force, restart := r.rng.IntN(2) == 0, r.rng.IntN(3) == 0
	body := fmt.Sprintf(`{"seq":%d,"force":%v,"restart":%v}`, r.jobCall("INFO", m{"seq": j.seq}).DeadSeq, force, restart)
	if j.undo != nil && !force && !restart && (len(j.entries) > 0 || !j.undo.hasEnded()) {
		r.send(redriveS, body, `"failure_task":1`)
		return
	}
	r.send(redriveS, body, `"redriven":1`)
	next := r.add(&sagaJob{arguments: j.arguments, failed: j.failed})
	j.redriven, j.next = true, next
	if !restart && len(j.entries) > 0 {
		next.entries = append(slices.Clone(j.entries), redriveEntry)
	}
}

func (r *sagaTrial) toggleLetters() {
	r.lettersFull = !r.lettersFull
	deadPair{r.node}.setTarget("UPDATE", m{"max_bytes": map[bool]int{true: 1, false: -1}[r.lettersFull]})
	pass(1500 * time.Millisecond)
	for _, j := range r.all {
		j.unmoved = false
	}
}

func (r *sagaTrial) endLeases() {
	r.Call("CONSUMER.DELETE.S.W", "")
	r.createConsumer()
	for _, j := range r.all {
		j.run = nil
		if j.unmoved && j.undo == nil { // only its consumer knew of its death
			j.state, j.unmoved = "", false
		}
	}
}

func (r *sagaTrial) change() {
	open := slices.DeleteFunc(slices.Clone(r.all), func(j *sagaJob) bool {
		return j.run == nil && j.state != "" && (j.state != jsapi.JobDead || j.redriven)
	})
	if len(open) < 3 {
		r.PublishJob("s.trip")
		r.add(&sagaJob{arguments: "x"})
		return
	}
	switch j, op := open[r.rng.IntN(len(open))], r.rng.IntN(100); {
	case op < 4:
		r.FailOver()
	case op < 8:
		r.endLeases()
	case op < 13:
		r.toggleLetters()
	case op < 25 && (j.state == "" || j.unmoved):
		r.cancel(j)
	case j.run != nil:
		r.answer(j)
	case op < 50 && j.undo != nil:
		r.send(j.last.Reply, "+ACK", jsapi.ReplyErrLeaseLost)
	case j.state == jsapi.JobDead && !j.unmoved:
		r.redriveLetter(j)
	}
}

// compare runs the jobs that are ready, and checks what each is given.
func (r *sagaTrial) compare() {
	if last := r.StreamState().LastSeq; last != uint64(len(r.all)) {
		r.T.Fatalf("%d jobs were stored, want %d", last, len(r.all))
	}
	delivered := r.fetchSupported("W")
	seqs := r.Seqs(delivered)
	for _, j := range r.all {
		i := slices.Index(seqs, j.seq)
		if ready := j.state == "" && j.run == nil && (j.failed == nil || j.failed.run == nil); ready != (i >= 0) {
			r.T.Fatalf("job %d is ready: %v, but the deliveries are %v", j.seq, ready, seqs)
		} else if !ready {
			continue
		}
		j.run, j.last = &delivered[i], &delivered[i]
		failed := cmp.Or(j.failed, new(sagaJob))
		if got := failureOf(*j.run); j.run.Body != j.arguments || got.Seq != failed.seq || got.State != failed.state {
			r.T.Fatalf("job %d has the arguments %q and the failure %+v", j.seq, j.run.Body, got)
		}
		r.wantRead(*j.run, "", j.entries...)
		r.wantRead(*j.run, " failure", failed.entries...)
	}
}

func TestFailureJobsAndRedrivesFollowTheirModel(t *testing.T) {
	t.Parallel()
	seeds := uint64(3)
	if os.Getenv("SOAK") != "" {
		seeds = 100
	}
	for seed := range seeds {
		t.Run(fmt.Sprint(seed), func(t *testing.T) {
			t.Parallel()
			withHistory(t, Config{}, nil, func(_ *testing.T, n *node) {
				r := &sagaTrial{stepsTrial: stepsTrial{node: n, rng: rand.New(rand.NewPCG(seed, 3))}}
				r.createConsumer()
				n.declareUndo(nil)
				for range 300 {
					r.change()
					r.compare()
				}
				for _, subject := range []string{"s.undo", "s.trip"} { // one by one, so that leaked rows stay
					n.Call("STREAM.PURGE.S", `{"filter":"`+subject+`"}`)
					n.Call("STREAM.PURGE.D", `{"filter":"`+subject+`"}`)
				}
				r.endLeases()
				n.wantLetterRows(0)
				n.wantJobRows(2) // the consumer's state and the declaration
			})
		})
	}
}
