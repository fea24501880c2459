package direct

import (
	"errors"
	"time"

	"github.com/holdfast-mq/holdfast/ingress/jsapi"
	"github.com/holdfast-mq/holdfast/ingress/link"
	"github.com/holdfast-mq/holdfast/ingress/plan/fair"
	"github.com/holdfast-mq/holdfast/ingress/stream/leader"
	"github.com/holdfast-mq/holdfast/ingress/stream/pace"
	"github.com/holdfast-mq/holdfast/storage/record"
)

const (
	// maxWaiting bounds the unfinished requests of one stream, in bytes; each counts at least getCost.
	maxWaiting = 8 << 20
	getCost    = 512
	// maxHeld is how many bytes of multi_last batches a group holds before further ones wait.
	maxHeld = 64 << 20
	// maxStall is how long a request waits for room before it ends with "408 Request Timeout".
	maxStall = 10 * time.Second
	// stepsPerTurn is how many steps a request takes before the next one has its turn.
	stepsPerTurn = 128
)

// Scheduler serves the direct gets of one group. It belongs to the engine's goroutine.
type Scheduler struct {
	*leader.Group

	pace     *pace.Sender
	open     map[*get]struct{} // every request that had to wait
	waiting  map[*leader.Stream]int
	ready    fair.Queue[*leader.Stream, *get]
	paused   []*get // needsRoom
	applying []*get // needsApply
	held     int    // bytes of multi_last batches
	header   []byte // scratch space
}

// NewScheduler returns the scheduler of a term.
func NewScheduler(g *leader.Group, pacer *pace.Pacer) *Scheduler {
	e := &Scheduler{
		Group: g, open: make(map[*get]struct{}), waiting: make(map[*leader.Stream]int), header: make([]byte, 0, 1024),
	}
	e.pace = pacer.NewSender(func() { g.Post(func() { e.enqueueAll(&e.paused) }) })
	return e
}

// Serve starts a request for a loaded stream. It returns false, and does nothing, if too many are unfinished.
func (e *Scheduler) Serve(st *leader.Stream, r *Request) bool {
	if len(e.open) > 0 && e.waiting[st] >= maxWaiting {
		return false
	}
	g := &get{e: e, st: st, client: r.Client}
	g.begin(r)
	o := e.advance(g)
	if o != finished {
		g.cost = getCost + len(r.Header) + len(r.Body) + len(r.LastFor)
		e.open[g] = struct{}{}
		e.waiting[st] += g.cost
	}
	e.place(g, o)
	return true
}

// Serving reports whether a stream has unfinished requests.
func (e *Scheduler) Serving(st *leader.Stream) bool { return e.waiting[st] > 0 }

// Ready reports whether a request can continue.
func (e *Scheduler) Ready() bool { return e.ready.Len() > 0 }

// Continue works on the unfinished requests, stream by stream, for one slice of time.
func (e *Scheduler) Continue() {
	if len(e.open) == 0 {
		return
	}
	e.BeginSlice()
	e.enqueueAll(&e.applying)
	for e.ready.Len() > 0 {
		g := e.ready.Pop()
		e.place(g, e.advance(g))
		if e.Overtime() {
			e.ready.Yield(g.st)
			return
		}
	}
}

// Stop ends the unfinished requests with the term.
func (e *Scheduler) Stop() {
	for g := range e.open {
		e.abandon(g)
	}
	clear(e.open)
}

func (e *Scheduler) abandon(g *get) {
	if !g.began {
		g.client.Hold()
		return
	}
	_ = g.client.Send(jsapi.AppendStatus(nil, jsapi.StatusLeadershipChange), nil) // no link, no batch either
}

// advance takes the steps of one turn.
func (e *Scheduler) advance(g *get) outcome {
	for i := range stepsPerTurn {
		s := g.st.Plan()
		switch {
		case e.Planner.Err() != nil, (s == nil || g.st.Gone) && e.Term.Check() != nil:
			e.abandon(g)
			return finished
		case s == nil || g.st.Gone:
			g.client.NoResponders()
			return finished
		case g.batch != nil && i > 0 && e.Overtime():
			return yield
		}
		if o := g.step(g, s); o != proceed {
			return o
		}
	}
	return yield
}

// place puts a request where its outcome says.
func (e *Scheduler) place(g *get, o outcome) {
	switch o {
	case finished:
		e.forget(g)
	case proceed, yield:
		e.enqueue(g)
	case needsRoom:
		e.pause(g)
	case needsApply:
		e.applying = append(e.applying, g)
	case needsRead:
	}
}

func (e *Scheduler) pause(g *get) {
	switch {
	case g.stalled.IsZero():
		g.stalled = time.Now()
	case time.Since(g.stalled) >= maxStall:
		_ = g.client.Send(jsapi.AppendStatus(nil, jsapi.StatusRequestTimeout), nil) // the last resort has no other
		e.forget(g)
		return
	}
	if len(e.paused) == 0 {
		e.pace.Wait()
	}
	e.paused = append(e.paused, g)
}

func (e *Scheduler) forget(g *get) {
	if g.batch != nil {
		e.held -= g.batch.held
	}
	if g.cost == 0 {
		return
	}
	delete(e.open, g)
	e.waiting[g.st] -= g.cost
	if e.waiting[g.st] == 0 {
		delete(e.waiting, g.st)
	}
}

func (e *Scheduler) enqueue(g *get) { e.ready.Push(g.st, g, 0) }

func (e *Scheduler) enqueueAll(gets *[]*get) {
	for _, g := range *gets {
		e.enqueue(g)
	}
	*gets = nil
}

func (e *Scheduler) room(g *get) bool { return e.pace.Room(g.client.Receiver()) }

// sendMessage is send for a stored message.
func (e *Scheduler) sendMessage(g *get, header []byte, m *record.Message) outcome {
	o := e.send(g, header, m.Payload)
	if o == proceed && g.status == "" {
		g.began, g.stalled = true, time.Time{}
		e.pace.Sent(len(header) + len(m.Payload))
	}
	return o
}

// send sends a reply under a valid lease. If it returns proceed, the reply was sent, or it never can be and the
// request has failed.
func (e *Scheduler) send(g *get, header, body []byte) outcome {
	switch leading := e.Term.Check() == nil; {
	case e.Planner.Err() != nil, !leading && !g.began:
		e.abandon(g)
		return finished
	case !leading: // the lease may be valid again before the term is over
		return needsRoom
	}
	switch err := g.client.Send(header, body); {
	case err == nil:
		return proceed
	case errors.Is(err, link.ErrDown), errors.Is(err, link.ErrOverflow):
		return needsRoom
	case g.status != "": // the reply subject is at fault
		return finished
	default:
		return g.fail(jsapi.StatusError("the message cannot be sent: " + err.Error()))
	}
}
