package plan

import (
	"errors"
	"maps"
	"slices"

	"github.com/holdfast-mq/holdfast/storage/record"
)

const (
	// stepRows bounds the rows that one step or one Read takes from the store on the owner's goroutine.
	stepRows = 4096
	// turnRows bounds the rows of all Reads between two calls of Flush. Past it a Read still gets minRows, which is enough
	// for a lookup.
	turnRows = 4 * stepRows
	minRows  = 64

	// MaxQueuedReads is how many optional Reads of one stream may be queued.
	MaxQueuedReads = 256
)

// ErrBusy rejects an optional Read of a stream that has MaxQueuedReads queued.
var ErrBusy = errors.New("too many long reads of the stream are queued")

// viewStore is a Store that reads through a view. The underlying Store is embedded one level deeper, in unviewed, so that
// Go selects the view's method where both have one.
type viewStore struct {
	record.View
	unviewed
}

type unviewed struct{ Store }

// fatalIf calls Planner.Fatal if err is not nil, and reports whether it did.
func (s *Stream) fatalIf(err error) bool {
	if err != nil {
		s.planner.Fatal(err)
	}
	return err != nil
}

// scanLimited runs one scan of the store, and interrupts it after about this many rows, deleted ones included. It returns
// the position of the last row that was passed, or nil if the scan was not interrupted.
func (s *Stream) scanLimited(rows int, scan func(Store) error) (stoppedAt *record.LimitError) {
	store := s.planner.store
	if _, inView := store.(viewStore); inView {
		s.fatalIf(scan(s.planner.store))
		return nil
	}
	view, err := store.ReadLimited(max(rows, minRows))
	if s.fatalIf(err) {
		return nil
	}
	if err := scan(viewStore{view, unviewed{s.planner.store}}); !errors.As(err, &stoppedAt) {
		s.fatalIf(err)
	}
	s.fatalIf(view.Close())
	return stoppedAt
}

// A Read is a query of a stream whose cost may grow with the stream.
type Read struct {
	// Prepare, if set, is called on the owner's goroutine at the moment whose state Run sees. False cancels the Read.
	Prepare func() bool
	// Run reads a copy of the stream, possibly on another goroutine, and must not change it. An attempt that takes too
	// long is abandoned with wrong results, and Prepare and Run are called again.
	Run func(s *Stream)
	// Finish, if set, is called after the attempt that succeeds, on the goroutine of Run.
	Finish func()
	// Done is called on the owner's goroutine, unless Prepare canceled. If err is not nil, the results of Run are
	// invalid: the term is ending, or err is ErrBusy.
	Done func(err error)
	// Optional marks a client's request, which may be rejected with ErrBusy.
	Optional bool
}

func (r *Read) callFinish(err error) {
	if r.Finish != nil && err == nil {
		r.Finish()
	}
}

// Read runs r. A short one is done when Read returns. The others run one at a time, in order, each on a snapshot.
func (s *Stream) Read(r *Read) {
	switch {
	case r.Prepare != nil && !r.Prepare():
	case s.TryRead(r.Run):
		r.callFinish(s.planner.err)
		r.Done(s.planner.err)
	default:
		s.queueRead(r)
	}
}

// AfterReads calls done once the Reads that are queued now have ended.
func (s *Stream) AfterReads(done func(err error)) {
	s.queueRead(&Read{Done: done, Optional: true})
}

// TryRead calls run with a copy of the stream on this goroutine. If it returns false, run needed too many rows and its
// results are invalid.
func (s *Stream) TryRead(run func(*Stream)) bool {
	p := s.planner
	if p.notify.Background == nil {
		run(s)
		return true
	}
	view, err := p.store.ReadLimited(min(max(turnRows-p.inlineRows, minRows), stepRows))
	if s.fatalIf(err) {
		return true
	}
	streamCopy := s.copyOn(view)
	run(streamCopy)
	p.inlineRows += view.Used()
	s.fatalIf(view.Close())
	if limit := (*record.LimitError)(nil); errors.As(streamCopy.planner.err, &limit) {
		return false
	}
	s.adoptMemos(streamCopy)
	return true
}

// copyOn returns a copy of the stream that reads through view. It shares the tail and the overlays.
func (s *Stream) copyOn(view record.View) *Stream {
	return &Stream{
		ID: s.ID,
		planner: &Planner{
			cfg: s.planner.cfg, store: viewStore{view, unviewed{s.planner.store}}, appliedNumber: s.planner.appliedNumber,
		},
		applied: s.applied, state: s.state, tail: s.tail, subjects: s.subjects, deleted: s.deleted,
		pendingRemovals: pendingRemovals{notifying: s.pendingRemovals.notifying},
		rareMemos:       s.rareMemos, listMemo: s.listMemo, countMemo: s.countMemo,
	}
}

// frozenCopy is copyOn for another goroutine. It clones the overlays, and the part of the tail that the snapshot may lack.
func (s *Stream) frozenCopy(view record.View) *Stream {
	c := s.copyOn(view)
	c.frozen = true
	c.subjects = Overlay[string, record.SubjectStat]{entries: maps.Clone(s.subjects.entries)}
	c.deleted = Overlay[uint64, string]{entries: maps.Clone(s.deleted.entries)}
	base := max(s.tail.base, s.applied.LastSeq+1)
	c.tail = Tail{base: base, msgs: slices.Clone(s.tail.msgs[base-s.tail.base:])}
	return c
}

// adoptMemos takes the cached results from a copy that a Read has used. If the copy's read failed, it calls Fatal instead.
func (s *Stream) adoptMemos(c *Stream) {
	if !s.fatalIf(c.planner.err) {
		s.rareMemos = c.rareMemos
		s.listMemo = c.listMemo
		s.countMemo = c.countMemo
	}
}

func (s *Stream) queueRead(r *Read) {
	switch {
	case s.planner.err != nil:
		r.Done(s.planner.err)
	case r.Optional && s.optionalReads() >= MaxQueuedReads:
		r.Done(ErrBusy)
	default:
		s.reads = append(s.reads, r)
		if _, running := s.planner.reading[s]; !running {
			s.planner.reading[s] = struct{}{}
			s.runReads()
		}
	}
}

func (s *Stream) optionalReads() (n int) {
	for _, r := range s.reads {
		if r.Optional {
			n++
		}
	}
	return n
}

// runReads starts the first queued Read that needs a snapshot.
func (s *Stream) runReads() {
	for len(s.reads) > 0 {
		switch r := s.reads[0]; {
		case r.Prepare != nil && !r.Prepare():
			s.popRead()
		case r.Run != nil && s.planner.err == nil && s.startRead(r):
			return
		default:
			s.popRead().Done(s.planner.err)
		}
	}
	delete(s.planner.reading, s)
}

func (s *Stream) popRead() *Read {
	r := s.reads[0]
	s.reads[0], s.reads = nil, s.reads[1:]
	return r
}

// startRead runs r in the background, and continues with the queue afterwards. It returns false if it got no snapshot.
func (s *Stream) startRead(r *Read) bool {
	view, err := s.planner.store.ReadSnapshot(s.planner.stopped)
	if s.fatalIf(err) {
		return false
	}
	frozen := s.frozenCopy(view)
	s.planner.notify.Background(func() {
		r.Run(frozen)
		frozen.fatalIf(view.Close())
		r.callFinish(frozen.planner.err)
	}, func() {
		if len(s.reads) == 0 { // Stop has ended it
			return
		}
		s.adoptMemos(frozen)
		s.popRead().Done(s.planner.err)
		s.runReads()
	})
	return true
}

// cancelReads ends the Reads of a Planner that has stopped.
func (p *Planner) cancelReads() {
	select {
	case <-p.stopped:
	default:
		close(p.stopped)
	}
	for s := range p.reading {
		for len(s.reads) > 0 {
			s.popRead().Done(p.err)
		}
	}
}
