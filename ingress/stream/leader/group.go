package leader

import (
	"time"

	"github.com/nats-io/nuid"
	"go.uber.org/zap"

	"github.com/holdfast-mq/holdfast/ingress/jsapi"
	"github.com/holdfast-mq/holdfast/ingress/plan"
	"github.com/holdfast-mq/holdfast/ingress/plan/groupcommit"
	"github.com/holdfast-mq/holdfast/ingress/plan/quota"
)

// Group is one leadership term of one group on this node.
type Group struct {
	Log      *zap.Logger
	Term     plan.Term
	Clock    *Clock // Term with a cached time, for use within a turn
	Store    plan.Store
	Planner  *plan.Planner
	Acks     *groupcommit.Acks
	Timers   *Timers
	Quota    *quota.Ledger
	Features Features
	Outages  Outages
	// AgesTrusted reports whether something may expire by age now.
	AgesTrusted func() bool
	Began       time.Time // see Arrived
	// Post runs a function on the engine's goroutine, after the events that wait now. Any goroutine may call it.
	Post func(func())

	due        []Timer // scratch space of Tick
	sliceBegan time.Time
}

// NewGroup returns a group whose term begins now. The caller sets Planner, Acks and Post.
func NewGroup(log *zap.Logger, term plan.Term, store plan.Store) *Group {
	return &Group{
		Log: log, Term: term, Clock: &Clock{Term: term}, Store: store,
		Timers: &Timers{at: make(map[Timer]int)}, Began: time.Now(),
	}
}

// Wall returns the cluster time as a timestamp for replies.
func (g *Group) Wall() time.Time { return time.Unix(0, g.Term.Now()).UTC() }

// Event starts an advisory.
func Event(kind string) jsapi.Event { return jsapi.NewEvent(kind, nuid.Next(), time.Now().UTC()) }

// Arrived converts a time to plan.OpBase.Arrived: monotonic nanoseconds since the engine began, so that setting the wall
// clock does not affect timeouts.
func (g *Group) Arrived(at time.Time) int64 { return int64(at.Sub(g.Began)) }

// Submit plans an operation of the engine's own. Unless its Lane is set, it shares one lane with all background work.
func (g *Group) Submit(op plan.Op) {
	op.Base().Arrived = g.Arrived(time.Now())
	g.Planner.Submit(op)
}

// Yield plans an operation after the events that are queued now, so that requests are served between the steps of a
// background task.
func (g *Group) Yield(op plan.Op) {
	g.Post(func() { g.Submit(op) })
}

// slice is how long one phase of a turn may start new work.
const slice = 2 * time.Millisecond

// BeginSlice begins a phase of a turn.
func (g *Group) BeginSlice() { g.sliceBegan = time.Now() }

// Overtime reports whether the phase has used its time slice. Remaining work must wait for the next turn.
func (g *Group) Overtime() bool { return time.Since(g.sliceBegan) >= slice }

// maxDue bounds the timers that one turn runs.
const maxDue = 64

// Tick runs the timers that are due, each at most once, so that a timer that is due again at once cannot starve other work.
func (g *Group) Tick() {
	now := g.Term.Now()
	due := g.due[:0]
	for len(due) < maxDue {
		item, ok := g.Timers.Pop(now)
		if !ok {
			break
		}
		due = append(due, item)
	}
	for _, item := range due {
		item.Due(now)
	}
	clear(due)
	g.due = due
}

// Later runs f on the engine's goroutine after d has passed in cluster time.
func (g *Group) Later(d time.Duration, f func()) {
	g.Timers.Set(&delayed{f}, g.Term.Now()+int64(d))
}

type delayed struct{ f func() }

func (d *delayed) Due(int64) { d.f() }
