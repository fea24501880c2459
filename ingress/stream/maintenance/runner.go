package maintenance

import (
	"time"

	"github.com/holdfast-mq/holdfast/ingress/plan"
	"github.com/holdfast-mq/holdfast/ingress/stream/leader"
	"github.com/holdfast-mq/holdfast/storage/record"
)

// Runner holds the background work of one group.
type Runner struct {
	g *leader.Group
	// agesTrusted reports whether messages may be deleted by age now.
	agesTrusted func() bool
	// unfinished is the work that earlier leaders left, of streams not seen yet.
	unfinished map[record.StreamID][]record.SweepRow
	// firstTimers says when the streams that have timers of messages, and were not seen yet, must be loaded.
	firstTimers map[record.StreamID]int64
	look        func(*record.DueRow) bool // see Start
	firings     *Firings
	offset      int64 // see FollowOffset
}

// NewRunner returns the runner of a term.
func NewRunner(g *leader.Group, agesTrusted func() bool, firings *Firings) *Runner {
	return &Runner{
		g: g, agesTrusted: agesTrusted, unfinished: make(map[record.StreamID][]record.SweepRow),
		firstTimers: make(map[record.StreamID]int64), firings: firings,
	}
}

// Start reads the work that earlier leaders did not finish, and from now on calls look for each row that falls due.
// If look returns false, the row stays and is looked at again soon.
func (r *Runner) Start(look func(*record.DueRow) bool) {
	r.look = look
	r.g.Timers.Set(&dueScan{g: r.g, look: look}, r.g.Term.Now())
	r.readSweeps(func(id record.StreamID) bool { return id != 0 })
}

// Reread reads the unfinished work of streams whose rows a move has changed.
func (r *Runner) Reread(streams map[record.StreamID]bool) {
	for id := range streams {
		delete(r.unfinished, id)
		delete(r.firstTimers, id)
	}
	r.readSweeps(func(id record.StreamID) bool { return streams[id] })
}

func (r *Runner) readSweeps(wanted func(record.StreamID) bool) {
	err := r.g.Store.Sweeps(func(row record.SweepRow) bool {
		if !wanted(row.Stream) {
			return true
		}
		if row.Kind == plan.SweepTimers {
			at, _ := plan.ParseTimerCursor(row.Cursor) // loading the stream reports an error
			r.firstTimers[row.Stream] = max(at, 1)
		} else {
			r.unfinished[row.Stream] = append(r.unfinished[row.Stream], row)
		}
		return true
	})
	if err != nil {
		r.g.Planner.Fatal(err)
	}
}

// HasUnfinished reports whether earlier leaders left work of a stream.
func (r *Runner) HasUnfinished(id record.StreamID) bool { return len(r.unfinished[id]) > 0 }

// TakeUnfinished returns that work, once.
func (r *Runner) TakeUnfinished(id record.StreamID) []record.SweepRow {
	rows := r.unfinished[id]
	delete(r.unfinished, id)
	return rows
}

// dueScan looks at the due rows again and again: at the time of the earliest one
// ahead, after a minute at the latest.
type dueScan struct {
	g    *leader.Group
	look func(*record.DueRow) bool
	open int // rows of the last look whose removal is not applied
}

const (
	dueScanEvery = int64(time.Minute)
	dueScanPause = int64(250 * time.Millisecond)
)

func (d *dueScan) Due(now int64) {
	g := d.g
	next := now + dueScanEvery
	if d.open > 0 || !g.Planner.Planning() {
		g.Timers.Set(d, now+dueScanPause)
		return
	}
	var rows []record.DueRow
	err := g.Store.Due(0, func(r record.DueRow) bool {
		if r.Bucket > now || len(rows) == expireStep {
			next = min(next, max(r.Bucket, now+dueScanPause))
			return false
		}
		rows = append(rows, r)
		return true
	})
	if err != nil {
		g.Planner.Fatal(err)
		return
	}
	for _, r := range rows {
		if !d.look(&r) { // first: the row that is to follow must be there when this one goes
			next = now + dueScanPause
			continue
		}
		d.open++
		g.Submit(&dropDueOp{scan: d, row: r})
	}
	g.Timers.Set(d, next)
}

// dropDueOp removes a due row whose time has come.
type dropDueOp struct {
	plan.OpBase
	scan *dueScan
	row  record.DueRow
}

// Plan implements plan.Op.
func (o *dropDueOp) Plan(p *plan.Planner) uint64 {
	p.DropDue(o.row.Stream, o.row.Bucket, o.row.Ticket)
	return p.OpenEnvelope()
}

// Done implements plan.Op.
func (o *dropDueOp) Done(*plan.Planner) {
	o.scan.open--
}

// Fail implements plan.Op.
func (o *dropDueOp) Fail(bool) {}
