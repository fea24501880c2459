package deliver

import (
	"errors"
	"slices"

	"github.com/holdfast-mq/holdfast/ingress/jsapi"
)

// JobSource chooses and records the deliveries of a job queue's consumer.
type JobSource interface {
	// Peek returns the next ActDeliver, without its To. If there is none, its Message is nil, and searching reports
	// whether the search is incomplete, so that a job may still be ready.
	Peek(now int64) (a Action, searching bool)
	// Take records the delivery that Peek has just returned.
	Take(a *Action, now int64)
	// TakeRenewingFirst is Take for a request with jsapi.NextRequest.RenewsFirst. It may add a header to the Message.
	TakeRenewingFirst(a *Action, now int64)
	// TakeAhead is Take for a request that asks for jobs ahead. It rejects a job that must not wait in its worker.
	TakeAhead(a *Action, now int64) bool
	// Return undoes a delivery that was recorded but not sent. It must not call the Consumer.
	Return(seq, consumerSeq uint64)
	// UsePulls lets the source choose the worker of a delivery. It is called once, before any other method.
	UsePulls(all workerPulls, supporting workflowPulls)
	// UseDefaultIDs reports the arrival of a pull whose worker reads the default IDs of jobs.
	UseDefaultIDs()
	// Pulled reports the arrival of a pull that names its worker.
	Pulled(worker uint64, now int64)
}

// dispatcher holds the deliveries of jobs until their record is applied.
type dispatcher struct {
	source     JobSource
	outbox     []jobDelivery
	unreleased int // size of the deliveries in outbox

	chosen uint64 // ID of the request that the source chose during Peek, or 0

	// Scratch space of sendJobs.
	actions []Action
	pull    jsapi.NextRequest
}

// jobDelivery is a delivery in the dispatcher's outbox, or a status that must follow one.
type jobDelivery struct {
	delivery
	before request // the request before this delivery was charged, for restoreRequest
	sent   bool    // already sent, coalesced with an earlier delivery
}

// ServeJobs makes this a consumer of a job queue, which needs an Outlet. It then keeps only requests, the pause and the
// inactive threshold. The owner calls Dispatch instead of Wake, and does not report acks or stored messages.
func (c *Consumer) ServeJobs(source JobSource) {
	c.jobs = &dispatcher{source: source}
	source.UsePulls(jobPulls{Consumer: c}, jobPulls{Consumer: c, workflows: true})
}

// JobsChanged makes the consumer Ready if a request waits.
func (c *Consumer) JobsChanged() { c.markReady() }

// Used restarts the inactive threshold.
func (c *Consumer) Used(now int64) { c.markUsed(now) }

// Dispatch is Wake for jobs. Its deliveries are recorded in the envelope with the given tag, and wait in the outbox for
// ReleaseJobs or UndoJobs.
func (c *Consumer) Dispatch(out []Action, tag uint64, now int64) []Action {
	c.beginTurn()
	switch {
	case c.closed || !c.hasReceiver() || c.retryDue != Never:
		return out
	case c.cfg.PauseUntil > now:
		return c.endNoWaitRequests(out, now)
	}
	for n := 0; n < MaxTurn && c.turnBytes < maxTurnBytes && c.hasReceiver(); n++ {
		res := noRoom
		if c.rotateToWritable() {
			out, res = c.dispatchOne(out, tag, now)
		}
		switch res {
		case delivered:
		case noMessage:
			return c.endNoWaitRequests(out, now)
		case noRoom:
			c.ready, c.paused = n > 0, n == 0
			return out
		default:
			return out
		}
	}
	c.ready = c.hasReceiver()
	return out
}

// dispatchOne leases the next job to a waiting request, and adds the delivery to the outbox.
func (c *Consumer) dispatchOne(out []Action, tag uint64, now int64) ([]Action, outcome) {
	jobs := c.jobs
	jobs.chosen = 0
	a, searching := jobs.source.Peek(now)
	switch {
	case searching:
		return out, unfinished
	case a.Message == nil:
		return out, noMessage
	}
	d := delivery{
		seq: a.Seq, consumerSeq: a.ConsumerSeq, deliveries: a.Delivered, pending: a.Pending, msg: a.Message, tag: tag,
	}
	out, res := c.selectRequest(out, &d, now)
	if res != delivered {
		return out, res
	}
	if jobs.chosen != 0 && jobs.chosen != c.requests.at(0).id {
		// The chosen request has ended, because the job exceeds its max_bytes.
		c.markReady()
		return out, unfinished
	}
	switch r := c.requests.at(0); {
	case !r.ahead && r.renewsFirst:
		jobs.source.TakeRenewingFirst(&a, now)
	case !r.ahead:
		jobs.source.Take(&a, now)
	case !jobs.source.TakeAhead(&a, now):
		out = c.sendFinalStatus(out, r, statusAction(r.reply, jsapi.StatusNoMessages))
		c.requests.pop()
		c.markReady()
		return out, unfinished
	}
	d.pending, d.msg = a.Pending, a.Message
	d.to, d.origin, d.since = c.destination()
	d.size = len(d.msg.Subject) + len(d.msg.Header) + len(d.msg.Payload)
	c.turnBytes += d.size
	jobs.unreleased += d.size
	jobs.outbox = append(jobs.outbox, jobDelivery{delivery: d, before: *c.requests.at(0)})
	c.markUsed(now)
	return c.chargeRequest(out, &d, now), delivered
}

// justServed reports whether the latest delivery went to r in the envelope with the given tag. Its subscriber was then
// checked a moment ago, and ReleaseJobs checks it again. d may be nil.
func (d *dispatcher) justServed(r *request, tag uint64) bool {
	if d == nil || len(d.outbox) == 0 {
		return false
	}
	last := &d.outbox[len(d.outbox)-1]
	return last.tag == tag && last.before.id == r.id
}

// sendFinalStatus sends the status that ends a request, after any deliveries that wait for their record.
func (c *Consumer) sendFinalStatus(out []Action, r *request, a Action) []Action {
	jobs := c.jobs
	if jobs == nil || len(jobs.outbox) == 0 || r.served == 0 {
		return c.sendStatusInOrder(out, a)
	}
	tag := jobs.outbox[len(jobs.outbox)-1].tag
	d := jobDelivery{delivery: delivery{to: a.To, status: a.Header, tag: tag}, before: *r}
	jobs.outbox = append(jobs.outbox, d)
	return out
}

// ReleaseJobs sends the deliveries of the envelopes whose number is at most tag. The owner calls it when those are applied.
func (c *Consumer) ReleaseJobs(out []Action, tag uint64, now int64) []Action {
	jobs, n := c.jobs, 0
	for ; n < len(jobs.outbox) && jobs.outbox[n].tag <= tag; n++ {
		d := &jobs.outbox[n]
		if d.status != nil {
			if !d.cancelled {
				out = append(out, Action{Kind: ActStatus, To: d.to, Header: d.status})
			}
			continue
		}
		jobs.unreleased -= d.size
		err := ErrNoReceiver
		if d.sent {
			err = nil
		} else if !d.cancelled && c.hasSubscriber(d.to, d.origin, d.since) {
			err = c.sendJobs(out, jobs.outbox[n:], tag)
			out = out[:0] // the outlet has executed these actions
		}
		if err != nil {
			out = c.returnUnsentJob(out, jobs.outbox[n:], err, now)
			continue
		}
		// Heartbeats report these two positions.
		c.state.DeliveredConsumer = d.consumerSeq
		c.state.Next = max(c.state.Next, d.seq+1)
	}
	jobs.outbox = slices.Delete(jobs.outbox, 0, n)
	return out
}

// sendJobs sends outbox[0]. If its request asks for coalescing, the message also holds the request's later deliveries
// up to tag, which are marked as sent.
func (c *Consumer) sendJobs(earlier []Action, outbox []jobDelivery, tag uint64) error {
	jobs, first := c.jobs, &outbox[0]
	r := &first.before
	isPlainPull := !r.coalesce && r.worker == ""
	if isPlainPull {
		return c.outlet.Send(earlier, first.toAction(first.to))
	}
	actions := jobs.actions[:0]
	actions = append(actions, first.toAction(first.to))
	for i := 1; r.coalesce && i < len(outbox) && outbox[i].tag <= tag && len(actions) < r.batchLeft; i++ {
		if d := &outbox[i]; d.before.id == r.id && d.status == nil {
			actions = append(actions, d.toAction(d.to))
		}
	}
	jobs.pull = jsapi.NextRequest{
		Coalesce: r.coalesce, Worker: r.worker, MaxAttempts: r.maxAttempts, OmitsUnset: r.omitsUnset,
	}
	sent, err := c.outlet.SendJobs(earlier, actions, &jobs.pull)
	for i := 0; sent > 0; i++ {
		if d := &outbox[i]; d.before.id == r.id && d.status == nil {
			d.sent = true
			sent--
		}
	}
	clear(actions)
	jobs.actions = actions
	return err
}

// returnUnsentJob returns the job of outbox[0] to the source, and cancels the later deliveries to the same request.
// After ErrNoRoom the request waits again. After any other error it ends.
func (c *Consumer) returnUnsentJob(out []Action, outbox []jobDelivery, err error, now int64) []Action {
	d := &outbox[0]
	c.jobs.source.Return(d.seq, d.consumerSeq)
	if d.cancelled {
		return out
	}
	for i := range outbox {
		outbox[i].cancelled = outbox[i].cancelled || outbox[i].before.id == d.before.id
	}
	if errors.Is(err, ErrNoRoom) {
		c.retryDue = jsapi.After(now, c.sendBackoff.nextPause(now))
		c.restoreRequest(&d.before)
		return out
	}
	c.ensureRequests().retain(func(r *request) bool { return r.id != d.before.id })
	if errors.Is(err, ErrNoReceiver) {
		return out
	}
	header := jsapi.AppendPendingStatus(nil, undeliverableStatus(err), d.before.batchLeft, d.before.bytesLeft)
	return append(out, Action{Kind: ActStatus, To: d.to, Header: header})
}

// UndoJobs discards the deliveries in the outbox, because their envelopes have failed. Their requests wait again.
func (c *Consumer) UndoJobs() {
	jobs := c.jobs
	restored := make(map[uint64]bool)
	for i := range jobs.outbox {
		if d := &jobs.outbox[i]; !d.cancelled && !restored[d.before.id] {
			restored[d.before.id] = true
			c.restoreRequest(&d.before)
		}
	}
	jobs.outbox, jobs.unreleased = nil, 0
	c.markReady()
}

// restoreRequest puts an earlier state of a request back in the queue, in place of its current state.
func (c *Consumer) restoreRequest(before *request) {
	queue := c.ensureRequests()
	queue.retain(func(r *request) bool { return r.id != before.id })
	queue.push(before)
	queue.due = min(queue.due, before.expires)
	if before.heartbeat > 0 {
		queue.due = min(queue.due, before.heartbeatDue)
	}
}
