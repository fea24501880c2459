package ingress

import (
	"fmt"
	"math"
	"time"

	"go.uber.org/zap"

	"github.com/holdfast-mq/holdfast/ingress/api"
	"github.com/holdfast-mq/holdfast/ingress/internal/leader"
	"github.com/holdfast-mq/holdfast/ingress/jsapi"
	"github.com/holdfast-mq/holdfast/ingress/plan"
	"github.com/holdfast-mq/holdfast/storage/record"
)

// minAgeDue bounds how often the due row of a stream is written anew.
const minAgeDue = int64(time.Second)

// watchAge keeps the timer of max_age on the oldest message, and a due row behind
// it so that the next leader comes back to a stream that nobody touches.
func (e *engine) watchAge(st *stream) {
	age := int64(st.Config().MaxAge)
	s := st.Plan()
	if s == nil || age <= 0 {
		e.Timers.Set(st, 0)
		return
	}
	if state := s.Applied(); state.Messages == 0 {
		e.Timers.Set(st, 0)
	} else if !st.expiring {
		e.Timers.Set(st, jsapi.After(state.FirstTime, age))
	}
	// What is planned counts here: its envelope has no due row if there was one at that time.
	if due := st.nextAge(s, e.Term.Now()); due != 0 && (st.ageDue == 0 || due < st.ageDue) && e.Planner.Planning() {
		st.ageDue = due // earlier: max_age was lowered
		st.WriteDue(leader.DueAge, st.ageDue, 0)
	}
}

// nextAge is for when the due row of the planned messages is, 0 if they need none.
func (st *stream) nextAge(s *plan.Stream, now int64) int64 {
	age, state := int64(st.Config().MaxAge), s.State()
	if age <= 0 || state.Messages == 0 {
		return 0
	}
	return max(jsapi.After(state.FirstTime, age), now+minAgeDue)
}

// Age implements publish.Ages: a message comes with the due row that brings the next leader back to it.
func (st *stream) Age(s *plan.Stream, due int64) int64 {
	if due == 0 && st.ageDue == 0 {
		due = st.nextAge(s, st.e.Term.Now())
		st.ageDue = due
	}
	if due != 0 {
		s.Due(leader.DueAge, due, 0)
	}
	return due
}

// Due implements leader.Timer: the oldest message may have expired.
func (st *stream) Due(now int64) {
	e := st.e
	switch {
	case st.Gone, st.expiring, !e.load(st):
	case !e.srv.agesTrusted(e.group):
		e.Timers.Set(st, now+untrustedWait)
	default:
		st.expiring = true
		e.Submit(&expireOp{st: st})
	}
}

// untrustedWait is the pause between two looks at messages past max_age while the
// clock is not believed.
const untrustedWait = int64(time.Second)

// expireStep bounds the messages that one step of expiry removes.
const expireStep = 1024

// expireOp removes messages past max_age, a bounded step at a time.
type expireOp struct {
	plan.OpBase
	st   *stream
	more bool
}

// Plan implements plan.Op.
func (o *expireOp) Plan(p *plan.Planner) uint64 {
	s, age := o.st.Plan(), int64(o.st.Config().MaxAge)
	if s == nil || o.st.Gone || age <= 0 || !o.st.e.srv.agesTrusted(o.st.e.group) {
		return 0
	}
	n, now := 0, p.Now()
	for ; n < expireStep; n++ {
		st := s.State()
		if st.Messages == 0 || jsapi.After(st.FirstTime, age) > now || !s.Remove(st.FirstSeq) {
			break
		}
	}
	o.more = n == expireStep
	if n == 0 {
		return s.Rests() // what would have gone is on its way out
	}
	return p.Tick()
}

// Done implements plan.Op.
func (o *expireOp) Done(*plan.Planner) {
	if o.more {
		o.st.e.Submit(&expireOp{st: o.st})
		return
	}
	o.st.expiring = false
	o.st.e.watchAge(o.st)
}

// Fail implements plan.Op.
func (o *expireOp) Fail(bool) {}

// scheduleDue sets the timer for the due rows that the applied state holds, and reads
// what long work the leaders before this one did not finish.
func (e *engine) scheduleDue() {
	e.Timers.Set(&dueScan{e: e}, e.Term.Now())
	err := e.Store.Sweeps(func(r SweepRow) bool {
		e.unfinished[r.Stream] = append(e.unfinished[r.Stream], r)
		return true
	})
	if err != nil {
		e.Planner.Fatal(err)
	}
}

// resume goes on with the long work of a stream that earlier leaders left.
func (e *engine) resume(st *stream) {
	rows := e.unfinished[st.Row.ID]
	if len(rows) == 0 || !e.load(st) {
		return
	}
	delete(e.unfinished, st.Row.ID)
	for i := range rows {
		if err := e.resumeWork(st, &rows[i]); err != nil {
			e.Log.Error("long work that can not be read is left", zap.String("stream", st.Row.Name),
				zap.Uint8("kind", rows[i].Kind), zap.Error(err))
		}
	}
}

func (e *engine) resumeWork(st *stream, r *SweepRow) error {
	if r.Kind >= plan.SweepPurge && int(r.Kind) < int(plan.SweepPurge)+plan.SweepPurges {
		c, err := plan.ParsePurgeCursor(r.Cursor)
		if err != nil {
			return err
		}
		from := &record.Request{Reply: c.Reply, Deadline: c.Deadline}
		ac := e.srv.lateCall(st.acct, st.Row.Name, jsapi.VerbStreamPurge, from)
		e.Submit(api.ResumePurge(ac, st.purgeEnv(), r.Kind, &c))
		return nil
	}
	at, err := plan.ParseSweepCursor(r.Cursor)
	switch {
	case err != nil:
		return err
	case r.Kind == plan.SweepDead:
		st.sweep(at)
	case r.Kind == plan.SweepLimits:
		e.Submit(&limitOp{st: st, run: st.beginLimits(), at: limitCursor{after: at.After, subjects: at.Seq == 1}})
	default:
		return fmt.Errorf("%w: sweep of kind %d", record.ErrFormat, r.Kind)
	}
	return nil
}

// dueScan looks at the due rows again and again: at the time of the earliest one
// ahead, after a minute at the latest.
type dueScan struct {
	e    *engine
	open int // rows of the last look whose removal is not applied
}

const (
	dueScanEvery = int64(time.Minute)
	dueScanPause = int64(checkEvery)
)

func (d *dueScan) Due(now int64) {
	e := d.e
	next := now + dueScanEvery
	if d.open > 0 || !e.Planner.Planning() {
		e.Timers.Set(d, now+dueScanPause)
		return
	}
	var rows []DueRow
	err := e.Store.Due(math.MaxInt64, func(r DueRow) bool {
		if r.Bucket > now || len(rows) == expireStep {
			next = min(next, max(r.Bucket, now+dueScanPause))
			return false
		}
		rows = append(rows, r)
		return true
	})
	if err != nil {
		e.Planner.Fatal(err)
		return
	}
	e.Timers.Set(d, next)
	d.open = len(rows)
	for _, r := range rows {
		e.look(&r) // first: the row that is to follow must be there when this one goes
		e.Submit(&dropDueOp{scan: d, row: r})
	}
}

// look does what a due row is for.
func (e *engine) look(r *DueRow) {
	st := e.streams[r.Stream]
	if st == nil || !e.load(st) {
		return
	}
	switch r.Kind {
	case leader.DueAge:
		if st.ageDue == r.Bucket {
			st.ageDue = 0
		}
		e.watchAge(st)
	case leader.DueConsumer:
		for _, c := range st.consumers {
			if uint64(c.id) != r.Ticket {
				continue
			}
			if c.dueAt == r.Bucket {
				c.dueAt = 0
			}
			c.watchInactive(e)
		}
	}
}

// dropDueOp removes a due row whose time has come.
type dropDueOp struct {
	plan.OpBase
	scan *dueScan
	row  DueRow
}

// Plan implements plan.Op.
func (o *dropDueOp) Plan(p *plan.Planner) uint64 {
	p.DropDue(o.row.Stream, o.row.Bucket, o.row.Ticket)
	return p.Tick()
}

// Done implements plan.Op.
func (o *dropDueOp) Done(*plan.Planner) {
	o.scan.open--
}

// Fail implements plan.Op.
func (o *dropDueOp) Fail(bool) {}
