package batches

import (
	"bytes"
	"cmp"
	"fmt"
	"maps"
	"math/rand/v2"
	"os"
	"slices"
	"testing"
	"time"

	"github.com/holdfast-mq/holdfast/ingress/ingresstest/testseed"
	"github.com/holdfast-mq/holdfast/ingress/jobs"
	"github.com/holdfast-mq/holdfast/ingress/jsapi"
)

// memRows counts its calls.
type memRows struct {
	values map[string][]byte
	calls  int
}

func (m *memRows) Get(key []byte) ([]byte, bool) {
	m.calls++
	value, ok := m.values[string(key)]
	return value, ok
}

func (m *memRows) Seek(from, to []byte) (key, value []byte, ok bool) {
	m.calls++
	first := string(to)
	for k := range m.values {
		if k >= string(from) && k < first {
			first = k
		}
	}
	return []byte(first), m.values[first], first != string(to)
}

func (m *memRows) Put(key, value []byte) {
	m.calls++
	m.values[string(key)] = bytes.Clone(value)
}

func (m *memRows) Delete(key []byte) {
	m.calls++
	delete(m.values, string(key))
}

func (m *memRows) DeleteRange(from, to []byte) {
	m.calls++
	maps.DeleteFunc(m.values, func(k string, _ []byte) bool { return k >= string(from) && k < string(to) })
}

func newSet() (*Set, *memRows) {
	rows := &memRows{values: map[string][]byte{}}
	s := New(Env{
		Rows: rows, BatchEnded: func(jobs.Name) {}, HasLetter: func(uint64) bool { return false },
	})
	s.Keep, s.Max = time.Minute, 6
	return s, rows
}

func named(texts ...string) []jobs.Batch { return new(jobs.Job).Batches(texts) }

type modelBatch struct {
	outcomes          map[uint64]jsapi.JobState // of its members; empty while one is pending
	closed, cancelled bool
	used              int64 // when it last had a pending member, a waiter or a holder

	positions               map[uint64]uint64
	readers                 map[*modelJob]bool
	declared, dropped, tree bool
}

func (b *modelBatch) count(states ...jsapi.JobState) (n uint64) {
	for _, state := range b.outcomes {
		if slices.Contains(states, state) {
			n++
		}
	}
	return n
}

type modelJob struct {
	links        jobs.Links
	in, after    []*modelBatch
	waits        []*modelBatch // nil unless it waits
	latest       []*modelBatch // of its latest step
	holds        map[*modelBatch]uint64
	step, failed bool
}

// outlook returns the status that the job's wait calls for.
func (j *modelJob) outlook() Status {
	status := Free
	for _, b := range j.waits {
		if b.count("") > 0 {
			return Waiting
		}
		if b.count(jsapi.JobDead, jsapi.JobCancelled) > 0 && !j.step && !j.links.RunOnFailure {
			status = Failed
		}
	}
	return status
}

// model applies random operations to a Set and to plain maps, and compares them.
type model struct {
	t    *testing.T
	rng  *rand.Rand
	set  *Set
	rows *memRows
	now  int64
	last uint64

	batches              map[string]*modelBatch
	stored, letters, all map[uint64]*modelJob
	seen                 map[string]int
}

func (m *model) names(most int) (texts []string) {
	for _, i := range m.rng.Perm(8)[:m.rng.IntN(most+1)] {
		texts = append(texts, fmt.Sprint("b", i))
	}
	return texts
}

func (m *model) find(batches []jobs.Batch) (all []*modelBatch) {
	for _, b := range batches {
		all = append(all, m.batches[b.Text])
	}
	return all
}

func (m *model) pick(from map[uint64]*modelJob) (uint64, *modelJob) {
	if len(from) == 0 {
		return 0, nil
	}
	seq := slices.Sorted(maps.Keys(from))[m.rng.IntN(len(from))]
	return seq, from[seq]
}

func (m *model) publish() {
	in := m.names(2)
	after := slices.DeleteFunc(m.names(2), func(text string) bool { return slices.Contains(in, text) })
	links := jobs.Links{Batches: named(in...), After: named(after...), RunOnFailure: m.rng.IntN(3) == 0}
	parent := m.refine(&links)
	if got := m.set.At(links); got != m.holderOf(links) {
		m.t.Fatalf("position %d of %v is held by job %d", links.Position, in, got)
	}
	want := m.holderOf(links) == 0 && m.admits(links, parent)
	if err := m.set.Admit(links); (err == nil) != want {
		m.t.Fatalf("publishing in %v after %v: %v", in, after, err)
	}
	if !want {
		return
	}
	m.add(links)
	m.set.Adopt(links)
	for _, b := range m.find(links.Batches) {
		if parent != nil && !slices.Contains(parent.in, b) {
			parent.hold(b, tieChildren|tieResults)
		}
	}
}

func (m *model) add(links jobs.Links) {
	m.last++
	for _, b := range links.Batches {
		if m.batches[b.Text] == nil {
			m.batches[b.Text] = newModelBatch()
		}
		m.batches[b.Text].outcomes[m.last] = ""
	}
	for _, b := range links.Empty {
		if m.batches[b.Text] == nil {
			m.batches[b.Text] = newModelBatch()
			m.batches[b.Text].declared = true
		}
	}
	j := &modelJob{links: links, in: m.find(links.Batches), after: m.find(links.After), holds: map[*modelBatch]uint64{}}
	m.stored[m.last], m.all[m.last] = j, j
	if links.Positioned {
		j.in[0].positions[links.Position] = m.last
	}
	m.beginWait(j, j.after, m.set.Add(m.last, links, m.now))
}

func (m *model) beginWait(j *modelJob, batches []*modelBatch, waits bool) {
	for _, b := range batches {
		b.closed = true
		if b.keeps() && j.step {
			j.hold(b, tieResults|tieChildren)
		} else if b.keeps() {
			j.hold(b, tieResults)
		}
	}
	j.waits = batches
	if waits != (j.outlook() != Free) {
		m.t.Fatalf("job %+v waits: %v", j, waits)
	}
	if !waits {
		m.endWait(j)
	}
}

func (m *model) endWait(j *modelJob) {
	for _, b := range j.waits {
		b.used = m.now
	}
	j.waits = nil
}

func (m *model) end(seq uint64, outcome jsapi.JobState) {
	j := m.stored[seq]
	if steps := m.set.End(seq, j.links, outcome, m.now); j.step != (steps != nil) {
		m.t.Fatalf("job %d ended with the steps %v", seq, steps)
	}
	for _, b := range j.in {
		b.outcomes[seq], b.used = outcome, m.now
	}
	m.endWait(j)
	for b := range j.holds {
		b.used = m.now
	}
	var letter uint64
	if delete(m.stored, seq); outcome == jsapi.JobDead {
		m.letters[seq], letter = j, seq
	} else {
		m.stopReading(j)
	}
	m.set.Conclude(j.links, resultOf(seq, outcome), letter, m.now)
}

func (m *model) suspend(seq uint64, j *modelJob) {
	batches := named(m.names(2)...)
	if len(batches) == 0 || j.waits != nil || j.failed {
		return
	}
	want := !slices.ContainsFunc(m.find(batches), func(b *modelBatch) bool { return b == nil || slices.Contains(j.in, b) })
	if m.set.CanSuspend(seq, j.links, batches) != want {
		m.t.Fatalf("job %d may wait for %v: %v", seq, batches, !want)
	}
	if want {
		j.step, j.after = true, slices.Clone(j.after)
		for i, b := range j.links.After {
			if slices.Contains(batches, b) { // if the batch was forgotten, the job has now waited for the new one of that name
				j.after[i] = m.batches[b.Text]
			}
		}
		for _, b := range j.latest {
			if b.count("") > 0 && !slices.Contains(m.find(batches), b) {
				j.hold(b, tieChildren)
			}
		}
		j.latest = m.find(batches)
		m.beginWait(j, m.find(batches), m.set.Suspend(seq, batches, m.now))
	}
}

func (m *model) redrive(seq uint64, j *modelJob) {
	want := slices.Equal(j.in, m.find(j.links.Batches)) && slices.Equal(j.after, m.find(j.links.After)) &&
		!slices.ContainsFunc(j.in, func(b *modelBatch) bool { return b.cancelled }) &&
		!slices.ContainsFunc(j.after, func(b *modelBatch) bool {
			return b.cancelled && !j.links.RunOnFailure && b.count(jsapi.JobDead, jsapi.JobCancelled) > 0
		})
	if (m.set.CanRevive(seq, j.links) == Revivable) != want {
		m.t.Fatalf("letter of job %d may be redriven: %v", seq, !want)
	}
	if delete(m.letters, seq); want {
		m.seen["redriven"]++
		m.add(j.links)
		m.set.Revive(seq, m.last, j.links, m.now)
		for _, b := range j.in {
			delete(b.outcomes, seq)
		}
		for b, flags := range j.holds {
			m.stored[m.last].hold(b, flags)
			delete(b.readers, j)
		}
		clear(j.holds)
	}
}

func (m *model) apply(seq uint64, v Verdict) bool {
	j := m.stored[seq]
	m.seen[fmt.Sprint("verdict ", v)]++
	switch {
	case v == Cancel && j == nil:
	case v == Cancel && slices.ContainsFunc(j.in, func(b *modelBatch) bool { return b.cancelled }):
		m.end(seq, jsapi.JobCancelled)
	case v == Cancel || j.waits == nil || j.outlook() == Waiting || (v == Kill) != (j.outlook() == Failed) || (v == Resume) != j.step:
		m.t.Fatalf("verdict %d for job %d: %+v", v, seq, j)
	default:
		m.endWait(j)
		j.failed = v == Kill
		if j.failed && m.rng.IntN(2) == 0 {
			m.end(seq, jsapi.JobDead)
		}
	}
	return m.rng.IntN(3) > 0
}

// drain steps until nothing is due, and checks that nothing is left undone.
func (m *model) drain() {
	for m.set.Deadline() <= m.now {
		m.step()
	}
	for seq, j := range m.stored {
		waitIsOver := j.waits != nil && j.outlook() != Waiting
		if waitIsOver || m.set.Cancelled(seq, j.links) {
			m.t.Fatalf("job %d was left: %+v", seq, j)
		}
	}
	for text, b := range m.batches {
		if m.idle(b) && m.now-b.used > int64(m.set.Keep+time.Second) {
			m.t.Fatalf("batch %s is not forgotten", text)
		}
	}
}

func (m *model) step() {
	m.set.Step(m.now, m.apply)
	for text, b := range m.batches {
		if m.set.Info(named(text)[0].Name) == nil {
			m.seen["forgotten"]++
			if !m.idle(b) || m.now-b.used < int64(m.set.Keep) {
				m.t.Fatalf("batch %s is forgotten early", text)
			}
			delete(m.batches, text)
		}
	}
}

func (m *model) idle(b *modelBatch) bool { return b.count("") == 0 && m.waiters(b) == 0 && !m.held(b) }

func (m *model) waiters(b *modelBatch) (n uint64) {
	for _, j := range m.stored {
		if slices.Contains(j.waits, b) {
			n++
		}
	}
	return n
}

func (m *model) operate() {
	seq, j := m.pick(m.stored)
	dead, letter := m.pick(m.letters)
	switch op := m.rng.IntN(100); {
	case op < 35:
		m.publish()
	case op < 55 && j != nil && (j.waits == nil || op < 38):
		m.end(seq, []jsapi.JobState{jsapi.JobDone, jsapi.JobDone, jsapi.JobDead, jsapi.JobCancelled}[m.rng.IntN(4)])
	case op < 62 && j != nil:
		m.suspend(seq, j)
	case op < 64 && j != nil:
		m.set.EndWait(seq, m.now)
		m.endWait(j)
	case op < 70 && letter != nil:
		m.redrive(dead, letter)
	case op < 71 && letter != nil:
		m.set.Correct(letter.links, resultOf(dead, jsapi.JobDone))
		m.stopReading(letter)
		for _, b := range letter.in {
			b.outcomes[dead] = jsapi.JobDone
		}
		delete(m.letters, dead)
	case op == 71:
		for _, b := range named(m.names(1)...) {
			if m.set.Cancel(b.Name); m.batches[b.Text] != nil {
				m.batches[b.Text].closed, m.batches[b.Text].cancelled = true, true
			}
		}
	case op == 72 && m.rng.IntN(4) == 0:
		m.set.Purge()
		clear(m.batches)
		clear(m.stored)
	case op < 75 && m.last > 0:
		m.cancelChildren(cmp.Or(seq*m.rng.Uint64N(2), 1+m.rng.Uint64N(m.last)))
	case op < 78:
		m.set.Load()
	case op < 86:
		m.now += m.rng.Int64N(int64(m.set.Keep))
	case op < 94:
		m.step()
	default:
		m.drain()
	}
}

func (m *model) compare() {
	if err := m.set.Err(); err != nil {
		m.t.Fatal(err)
	}
	for text, b := range m.batches {
		name := named(text)[0].Name
		got := m.set.Info(name)
		want := jsapi.BatchInfo{
			Pending: b.count(""), Done: b.count(jsapi.JobDone), Failed: b.count(jsapi.JobDead, jsapi.JobCancelled),
			Waiters: m.waiters(b), Closed: b.closed, Cancelled: b.cancelled, Created: got.Created, Ended: got.Ended,
		}
		var members []uint64
		for seq := m.set.Next(name, Member, 0); seq != 0; seq = m.set.Next(name, Member, seq+1) {
			members = append(members, seq)
		}
		if *got != want || got.Ended.IsZero() != (got.Pending > 0) || !slices.Equal(members, slices.Sorted(maps.Keys(b.outcomes))) {
			m.t.Fatalf("batch %s is %+v with the members %v, want %+v with %v", text, got, members, want, b.outcomes)
		}
		m.compareResults(text, b)
	}
	for seq, j := range m.stored {
		if got, _ := m.set.Status(seq); (got == Waiting) != (j.waits != nil) || (got == Failed) != j.failed {
			m.t.Fatalf("job %d has the status %d: %+v", seq, got, j)
		}
	}
}

func TestRandomOperationsMatchAModelAndLeaveNoRows(t *testing.T) {
	t.Parallel()
	runs, seed, seen := uint64(40), testseed.Pick(t), map[string]int{}
	if os.Getenv("SOAK") != "" {
		runs = 400
	}
	for run := range runs {
		m := &model{
			t: t, rng: rand.New(rand.NewPCG(seed, run)), now: int64(time.Hour), seen: seen,
			batches: map[string]*modelBatch{}, stored: map[uint64]*modelJob{}, letters: map[uint64]*modelJob{},
			all: map[uint64]*modelJob{},
		}
		m.set, m.rows = newSet()
		for range 500 {
			m.operate()
			m.compare()
		}
		for _, seq := range slices.Sorted(maps.Keys(m.stored)) {
			m.end(seq, jsapi.JobDone)
		}
		m.now += int64(m.set.Keep + time.Second)
		if m.drain(); len(m.rows.values) > 0 {
			t.Fatalf("run %d left the rows %x", run, slices.Sorted(maps.Keys(m.rows.values)))
		}
	}
	if len(seen) != 8 {
		t.Errorf("the runs did not reach every verdict, a redrive, descendants, dropped results and a forgotten batch: %v", seen)
	}
}

func TestPurgeRemovesAFailedWaitWhoseBatchIsForgotten(t *testing.T) {
	t.Parallel()
	s, rows := newSet()
	failed := jobs.Links{Batches: named("failed")}
	s.Add(1, failed, 1)
	s.End(1, failed, jsapi.JobDead, 1)
	s.Add(2, jobs.Links{After: failed.Batches}, 1)
	for now := int64(time.Hour); s.Deadline() != jobs.Never; now += int64(s.Keep) {
		s.Step(now, func(uint64, Verdict) bool { return true })
	}
	if status, _ := s.Status(2); status != Failed {
		t.Fatalf("the waiter has the status %d", status)
	}
	if s.Purge(); len(rows.values) > 0 {
		t.Errorf("the rows %x are left", slices.Sorted(maps.Keys(rows.values)))
	}
}

func TestAStepIsBoundedAndTasksTakeTurns(t *testing.T) {
	t.Parallel()
	const many = 10 * MaxStep
	s, rows := newSet()
	large, small := jobs.Links{Batches: named("large")}, jobs.Links{Batches: named("small")}
	s.Add(1, large, 1)
	s.Add(2, small, 1)
	s.Add(3, jobs.Links{After: small.Batches}, 1)
	for seq := range uint64(many) {
		s.Add(4+seq, jobs.Links{After: large.Batches}, 1)
	}
	s.End(1, large, jsapi.JobDone, 1)
	s.End(2, small, jsapi.JobDone, 1)
	var released []uint64
	for s.Deadline() == 1 {
		rows.calls = 0
		s.Step(1, func(seq uint64, _ Verdict) bool {
			released = append(released, seq)
			return true
		})
		if rows.calls > 8*MaxStep {
			t.Fatalf("a step made %d row operations", rows.calls)
		}
	}
	if at := slices.Index(released, 3); len(released) != many+1 || at != MaxStep {
		t.Errorf("released %d jobs, and the waiter of the small batch after %d", len(released), at)
	}
}

func TestWaitersOfAFailedBatchCostOneVisitEach(t *testing.T) {
	t.Parallel()
	const many = 4 * MaxStep
	s, _ := newSet()
	failed := jobs.Links{Batches: named("failed")}
	s.Add(1, failed, 1)
	s.End(1, failed, jsapi.JobDead, 1)
	for seq := range uint64(many) {
		s.Add(2+seq, jobs.Links{After: failed.Batches}, 1)
	}
	killed := 0
	for range many / MaxStep {
		s.Step(1, func(_ uint64, v Verdict) bool {
			if v == Kill {
				killed++
			}
			return true
		})
	}
	if killed != many || s.Deadline() == 1 {
		t.Errorf("%d of %d waiters are dead, and %d tasks are left", killed, many, s.nextTask-s.firstTask)
	}
}

func TestForgettingManyBatchesDoesNotDelayARelease(t *testing.T) {
	t.Parallel()
	s, _ := newSet()
	gate := jobs.Links{Batches: named("gate")}
	s.Add(1, gate, 1)
	s.Add(2, jobs.Links{After: gate.Batches}, 1)
	for seq := range uint64(5 * MaxStep) {
		links := jobs.Links{Batches: named(fmt.Sprint(seq))}
		s.Add(3+seq, links, 1)
		s.End(3+seq, links, jsapi.JobDone, 1)
	}
	released, now := false, int64(time.Hour)
	steps := func(n int) {
		for range n {
			s.Step(now, func(uint64, Verdict) bool {
				released = true
				return true
			})
		}
	}
	steps(10)
	s.End(1, gate, jsapi.JobDone, now)
	if steps(2); !released {
		t.Errorf("the release is one of %d tasks", s.nextTask-s.firstTask)
	}
}
