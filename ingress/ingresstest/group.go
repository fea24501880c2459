package ingresstest

import (
	"context"
	"errors"
	"fmt"
	"math"
	"sync"
	"testing"
	"testing/synctest"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/holdfast-mq/holdfast/replication/command"
	"github.com/holdfast-mq/holdfast/replication/fsm"
	"github.com/holdfast-mq/holdfast/storage"
	"github.com/holdfast-mq/holdfast/storage/record"
)

// Group is the one replica of a group: a real store in memory, and entries
// that are applied to it as replication's state machine does.
type Group struct {
	t     *testing.T
	Store *storage.Store
	Clock Clock
	ids   uint64

	mu sync.Mutex
	// entries are those applied, in order.
	entries []command.Envelope
	largest int
	Index   uint64
}

func NewGroup(t *testing.T) *Group {
	t.Helper()
	s, err := storage.Open(storage.Config{
		FS: vfs.NewMem(), Dir: "/group", MemTableSize: 1 << 20,
		Fatal: func(err error) { t.Errorf("store: %v", err) },
	})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		if err := s.Close(); err != nil {
			t.Errorf("closing the store: %v", err)
		}
	})
	return &Group{t: t, Store: s, Clock: Clock{changed: make(chan struct{}, 1)}}
}

// Apply applies a committed entry of a term; record.ErrStalePlan if the fence does not admit it.
func (g *Group) Apply(entry []byte, term uint64) error {
	g.mu.Lock()
	defer g.mu.Unlock()
	e, err := command.ParseEnvelope(entry)
	if err != nil {
		g.t.Errorf("entry: %v", err)
		return record.ErrUnknownOutcome
	}
	g.Index++
	g.largest = max(g.largest, len(entry))
	fence := g.Store.Applied().Fence
	b := g.Store.NewBatch()
	admitted := fence.Admits(e.Fence, e.Base, term)
	if admitted {
		fence = e.Fence
		if err := fsm.Write(b, &e); err != nil {
			g.t.Errorf("entry: %v", err)
		}
		g.entries = append(g.entries, e)
	}
	b.SetApplied(g.Index, term, fence, e.Time)
	if err := b.Commit(); err != nil {
		g.t.Errorf("commit: %v", err)
	}
	if !admitted {
		return fmt.Errorf("%w: %v on %v", record.ErrStalePlan, e.Fence, e.Base)
	}
	return nil
}

// LargestEntry returns the size of the largest entry so far.
func (g *Group) LargestEntry() int {
	g.mu.Lock()
	defer g.mu.Unlock()
	return g.largest
}

// CommandsOf lists the types of the commands in the entries applied from n on.
func (g *Group) CommandsOf(n int) [][]command.Type {
	g.mu.Lock()
	defer g.mu.Unlock()
	var out [][]command.Type
	for _, e := range g.entries[n:] {
		var types []command.Type
		_ = e.Each(func(t command.Type, _ []byte) error {
			types = append(types, t)
			return nil
		})
		out = append(out, types)
	}
	return out
}

func (g *Group) Applied() int {
	g.mu.Lock()
	defer g.mu.Unlock()
	return len(g.entries)
}

// Term is one term of leadership of a Group. While it is automatic, every
// proposal is durable and applied at once; otherwise the test says what becomes of
// the oldest one.
type Term struct {
	Group  *Group
	number uint64

	mu             sync.Mutex
	Manual         bool
	Lease          bool
	CheckLimit     int // so many Checks are true, then the lease is over; 0 = it is not
	Checked        int // Checks that were true
	Ended          bool
	queue          []*record.Proposal
	BarrierResults []error // the next answers of Barrier; then nil
	barred         int     // calls of Barrier
}

func NewTerm(g *Group, number uint64) *Term {
	return &Term{Group: g, number: number, Lease: true}
}

func (t *Term) Number() uint64 { return t.number }

func (t *Term) Base() record.Fence { return t.Group.Store.Applied().Fence }

func (t *Term) Now() int64 { return t.Group.Clock.now() }

func (t *Term) NextID() record.ProposalID {
	t.Group.mu.Lock()
	defer t.Group.mu.Unlock()
	t.Group.ids++
	return record.NewProposalID(t.number, t.Group.ids)
}

func (t *Term) Propose(p *record.Proposal) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.Ended {
		go p.Done(record.ErrNotLeader)
		return
	}
	t.queue = append(t.queue, p)
	if !t.Manual {
		go t.CommitOne()
	}
}

func (t *Term) Check() error {
	t.mu.Lock()
	defer t.mu.Unlock()
	checksUsedUp := t.CheckLimit > 0 && t.Checked >= t.CheckLimit
	if t.Ended || !t.Lease || checksUsedUp {
		return record.ErrNotLeader
	}
	t.Checked++
	return nil
}

// ChecksSoFar counts the Checks that were true.
func (t *Term) ChecksSoFar() int {
	t.mu.Lock()
	defer t.mu.Unlock()
	return t.Checked
}

func (t *Term) Barrier(context.Context) error {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.barred++
	if len(t.BarrierResults) == 0 {
		return nil
	}
	err := t.BarrierResults[0]
	t.BarrierResults = t.BarrierResults[1:]
	return err
}

func (t *Term) Set(f func()) {
	t.mu.Lock()
	defer t.mu.Unlock()
	f()
}

func (t *Term) BarriersAsked() int {
	t.mu.Lock()
	defer t.mu.Unlock()
	return t.barred
}

func (t *Term) Pending() int {
	t.mu.Lock()
	defer t.mu.Unlock()
	return len(t.queue)
}

// Take removes the oldest proposal, nil if there is none.
func (t *Term) Take() *record.Proposal {
	t.mu.Lock()
	defer t.mu.Unlock()
	if len(t.queue) == 0 {
		return nil
	}
	p := t.queue[0]
	t.queue = t.queue[1:]
	return p
}

// CommitOne makes the oldest proposal durable, committed and applied.
func (t *Term) CommitOne() {
	// Held over the apply, so that the order of the queue is the order of the log.
	t.mu.Lock()
	if len(t.queue) == 0 {
		t.mu.Unlock()
		return
	}
	p := t.queue[0]
	t.queue = t.queue[1:]
	if p.Durable != nil {
		p.Durable()
	}
	err := t.Group.Apply(p.Entry, t.number)
	t.mu.Unlock()
	p.Done(err)
}

// Hold lets proposals wait for the test; Release lets them go on by themselves.
func (t *Term) Hold() { t.Set(func() { t.Manual = true }) }

func (t *Term) Release() {
	t.Set(func() { t.Manual = false })
	t.CommitAll()
}

// Commit commits the oldest proposal, CommitAll all of them and what follows.
func (t *Term) Commit() {
	t.CommitOne()
	synctest.Wait()
}

func (t *Term) CommitAll() {
	synctest.Wait()
	for t.Pending() > 0 {
		t.Commit()
	}
}

// Durable tells that the nth waiting proposal is fsynced by the leader.
func (t *Term) Durable(n int) {
	t.mu.Lock()
	p := t.queue[n]
	t.mu.Unlock()
	p.Durable()
	synctest.Wait()
}

// Reject ends the oldest proposal with an error; it is not in the log.
func (t *Term) Reject(err error) {
	t.Take().Done(err)
	synctest.Wait()
}

// Lose ends the oldest proposal with an unknown outcome after it was applied by others.
func (t *Term) Lose() {
	p := t.Take()
	_ = t.Group.Apply(p.Entry, t.number)
	p.Done(record.ErrUnknownOutcome)
	synctest.Wait()
}

// Rows counts what the store holds of stream 1.
func (g *Group) Rows(t *testing.T) (messages, ids, subjects, subjectRows, sweeps, due int) {
	t.Helper()
	check := func(err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
	check(g.Store.ScanKeys(1, 0, func(uint64) bool { messages++; return true }))
	check(g.Store.DedupUntil(1, 0, 1<<62, func(record.DedupRow) bool { ids++; return true }))
	check(g.Store.IDs(1, func(string) bool { ids++; return true }))
	check(g.Store.Subjects(1, "", "", func(s string, _ record.SubjectStat) bool {
		subjects++
		return true
	}))
	check(g.Store.Sweeps(func(record.SweepRow) bool { sweeps++; return true }))
	check(g.Store.Due(0, func(record.DueRow) bool { due++; return true }))
	for _, s := range []string{"s.a", "s.b"} {
		check(g.Store.ScanSubject(1, s, 0, func(uint64) bool { subjectRows++; return true }))
	}
	return messages, ids, subjects, subjectRows, sweeps, due
}

// Census counts every row of the state by what it is of. "dead" are rows of messages that
// are gone, "other" those that no reader finds: of streams and consumers that are gone, of
// ids without a time.
func (g *Group) Census(t *testing.T) map[string]int {
	t.Helper()
	out := map[string]int{"other": 0}
	count := func(what string, n int) {
		out[what] += n
		out["other"] -= n
	}
	check := func(err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
	alive := func(what string, is bool) {
		if !is {
			what = "dead " + what
		}
		count(what, 1)
	}
	count("applied", 1)
	messages := map[record.StreamID]map[uint64]bool{}
	check(g.Store.Streams(func(r record.StoredStream) bool {
		count("stream", 2)
		known, subjects := map[uint64]bool{}, map[string]bool{}
		messages[r.ID] = known
		check(g.Store.Scan(r.ID, 0, func(seq uint64, b []byte) bool {
			subject, err := record.MessageSubject(b)
			check(err)
			known[seq], subjects[string(subject)] = seq >= r.State.FirstSeq, true
			alive("message", known[seq])
			return true
		}))
		check(g.Store.SubjectRows(r.ID, "", 0, math.MaxUint64, func(_ string, seq uint64) bool {
			alive("subject row", known[seq])
			return true
		}))
		check(g.Store.Subjects(r.ID, "", "", func(subject string, _ record.SubjectStat) bool {
			alive("subject", subjects[subject])
			return true
		}))
		check(g.Store.DedupUntil(r.ID, 0, math.MaxInt64, func(record.DedupRow) bool {
			count("id", 2)
			return true
		}))
		check(g.Store.IDs(r.ID, func(string) bool {
			count("id", 1)
			return true
		}))
		index, err := g.Store.IDIndex(r.ID)
		check(err)
		count("id index", min(len(index), 1))
		return true
	}))
	check(g.Store.AllConsumers(func(r record.StoredConsumer) bool {
		count("consumer", 2)
		check(g.Store.Pendings(r.Stream, r.ID, 0, func(p record.Pending) bool {
			alive("pending", messages[r.Stream][p.Seq])
			return true
		}))
		return true
	}))
	check(g.Store.Sweeps(func(record.SweepRow) bool {
		count("sweep", 1)
		return true
	}))
	check(g.Store.Due(0, func(record.DueRow) bool {
		count("due", 1)
		return true
	}))
	sum, err := g.Store.StateHash(t.Context())
	check(err)
	out["other"] += int(sum.Rows)
	return out
}

// Sweeps are the rows of long work that is not done, by kind.
func (g *Group) Sweeps(t *testing.T) map[uint8][]byte {
	t.Helper()
	out := map[uint8][]byte{}
	if err := g.Store.Sweeps(func(r record.SweepRow) bool {
		out[r.Kind] = r.Cursor
		return true
	}); err != nil {
		t.Fatal(err)
	}
	return out
}

func (g *Group) Messages(t *testing.T) uint64 {
	t.Helper()
	st, err := Store{g.Store}.StreamState(1)
	if err != nil && !errors.Is(err, record.ErrNotFound) {
		t.Fatal(err)
	}
	return st.Messages
}
