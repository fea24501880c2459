package scenarios_test

import (
	"fmt"
	"maps"
	"math/rand/v2"
	"os"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/holdfast-mq/holdfast/ingress/ingresstest/testseed"
	"github.com/holdfast-mq/holdfast/ingress/jsapi"
	"github.com/holdfast-mq/holdfast/storage/record"
)

type flowBatch struct {
	name                            string
	pending, done, failed, rejected uint64
	closed, cancelled, forgotten    bool
	// work has all that was published into it while it was open, whether stored, duplicate or rejected.
	work       []*flowJob
	turnedAway []*flowJob
}

func (b *flowBatch) close() {
	if !b.closed {
		b.closed, b.failed, b.rejected = true, b.failed+b.rejected, 0
	}
}

func isClosed(b *flowBatch) bool { return b.closed }

type flowJob struct {
	id                   string
	name                 string // its subject's last token and its unique name, which it shares with the jobs that it replaces
	seq                  uint64
	in, after, waits     []*flowBatch
	always, step         bool
	expires              bool         // within a minute
	joined               []*flowBatch // through duplicates
	done, purged, forced bool
	running, replaced    bool
	published            time.Time
}

// flowModel predicts the batches and waits of a queue after each operation has run its course.
type flowModel struct {
	t   *testing.T
	n   *node
	rng *rand.Rand

	batches  []*flowBatch
	all      map[string]*flowJob
	stored   map[uint64]*flowJob
	rejected []*flowJob
	last     uint64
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
func (f *flowModel) send(request func() string) {
	if answer := f.try(request); strings.Contains(answer, `"error"`) || strings.HasPrefix(answer, "-ERR") {
		f.t.Fatalf("answered %s", answer)
	}
}

func (f *flowModel) try(request func() string) (answer string) {
	var inbox string
	if f.rng.IntN(4) == 0 {
		f.n.Term.Hold()
		inbox = request()
		if f.n.Term.Pending() > 0 { // it may have changed nothing
			f.n.Term.Reject(record.ErrRefused)
		}
		f.n.Term.Release()
	} else {
		inbox = request()
	}
	return f.n.Reply(inbox).Body
}

func (f *flowModel) request(verb, body string, args ...any) {
	f.send(func() string { return f.n.Send("$JS.API."+verb+".S", "", fmt.Sprintf(body, args...)) })
}

func (f *flowModel) newJob() *flowJob {
	j := &flowJob{id: fmt.Sprint("j", len(f.all)), always: f.rng.IntN(3) == 0, expires: f.rng.IntN(8) == 0}
	j.name, j.in, f.all[j.id] = j.id, slices.DeleteFunc(f.some(nil), isClosed), j
	j.after = f.some(j.in)
	return j
}

// withNewBatch sometimes appends a batch that its first member is about to create.
func (f *flowModel) withNewBatch(batches []*flowBatch) []*flowBatch {
	if f.rng.IntN(2) == 0 {
		return batches
	}
	f.batches = append(f.batches, &flowBatch{name: fmt.Sprint("b", f.rng.Uint64())})
	return append(batches, f.batches[len(f.batches)-1])
}

// publish sends a job that is not stored. It replaces any that has its unique name. bad are headers that reject it.
func (f *flowModel) publish(j *flowJob, bad ...string) {
	rejected := bad != nil || slices.ContainsFunc(j.in, isClosed) ||
		slices.ContainsFunc(j.after, func(b *flowBatch) bool { return b.rejected > 0 && (b.closed || !j.always) })
	if !rejected && len(j.in) < jsapi.MaxJobBatches {
		j.in = f.withNewBatch(j.in)
	}
	kv := append([]string{jsapi.HdrJobID, j.id, jsapi.HdrMsgID, j.id, jsapi.HdrJobUnique, j.name, jsapi.HdrJobReplace, "true"}, bad...)
	add := func(set bool, name, value string) {
		if set {
			kv = append(kv, name, value)
		}
	}
	add(len(j.in) > 0, hdrBatch, batchNames(j.in))
	add(j.after != nil, hdrAfter, batchNames(j.after))
	add(j.after != nil && j.always, jsapi.HdrJobOnFailure, "run")
	add(j.expires, jsapi.HdrTTL, "30s")
	add(f.rng.IntN(4) == 0, jsapi.HdrJobKey, j.id)
	if answer := f.try(func() string { return f.n.Publish("s."+j.name, header(kv...), "x") }); strings.Contains(answer, `"error"`) != rejected {
		f.t.Fatalf("%v: answered %s", kv, answer)
	}
	for _, b := range j.in {
		if !b.closed && !slices.Contains(b.work, j) {
			b.work = append(b.work, j)
		}
		switch again := slices.Contains(b.turnedAway, j); {
		case rejected && !again:
			b.rejected, b.turnedAway = b.rejected+1, append(b.turnedAway, j)
		case !rejected && again:
			b.rejected--
		}
	}
	if rejected {
		f.rejected = append(f.rejected, j)
		return
	}
	if old := f.holder(j.name); old != nil && old.running {
		old.replaced = true
	} else if old != nil {
		f.end(old, false)
	}
	j.published = time.Now()
	f.store(j)
}

// holder returns the stored job that has a unique name, or nil.
func (f *flowModel) holder(name string) *flowJob {
	for _, j := range f.stored {
		if j.name == name && !j.replaced {
			return j
		}
	}
	return nil
}

func (f *flowModel) replace(old *flowJob) {
	j := f.newJob()
	j.name = old.name
	f.publish(j)
}

// publishAgain repeats a publish that was rejected, or adds one.
func (f *flowModel) publishAgain() {
	if len(f.rejected) == 0 || f.rng.IntN(3) == 0 {
		j := f.newJob()
		j.in, j.after = f.some(nil), nil
		f.publish(j, jsapi.HdrJobPriority, "high")
		return
	}
	j := f.rejected[len(f.rejected)-1]
	f.rejected = f.rejected[:len(f.rejected)-1]
	f.publish(j)
}

// duplicate publishes a duplicate of one of the latest jobs, which may have ended, into some batches.
func (f *flowModel) duplicate() {
	j := f.all[fmt.Sprint("j", len(f.all)-1-f.rng.IntN(min(len(f.all), 12)))]
	if j.seq == 0 || j.purged {
		return
	}
	stored, kv := f.stored[j.seq] == j, []string{jsapi.HdrJobID, j.id}
	switch how := f.rng.IntN(3); {
	case how == 0 && stored:
		kv = []string{jsapi.HdrJobUnique, j.name}
	case how == 1 && time.Since(j.published) < time.Minute:
		kv = []string{jsapi.HdrMsgID, j.id}
	}
	batches := f.withNewBatch(slices.DeleteFunc(f.some(nil), isClosed))
	if len(batches) > 0 {
		kv = append(kv, hdrBatch, batchNames(batches))
	}
	if answer := f.try(func() string { return f.n.Publish("s."+j.name, header(kv...), "x") }); !strings.Contains(answer, `"duplicate"`) {
		f.t.Fatalf("%v: answered %s", kv, answer)
	}
	for _, b := range batches {
		if slices.Contains(b.work, j) {
			continue
		}
		b.work, j.joined = append(b.work, j), append(j.joined, b)
		switch {
		case stored:
			b.pending++
		case j.done:
			b.done++
		default:
			b.failed++
		}
	}
}

// checkCallback is the promise of a batch. It does not depend on the counts of the model.
func (f *flowModel) checkCallback(j *flowJob) {
	for _, b := range j.after {
		if i := slices.IndexFunc(b.work, func(w *flowJob) bool { return !w.done }); i >= 0 && !j.always && !j.forced {
			f.t.Fatalf("callback %s runs before %s of batch %s is done", j.id, b.work[i].id, b.name)
		}
	}
}

func (f *flowModel) store(j *flowJob) {
	f.last++
	j.seq, j.step, f.stored[f.last] = f.last, false, j
	j.forced = false
	for _, b := range slices.Concat(j.in, j.joined) {
		b.pending++
	}
	f.wait(j, j.after)
}

func (*flowModel) wait(j *flowJob, batches []*flowBatch) {
	for _, b := range batches {
		b.close()
	}
	j.waits = batches
}

func (f *flowModel) end(j *flowJob, done bool) {
	delete(f.stored, j.seq)
	j.done = done
	for _, b := range slices.Concat(j.in, j.joined) {
		b.pending--
		if done {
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
	for _, job := range f.n.Fetch(2) {
		j := f.stored[f.n.Seqs([]sent{job})[0]]
		if j == nil || j.waits != nil {
			f.t.Fatalf("delivered %s, which is %+v", job.Reply, j)
		}
		f.checkCallback(j)
		j.running = true
		if f.rng.IntN(6) == 0 {
			f.replace(j)
		}
		j.running = false
		reply := []string{"+ACK", "+ACK", "+TERM", "+WAIT"}[f.rng.IntN(4)]
		batches := slices.DeleteFunc(f.some(slices.Concat(j.in, j.joined)), func(b *flowBatch) bool { return b.closed && b.rejected > 0 })
		switch {
		case reply == "+WAIT" && j.replaced:
			reply = "-NAK"
			f.end(j, false)
		case reply != "+WAIT":
			f.end(j, reply == "+ACK")
		case len(batches) == 0:
			reply = "+SNOOZE 0s"
		default:
			reply, j.step = "+WAIT "+batchNames(batches), true
			f.wait(j, batches)
		}
		f.send(func() string { return f.n.Send(job.Reply, "", reply) })
		f.settle()
	}
}

func (f *flowModel) redrive() {
	for _, letter := range (deadPair{f.n}).messages("D") {
		id, _ := jsapi.HeaderGet(letter.Header, jsapi.HdrJobID)
		j := f.all[string(id)]
		reason, _ := jsapi.HeaderGet(letter.Header, jsapi.HdrDeadReason)
		if string(reason) != jsapi.JobReasonDependency && slices.ContainsFunc(j.after, func(b *flowBatch) bool { return b.forgotten }) {
			j.after = nil
		}
		if slices.ContainsFunc(j.in, func(b *flowBatch) bool { return b.forgotten || b.cancelled }) ||
			slices.ContainsFunc(j.after, func(b *flowBatch) bool { return b.forgotten || (b.cancelled && b.failed > 0 && !j.always) }) ||
			f.holder(j.name) != nil {
			continue
		}
		j.joined = slices.DeleteFunc(j.joined, func(b *flowBatch) bool { return b.forgotten || b.cancelled })
		for _, b := range slices.Concat(j.in, j.joined) {
			b.failed--
		}
		// Letters return in order, so a job that is free to run does not wait for the members that return after it.
		f.store(j)
		if !slices.ContainsFunc(j.waits, func(b *flowBatch) bool { return b.pending > 0 || (b.failed > 0 && !j.always) }) {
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
		f.request("STREAM.PURGE", `{"filter":"s.%s"}`, j.name)
		f.end(j, false)
	case 2:
		f.request("JOB.FINISH", `{"id":%q}`, j.id)
		f.end(j, true)
	default:
		f.request("JOB.RUN", `{"id":%q}`, j.id)
		j.waits, j.forced = nil, true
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
	case op < 27 || len(seqs) == 0:
		f.publish(f.newJob())
	case op < 39:
		f.duplicate()
	case op < 45:
		f.publishAgain()
	case op < 48:
		f.replace(f.stored[seqs[f.rng.IntN(len(seqs))]])
	case op < 70:
		f.work()
	case op < 80:
		f.change(f.stored[seqs[f.rng.IntN(len(seqs))]])
	case op < 86:
		f.redrive()
	case op < 89:
		for _, b := range f.some(nil) {
			f.request("JOB.CANCEL", `{"batch":%q}`, b.name)
			b.close()
			b.cancelled = true
			for _, j := range f.stored {
				if i := slices.Index(j.joined, b); i >= 0 {
					j.joined, b.pending, b.failed = slices.Delete(j.joined, i, i+1), b.pending-1, b.failed+1
				}
			}
			f.endAll(func(j *flowJob) bool { return slices.Contains(j.in, b) })
			f.settle()
		}
	case op < 92:
		pass(time.Minute)
		f.endAll(func(j *flowJob) bool { return j.expires })
	case op < 95:
		f.n.recreateConsumer()
	case op < 99:
		f.n.FailOver()
	default:
		f.request("STREAM.PURGE", "")
		for _, b := range f.batches {
			b.forgotten = true
		}
		for _, j := range f.stored {
			j.purged = true
		}
		f.batches, f.rejected, f.stored = nil, nil, map[uint64]*flowJob{}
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
	f.n.WantCounts(counts)
	for _, b := range f.batches[max(len(f.batches)-6, 0):] {
		if got := f.n.wantBatch(b.name, b.pending, b.done, b.failed); got.Closed != b.closed || got.Rejected != b.rejected {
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
			n.Call("STREAM.PURGE.S", `{"filter":"s.*"}`)
			n.wantBatchesForgotten()
		})
	}
}
