package ingress

import (
	"errors"
	"math"

	"github.com/holdfast-mq/holdfast/ingress/internal/consumer"
	"github.com/holdfast-mq/holdfast/ingress/plan"
	"github.com/holdfast-mq/holdfast/ingress/publish"
	"github.com/holdfast-mq/holdfast/storage/record"
)

// inlineRows is the budget of consumer.ReadRows on the engine's goroutine.
const inlineRows = 4096

// loading is the load of a stream that did not fit into the turn that first needed it.
type loading struct {
	read    bool // rows holds the consumers that are still to be started
	rows    []consumer.Row
	waiting []event // requests for the stream, in order
}

// loader holds the loads in progress.
type loader struct {
	all   map[*stream]struct{} // with requests waiting
	next  []*stream            // those that continue in the next turn; the others wait for a read
	bytes int                  // of all waiting requests
}

// load reads description and consumers. It returns false if the stream can not be served, or not yet: then
// st.loading is set, and the stream's directory row and unfinished work are looked at again when it has loaded.
func (e *engine) load(st *stream) bool {
	if st.loaded || st.loading != nil {
		st.usedAt = e.unloader.turn
		return st.loaded
	}
	st.loading = &loading{}
	if e.Overtime() && st.Row.Phase == record.StreamLive && !st.deferred {
		st.deferred = true
		e.loader.next = append(e.loader.next, st)
	} else if e.loadStep(st) {
		st.loading = nil
	}
	return st.loaded
}

// loadStep continues a load and reports whether it has ended, in success or not.
func (e *engine) loadStep(st *stream) bool {
	l := st.loading
	if st.Gone || st.shown == nil && !e.loadDescription(st) {
		return true
	}
	if !l.read {
		rows, err := consumer.ReadRows(e.Store, st.Row.ID, inlineRows)
		if errors.Is(err, consumer.ErrTooManyRows) {
			e.readInBackground(st)
			return false
		}
		if err != nil {
			e.Planner.Fatal(err)
			return true
		}
		l.read, l.rows = true, rows
	}
	if l.rows = st.consumers.Load(l.rows); len(l.rows) > 0 {
		e.loader.next = append(e.loader.next, st)
		return false
	}
	st.loaded, st.idle = true, nil
	e.track(st)
	st.tasks.Watch(st.Plan())
	return true
}

func (e *engine) loadDescription(st *stream) bool {
	b, _, err := e.Store.Stream(st.Row.ID)
	if errors.Is(err, record.ErrNotFound) {
		return false
	}
	var d *plan.StreamDescription
	if err == nil {
		d, err = plan.ParseStreamDescription(b)
	}
	if err != nil {
		e.Planner.Fatal(err)
		return false
	}
	if st.Plan() == nil {
		return false
	}
	st.Target, st.consumers = new(publish.Target), e.consumers.NewSet(&st.Stream, st.acct)
	st.consumers.OnDead = func() { st.deadLetters().Wake() }
	st.consumers.Recall = st.recall
	st.use(d)
	st.shown = d
	return true
}

func (e *engine) readInBackground(st *stream) {
	id, l := st.Row.ID, st.loading
	e.tasks.Go(func() {
		rows, err := consumer.ReadRows(e.Store, id, math.MaxInt)
		e.Post(func() {
			if err != nil {
				e.Planner.Fatal(err)
				return
			}
			l.read, l.rows = true, rows
			e.loader.next = append(e.loader.next, st)
		})
	})
}

// continueLoads works on the loads in turn for one slice of time, and handles the requests that waited for them.
func (e *engine) continueLoads() {
	e.BeginSlice()
	for more := true; more && len(e.loader.next) > 0; more = !e.Overtime() {
		st := e.loader.next[0]
		e.loader.next = e.loader.next[1:]
		if !e.loadStep(st) {
			continue
		}
		waiting := e.endLoad(st)
		if st.loaded {
			e.advance(st)
			e.resume(st)
		}
		e.handle(waiting)
	}
}

// endLoad ends the load of a stream and returns the requests that waited for it.
func (e *engine) endLoad(st *stream) []event {
	waiting := st.loading.waiting
	st.loading = nil
	delete(e.loader.all, st)
	for i := range waiting {
		e.loader.bytes -= waiting[i].size()
	}
	return waiting
}

// await keeps a request until its stream has loaded. It returns false if the stream is not loading.
func (e *engine) await(st *stream, ev *event) bool {
	if st.loaded || st.Gone || e.load(st) || st.loading == nil {
		return false
	}
	if size := ev.size(); e.loader.bytes+size <= e.srv.cfg.QueueBytes {
		e.loader.bytes += size
		e.loader.all[st] = struct{}{}
		st.loading.waiting = append(st.loading.waiting, *ev)
	} else {
		e.srv.overloaded(e.Term, ev)
	}
	return true
}

// takeWaiting ends all loads with the term. It returns the requests that waited for them, or in the pull gate.
func (e *engine) takeWaiting() []event {
	all := e.gate.held()
	for st := range e.loader.all {
		all = append(all, e.endLoad(st)...)
	}
	return all
}
