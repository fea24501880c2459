package outbox

import (
	"context"
	"fmt"
	"slices"

	"github.com/holdfast-mq/holdfast/ingress/jsapi"
)

// orderedRows is the size up to which a page keeps its order across subjects, which costs a commit for each change of the
// subject. Only keys promise an order, but the few rows of an ordinary transaction should not be shuffled.
const orderedRows = 16

// A page is consecutive rows of a lane. One goroutine publishes it, and uses nothing else of the lane.
type page struct {
	lane    *lane
	queue   *jsapi.StreamConfig
	round   *round
	entries []entry

	// Each row has one of these outcomes, unless the page is cancelled.
	stored   []int64
	rejected []rejection
	waiting  []entry
}

type rejection struct {
	n      int64
	reason error
}

// publishRows sends the rows, which are those of the entries.
func (p *page) publishRows(ctx context.Context, s *service, rows []*row) {
	var jobs []*job
	for i, r := range rows {
		if m, err := r.toMessage(); err != nil {
			p.rejected = append(p.rejected, rejection{r.N, err})
		} else {
			jobs = append(jobs, newJob(p.entries[i], m, p.queue))
		}
	}
	for len(jobs) > 0 && ctx.Err() == nil {
		jobs = p.publishNext(ctx, s, jobs)
	}
}

// publishNext publishes the jobs that follow no other, and returns those that can be published after them.
func (p *page) publishNext(ctx context.Context, s *service, jobs []*job) (later []*job) {
	var now []*job
	ahead := map[name]bool{}
	for _, j := range jobs {
		switch {
		case !p.round.allows(j.entry) || j.followsAny(p.round.held) || p.mayLackMember(j):
			p.postponeJob(j)
			continue
		case j.followsAny(ahead):
			later = append(later, j)
		default:
			now = append(now, j)
		}
		j.addNames(ahead)
	}
	publish := publishBySubject
	if len(p.entries) <= orderedRows {
		publish = publishInOrder
	}
	if len(now) > 0 {
		publish(ctx, s.publisher, p.queue.Name, now)
	}
	for _, j := range now {
		switch {
		case j.err == nil:
			p.stored = append(p.stored, j.entry.n)
		case isInvalid(j.err):
			p.rejected = append(p.rejected, rejection{j.entry.n, j.err})
		case ctx.Err() == nil:
			p.postponeJob(j)
			if isTenantFull(j.err) {
				p.round.full[j.entry.tenant] = true
			} else if !isMailboxFull(j) {
				p.round.failed[j.entry.subject] = true
			}
			p.round.blocked = p.round.blocked || blocksQueue(j, p.queue)
			s.log.Warn(fmt.Sprintf("cannot publish to %s: %v; retrying", p.queue.Name, j.err))
		}
	}
	return later
}

// mayLackMember reports whether a job waits for a batch, and an earlier row of the page was rejected. holdWaiters then
// decides in the next round.
func (p *page) mayLackMember(j *job) bool {
	return headerValue(j.msg.Header, jsapi.HdrJobAfter) != "" &&
		slices.ContainsFunc(p.rejected, func(r rejection) bool { return r.n < j.entry.n })
}

// postponeJob leaves a row in the table, and with it those that must follow it.
func (p *page) postponeJob(j *job) {
	j.addNames(p.round.held)
	p.waiting = append(p.waiting, j.entry)
}

func (j *job) followsAny(names map[name]bool) bool {
	return slices.ContainsFunc(j.follows, func(n name) bool { return names[n] })
}

func (j *job) addNames(names map[name]bool) {
	for _, n := range j.holds {
		names[n] = true
	}
}
