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
	// turnRows bounds those of all Reads between two calls of Flush. Past it a Read still gets minRows, which is enough
	// for a lookup.
	turnRows = 4 * stepRows
	minRows  = 64

	// MaxQueuedReads is how many optional Reads of one stream may be queued.
	MaxQueuedReads = 256
)

// ErrBusy rejects an optional Read of a stream that has MaxQueuedReads queued.
var ErrBusy = errors.New("too many long reads of the stream are queued")

// viewer is a Store that can bound reads and take snapshots, as storage.Store does. Any other Store is read directly.
type viewer interface {
	ReadLimited(rows int) (record.View, error)
	ReadSnapshot(cancel <-chan struct{}) (record.View, error)
}

// viewStore is a Store that reads through a view. The methods that a view lacks are embedded one level deeper.
type viewStore struct {
	record.View
	unviewed
}

type unviewed struct{ Store }

// failed ends the term if a read of the store failed.
func (s *Stream) failed(err error) bool {
	if err != nil {
		s.p.Fatal(err)
	}
	return err != nil
}

// step runs one scan of the store and stops it after about this many rows, deleted ones included. It then returns the
// last row that was passed.
func (s *Stream) step(rows int, scan func(Store) error) (stoppedAt *record.LimitError) {
	store, ok := s.p.store.(viewer)
	if !ok {
		s.failed(scan(s.p.store))
		return nil
	}
	view, err := store.ReadLimited(max(rows, minRows))
	if s.failed(err) {
		return nil
	}
	if err := scan(viewStore{view, unviewed{s.p.store}}); !errors.As(err, &stoppedAt) {
		s.failed(err)
	}
	s.failed(view.Close())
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

func (r *Read) finish(err error) {
	if r.Finish != nil && err == nil {
		r.Finish()
	}
}

// Read runs r. A short one is done when Read returns. The others run one at a time, in order, each on a snapshot.
func (s *Stream) Read(r *Read) {
	switch {
	case r.Prepare != nil && !r.Prepare():
	case s.TryRead(r.Run):
		r.finish(s.p.err)
		r.Done(s.p.err)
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
	p := s.p
	store, ok := p.store.(viewer)
	if !ok || p.notify.Background == nil {
		run(s)
		return true
	}
	view, err := store.ReadLimited(min(max(turnRows-p.inlineRows, minRows), stepRows))
	if s.failed(err) {
		return true
	}
	c := s.copyOn(view)
	run(c)
	p.inlineRows += view.Used()
	s.failed(view.Close())
	if limit := (*record.LimitError)(nil); errors.As(c.p.err, &limit) {
		return false
	}
	s.adopt(c)
	return true
}

// copyOn returns a copy of the stream that reads through view. It shares the tail and the overlays.
func (s *Stream) copyOn(view record.View) *Stream {
	return &Stream{
		ID: s.ID, p: &Planner{cfg: s.p.cfg, store: viewStore{view, unviewed{s.p.store}}, applied: s.p.applied},
		applied: s.applied, state: s.state, tail: s.tail, subjects: s.subjects, deleted: s.deleted,
		untold: untold{telling: s.untold.telling}, rare: s.rare, listed: s.listed, counted: s.counted,
	}
}

// freeze is copyOn for another goroutine. Of the tail it keeps only what the snapshot may lack.
func (s *Stream) freeze(view record.View) *Stream {
	c := s.copyOn(view)
	c.frozen = true
	c.subjects = Overlay[string, record.SubjectStat]{m: maps.Clone(s.subjects.m)}
	c.deleted = Overlay[uint64, string]{m: maps.Clone(s.deleted.m)}
	base := max(s.tail.base, s.applied.LastSeq+1)
	c.tail = Tail{base: base, msgs: slices.Clone(s.tail.msgs[base-s.tail.base:])}
	return c
}

// adopt takes over the error or the memos of a copy.
func (s *Stream) adopt(c *Stream) {
	if !s.failed(c.p.err) {
		s.rare, s.listed, s.counted = c.rare, c.listed, c.counted
	}
}

func (s *Stream) queueRead(r *Read) {
	switch {
	case s.p.err != nil:
		r.Done(s.p.err)
	case r.Optional && s.optionalReads() >= MaxQueuedReads:
		r.Done(ErrBusy)
	default:
		s.reads = append(s.reads, r)
		if _, running := s.p.reading[s]; !running {
			s.p.reading[s] = struct{}{}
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
		case r.Run != nil && s.p.err == nil && s.startRead(r):
			return
		default:
			s.popRead().Done(s.p.err)
		}
	}
	delete(s.p.reading, s)
}

func (s *Stream) popRead() *Read {
	r := s.reads[0]
	s.reads[0], s.reads = nil, s.reads[1:]
	return r
}

func (s *Stream) startRead(r *Read) bool {
	store, _ := s.p.store.(viewer) // TryRead has run the Read otherwise
	view, err := store.ReadSnapshot(s.p.stopped)
	if s.failed(err) {
		return false
	}
	c := s.freeze(view)
	s.p.notify.Background(func() {
		r.Run(c)
		c.failed(view.Close())
		r.finish(c.p.err)
	}, func() {
		if len(s.reads) == 0 { // Stop has ended it
			return
		}
		s.adopt(c)
		s.popRead().Done(s.p.err)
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
