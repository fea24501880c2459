package outbox

import (
	"cmp"
	"slices"
	"time"
	"unique"

	"github.com/holdfast-mq/holdfast/ingress/jsapi"
)

const (
	// A page is the rows of one queue that are in memory at once. After a failure it starts again with probeRows.
	pageRows, probeRows = 500, 8
	pageBytes           = 8 << 20
	// retryAfter is how long rows wait after a failure. Each waiting row adds retryPerRow, because it is read again.
	retryAfter, retryPerRow = time.Second, 20 * time.Microsecond
)

// A lane has the rows of one queue. It publishes one page at a time, independently of the other lanes.
type lane struct {
	// queue is nil in the lane of the rows whose subject is invalid.
	queue *jsapi.StreamConfig
	// subject led to the queue, and is used to look it up again.
	subject subject
	// checked is when that last began, and used is when the lane last got a row.
	checked, used time.Time

	// todo has the rows that the current round has not tried, and waiting those that it has left in the table.
	todo, waiting []entry
	round         *round
	// retried counts the rows at the start of todo that are older than the round.
	retried int
	retryAt time.Time
	limit   int
	// busy means that a page is being published, and owns round. idle means that no row of todo can be tried in this round.
	busy, idle bool
}

// A round tries each row of a lane at most once. Its failures are forgotten only all together, which keeps the order.
type round struct {
	// held has the names of the rows that stay in the table.
	held map[name]bool
	// failed has the subjects that are not tried again, and blocked means all of them.
	failed  map[subject]bool
	blocked bool
	// full has the tenants that are at their limit of stored jobs.
	full map[unique.Handle[string]]bool
}

func newRound() *round {
	return &round{held: map[name]bool{}, failed: map[subject]bool{}, full: map[unique.Handle[string]]bool{}}
}

func (r *round) allows(e entry) bool { return !r.blocked && !r.failed[e.subject] && !r.full[e.tenant] }

func newLane(queue *jsapi.StreamConfig, s subject) *lane {
	return &lane{queue: queue, subject: s, checked: time.Now(), round: newRound(), limit: pageRows}
}

func (l *lane) addEntry(e entry, now time.Time) {
	l.todo, l.used = append(l.todo, e), now
	l.idle = l.idle && !l.round.allows(e) // an idle lane is not busy
}

func (l *lane) isEmpty() bool { return !l.busy && len(l.todo)+len(l.waiting) == 0 }

// takePage returns the rows of the next page, if there is one, and their size.
func (l *lane) takePage(now time.Time) (entries []entry, size int64) {
	if l.busy {
		return nil, 0
	}
	if !l.retryAt.IsZero() && now.After(l.retryAt) {
		l.todo, l.waiting = slices.Concat(l.waiting, l.todo), nil
		sortEntries(l.todo)
		l.round = newRound()
		l.retried = len(l.todo)
		l.retryAt = time.Time{}
		l.limit = probeRows
		l.idle = false
	}
	l.idle = l.idle || l.round.blocked || !slices.ContainsFunc(l.todo, l.round.allows)
	if len(l.waiting) > 0 && l.retryAt.IsZero() && (l.idle || l.retried <= 0) {
		l.retryAt = now.Add(retryAfter + time.Duration(len(l.waiting))*retryPerRow)
	}
	if l.idle {
		return nil, 0
	}
	count := 0
	for ; count < len(l.todo) && len(entries) < l.limit && size < pageBytes; count++ {
		e := l.todo[count]
		if l.round.full[e.tenant] { // it need not be read, because only rows of the same tenant must follow it
			l.waiting = append(l.waiting, e)
			continue
		}
		entries = append(entries, e)
		size += e.size
	}
	l.todo = l.todo[count:]
	l.busy = true
	l.retried -= count
	l.limit = min(4*l.limit, pageRows)
	return entries, size
}

// finishPage ends the page, of which the given rows stay in the table.
func (l *lane) finishPage(waiting []entry) { l.busy, l.waiting = false, append(l.waiting, waiting...) }

func sortEntries(entries []entry) {
	slices.SortFunc(entries, func(a, b entry) int { return cmp.Compare(a.n, b.n) })
}
