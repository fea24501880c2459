package deliver

import (
	"errors"
	"slices"

	"github.com/holdfast-mq/holdfast/ingress/jsapi"
)

// JobSource chooses and records the deliveries of a job queue's consumer.
type JobSource interface {
	// Peek returns the next ActDeliver, without its To. If there is none its Message is nil, and searching says whether
	// a job may be ready all the same.
	Peek(now int64) (a Action, searching bool)
	// Take records the delivery that Peek has just returned.
	Take(a *Action, now int64)
	// Return takes back a delivery whose record is applied, and that was not sent. It must not call the Consumer.
	Return(seq, consumerSeq uint64)
}

// dispatcher holds the deliveries of jobs until their record is applied.
type dispatcher struct {
	source     JobSource
	outbox     []jobLetter
	unreleased int // size of the deliveries in outbox

	workers workerSource // source, if it is one
	chosen  uint64       // the request that the source has chosen during Peek, or 0

	// Scratch space of sendJobs.
	actions []Action
	pull    jsapi.NextRequest
}

// jobLetter is a delivery, or a status behind one, with its request as it was before.
type jobLetter struct {
	letter
	before request
	sent   bool // in the message of an earlier letter
}

// jobsOutlet is an Outlet that knows the fields that Holdfast adds to a pull request.
type jobsOutlet interface {
	// SendJobs is Send for the first of some jobs of one request. It may put further ones in the same message.
	SendJobs(earlier, jobs []Action, pull *jsapi.NextRequest) (sent int, err error)
}

// ServeJobs makes this a consumer of a job queue, which needs an Outlet. It then keeps only requests, the pause and the
// inactive threshold. The owner calls Dispatch instead of Wake, and tells it nothing of acks or messages.
func (c *Consumer) ServeJobs(source JobSource) {
	c.jobs = &dispatcher{source: source}
	if workers, ok := source.(workerSource); ok {
		c.jobs.workers = workers
		workers.UsePulls(jobPulls{Consumer: c}, jobPulls{Consumer: c, workflows: true})
	}
}

// JobsChanged makes the consumer Ready if a request waits.
func (c *Consumer) JobsChanged() { c.rouse() }

// Used restarts the inactive threshold.
func (c *Consumer) Used(now int64) { c.used(now) }

// Dispatch is Wake for jobs. Its deliveries are recorded in the envelope tag, and wait for ReleaseJobs or UndoJobs.
func (c *Consumer) Dispatch(out []Action, tag uint64, now int64) []Action {
	c.ready, c.paused, c.turnBytes = false, false, 0
	switch {
	case c.closed || !c.receiving() || c.retryDue != Never:
		return out
	case c.cfg.PauseUntil > now:
		return c.noMore(out, now)
	}
	for n := 0; n < MaxTurn && c.turnBytes < maxTurnBytes && c.receiving(); n++ {
		res := noRoom
		if c.turnToRoom() {
			out, res = c.dispatchOne(out, tag, now)
		}
		switch res {
		case delivered:
		case noMessage:
			return c.noMore(out, now)
		case noRoom:
			c.ready, c.paused = n > 0, n == 0
			return out
		default:
			return out
		}
	}
	c.ready = c.receiving()
	return out
}

func (c *Consumer) dispatchOne(out []Action, tag uint64, now int64) ([]Action, outcome) {
	d := c.jobs
	d.chosen = 0
	a, searching := d.source.Peek(now)
	switch {
	case searching:
		return out, unfinished
	case a.Message == nil:
		return out, noMessage
	}
	l := letter{seq: a.Seq, cseq: a.ConsumerSeq, count: a.Delivered, pending: a.Pending, msg: a.Message, tag: tag}
	out, res := c.take(out, &l, now)
	if res != delivered {
		return out, res
	}
	if d.chosen != 0 && d.chosen != c.reqs.at(0).id { // that request has ended, because the job exceeds its max_bytes
		c.rouse()
		return out, unfinished
	}
	d.source.Take(&a, now)
	l.pending = a.Pending
	l.to, l.origin, l.since = c.destination()
	l.size = len(l.msg.Subject) + len(l.msg.Header) + len(l.msg.Payload)
	c.turnBytes += l.size
	d.unreleased += l.size
	d.outbox = append(d.outbox, jobLetter{letter: l, before: *c.reqs.at(0)})
	c.used(now)
	return c.charge(out, &l, now), delivered
}

// served reports whether the latest delivery is for a request and in the envelope tag. Its receiver was then checked a
// moment ago, and ReleaseJobs checks it again. d may be nil.
func (d *dispatcher) served(r *request, tag uint64) bool {
	if d == nil || len(d.outbox) == 0 {
		return false
	}
	last := &d.outbox[len(d.outbox)-1]
	return last.tag == tag && last.before.id == r.id
}

// finish sends the status that ends a request, after the deliveries that wait for their record.
func (c *Consumer) finish(out []Action, r *request, a Action) []Action {
	d := c.jobs
	if d == nil || len(d.outbox) == 0 || r.served == 0 {
		return c.behind(out, a)
	}
	l := jobLetter{letter: letter{to: a.To, status: a.Header, tag: d.outbox[len(d.outbox)-1].tag}, before: *r}
	d.outbox = append(d.outbox, l)
	return out
}

// ReleaseJobs sends the deliveries of the envelopes up to tag, which are applied.
func (c *Consumer) ReleaseJobs(out []Action, tag uint64, now int64) []Action {
	d, n := c.jobs, 0
	for ; n < len(d.outbox) && d.outbox[n].tag <= tag; n++ {
		l := &d.outbox[n]
		if l.status != nil {
			if !l.void {
				out = append(out, Action{Kind: ActStatus, To: l.to, Header: l.status})
			}
			continue
		}
		d.unreleased -= l.size
		err := ErrNoReceiver
		if l.sent {
			err = nil
		} else if !l.void && c.listening(l.to, l.origin, l.since) {
			err, out = c.sendJobs(out, d.outbox[n:], tag), out[:0]
		}
		if err != nil {
			out = c.unsentJob(out, d.outbox[n:], err, now)
			continue
		}
		c.state.DeliveredConsumer, c.state.Next = l.cseq, max(c.state.Next, l.seq+1) // for heartbeats
	}
	d.outbox = slices.Delete(d.outbox, 0, n)
	return out
}

// sendJobs sends the first of the letters. If its request asks for that, the message also holds later letters up to tag.
func (c *Consumer) sendJobs(earlier []Action, letters []jobLetter, tag uint64) error {
	d, first := c.jobs, &letters[0]
	r := &first.before
	outlet, ok := c.outlet.(jobsOutlet)
	if !ok || !r.coalesce && r.worker == "" {
		return c.outlet.Send(earlier, first.action(first.to))
	}
	jobs := d.actions[:0]
	jobs = append(jobs, first.action(first.to))
	for i := 1; r.coalesce && i < len(letters) && letters[i].tag <= tag && len(jobs) < r.batch; i++ {
		if l := &letters[i]; l.before.id == r.id && l.status == nil {
			jobs = append(jobs, l.action(l.to))
		}
	}
	d.pull = jsapi.NextRequest{Coalesce: r.coalesce, Worker: r.worker, MaxAttempts: r.attempts}
	sent, err := outlet.SendJobs(earlier, jobs, &d.pull)
	for i := 0; sent > 0; i++ {
		if l := &letters[i]; l.before.id == r.id && l.status == nil {
			l.sent = true
			sent--
		}
	}
	clear(jobs)
	d.actions = jobs
	return err
}

// unsentJob takes the first of the letters back. Its request gets none of the later ones, and waits again or ends.
func (c *Consumer) unsentJob(out []Action, letters []jobLetter, err error, now int64) []Action {
	l := &letters[0]
	c.jobs.source.Return(l.seq, l.cseq)
	if l.void {
		return out
	}
	for i := range letters {
		letters[i].void = letters[i].void || letters[i].before.id == l.before.id
	}
	if errors.Is(err, ErrNoRoom) {
		c.retryDue = jsapi.After(now, c.outage.pause(now))
		c.restore(&l.before)
		return out
	}
	c.waiting().keep(func(r *request) bool { return r.id != l.before.id })
	if errors.Is(err, ErrNoReceiver) {
		return out
	}
	header := jsapi.AppendPendingStatus(nil, undeliverable(err), l.before.batch, l.before.bytes)
	return append(out, Action{Kind: ActStatus, To: l.to, Header: header})
}

// UndoJobs forgets the deliveries that wait, because their envelopes have failed. Their requests wait again.
func (c *Consumer) UndoJobs() {
	d := c.jobs
	restored := make(map[uint64]bool)
	for i := range d.outbox {
		if l := &d.outbox[i]; !l.void && !restored[l.before.id] {
			restored[l.before.id] = true
			c.restore(&l.before)
		}
	}
	d.outbox, d.unreleased = nil, 0
	c.rouse()
}

// restore puts a request back as it was.
func (c *Consumer) restore(before *request) {
	w := c.waiting()
	w.keep(func(r *request) bool { return r.id != before.id })
	w.push(before)
	w.due = min(w.due, before.expires)
	if before.heartbeat > 0 {
		w.due = min(w.due, before.beat)
	}
}
