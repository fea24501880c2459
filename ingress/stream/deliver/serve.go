package deliver

import (
	"cmp"
	"slices"

	"github.com/holdfast-mq/holdfast/ingress/jsapi"
	"github.com/holdfast-mq/holdfast/storage/record"
)

// outcome is how an attempt to deliver one message ended.
type outcome uint8

const (
	delivered  outcome = iota // also returned by a single step that succeeded, such as selectRequest
	noRequest                 // no request can take the message
	noMessage                 // the end of the stream
	windowFull                // max_ack_pending is reached
	unfinished                // the attempt stopped early, and must be repeated
	noRoom                    // the receivers of all waiting requests are full
	delayed                   // the next message waits until retryDue
)

// Stored reports that a message was stored and applied. matches is the result of Matches for its subject.
//
//nolint:revive // flag-parameter: a fact about the message.
func (c *Consumer) Stored(seq uint64, matches bool) {
	if !matches || seq < c.state.Next {
		return
	}
	c.numPending++
	c.markReady()
}

// markReady makes the consumer Ready if it has a receiver.
func (c *Consumer) markReady() { c.ready = c.ready || c.hasReceiver() }

// SetNumPending sets the number of messages still to deliver, after a call that asked for a recount. n is defined as
// Loaded.NumPending.
func (c *Consumer) SetNumPending(n uint64) {
	if c.sparse != nil {
		for _, seq := range c.sparse.ahead {
			if m, ok := c.source.Message(seq); ok && c.isDeliverable(m) {
				n -= min(n, 1)
			}
		}
	}
	c.numPending = n
}

// isDeliverable reports whether the consumer's filters and deliver policy select a message at or above the cursor.
func (c *Consumer) isDeliverable(m *record.Message) bool {
	return c.cfg.matches(m.Subject) && passesLastPerSubject(c.source, c.state.SkipTo, m.Seq, m.Subject)
}

// Wake delivers available messages to the waiting requests or the push subscriber. It stops after MaxTurn messages or
// maxTurnBytes. Ready then reports whether to call it again.
func (c *Consumer) Wake(out []Action, now int64) []Action {
	c.beginTurn()
	if c.closed || !c.hasReceiver() {
		return out
	}
	if c.cfg.PauseUntil > now {
		return c.endNoWaitRequests(out, now)
	}
	scans := MaxScan
	for n := 0; n < MaxTurn && c.turnBytes < maxTurnBytes; n++ {
		res := noRoom
		if c.rotateToWritable() {
			out, res = c.redeliverNext(out, now)
		}
		if res == noMessage {
			out, res = c.deliverNext(out, now, &scans)
		}
		switch res {
		case delivered:
			if !c.hasReceiver() {
				return out
			}
		case noMessage:
			return c.endNoWaitRequests(out, now)
		case unfinished:
			c.ready = true
			return out
		case noRoom:
			// A consumer that has delivered something goes to the back of the ready list, so that others get their
			// turn.
			c.ready, c.paused = n > 0, n == 0
			return out
		default:
			return out
		}
	}
	c.ready = c.hasReceiver()
	return out
}

// beginTurn resets the state that describes one call of Wake or Dispatch.
func (c *Consumer) beginTurn() {
	c.ready = false
	c.paused = false
	c.turnBytes = 0
}

// redeliverNext delivers the first message of the redelivery queue. It returns noMessage if the queue is empty.
func (c *Consumer) redeliverNext(out []Action, now int64) ([]Action, outcome) {
	for c.pending != nil && c.pending.redeliveries.head != 0 {
		i := c.pending.redeliveries.head
		s := c.pending.at(i)
		if c.reachedMaxDeliver(s) {
			out = c.markExhausted(out, i)
			continue
		}
		m, ok := c.source.Message(s.seq)
		if !ok {
			// The message was removed, and the leader at that time did not record the deletion of its row.
			c.dropPending(i)
			continue
		}
		d := delivery{
			seq: s.seq, consumerSeq: c.state.DeliveredConsumer + 1, deliveries: uint64(s.deliveries) + 1,
			pending: c.numPending, msg: m,
		}
		var res outcome
		out, res = c.offerDelivery(out, &d, now)
		if res != delivered {
			return out, res
		}
		c.trackPending(i, &d, now)
		out = c.emitDelivery(out, &d)
		return c.chargeRequest(out, &d, now), delivered
	}
	return out, noMessage
}

// deliverNext delivers the next message at the cursor for the first time. scans is the remaining search budget of this
// Wake.
func (c *Consumer) deliverNext(out []Action, now int64, scans *int) ([]Action, outcome) {
	if c.ackWindowFull() {
		return out, windowFull
	}
	m, res := c.findNextMessage(scans)
	if m == nil {
		return out, res
	}
	left := c.numPending - min(c.numPending, 1)
	d := delivery{seq: m.Seq, consumerSeq: c.state.DeliveredConsumer + 1, deliveries: 1, pending: left, msg: m}
	out, res = c.offerDelivery(out, &d, now)
	if res != delivered {
		return out, res
	}
	c.numPending = left
	c.advanceCursor(m.Seq + 1)
	if c.cfg.Ack == jsapi.AckNone {
		c.recordDelivery(&d, now)
		c.state.AckFloorConsumer, c.state.AckFloorStream = d.consumerSeq, d.seq
		out = c.reportSettled(out, d.seq)
	} else {
		c.trackPending(c.ensurePending().add(d.seq), &d, now)
	}
	out = c.emitDelivery(out, &d)
	return c.chargeRequest(out, &d, now), delivered
}

// ackWindowFull reports whether the limit of unacked messages is reached. Delayed naks count as unacked.
func (c *Consumer) ackWindowFull() bool {
	if c.pending == nil || c.cfg.Ack == jsapi.AckNone {
		return false
	}
	return c.pending.count >= c.ackWindow()
}

func (c *Consumer) ackWindow() int {
	if c.cfg.MaxAckPending > 0 {
		return c.cfg.MaxAckPending
	}
	return c.limits.MaxUnacked
}

// findNextMessage returns the next message to deliver for the first time, and moves the cursor past the messages that
// it skips. Each search that finds no such message decrements scans.
func (c *Consumer) findNextMessage(scans *int) (*record.Message, outcome) {
	for last := c.source.Last(); c.state.Next <= last; *scans-- {
		if *scans == 0 {
			return nil, unfinished
		}
		m, next := c.source.Next(c.state.Next, c.cfg.Filters)
		if m != nil && !c.isAhead(m.Seq) && passesLastPerSubject(c.source, c.state.SkipTo, m.Seq, m.Subject) {
			return m, delivered
		}
		if m != nil {
			next = m.Seq + 1
		}
		c.advanceCursor(next)
		if c.state.Next-c.recordedNext >= RecordSkipped {
			c.markCursorDirty()
		}
	}
	// Correct the count: the removal of a message that the cursor had already skipped is not subtracted.
	c.numPending = 0
	return nil, noMessage
}

// advanceCursor moves the cursor forward to next.
func (c *Consumer) advanceCursor(next uint64) {
	c.state.Next = max(next, c.state.Next)
	if c.state.Next > c.state.SkipTo {
		c.state.SkipTo = 0
	}
	c.dropPassedAhead()
}

// dropPassedAhead deletes the rows of the messages that were settled ahead and are now below the cursor.
func (c *Consumer) dropPassedAhead() {
	if c.sparse == nil {
		return
	}
	n := 0
	for _, seq := range c.sparse.ahead {
		if seq >= c.state.Next {
			break
		}
		c.deleteRow(seq)
		n++
	}
	c.sparse.ahead = slices.Delete(c.sparse.ahead, 0, n)
}

// recordDelivery updates the last delivery in the cursor row.
func (c *Consumer) recordDelivery(d *delivery, now int64) {
	c.state.DeliveredConsumer = d.consumerSeq
	c.state.DeliveredStream = max(c.state.DeliveredStream, d.seq)
	c.state.DeliveredTime = now
	c.markUsed(now)
	c.markCursorDirty()
}

// trackPending stores a delivery in slot i and starts its ack wait. If the delivery must be recorded first,
// releaseOutbox starts the wait.
func (c *Consumer) trackPending(i int32, d *delivery, now int64) {
	c.recordDelivery(d, now)
	t := c.pending
	t.unlink(i)
	s := t.at(i)
	if s.deliveries == 0 && s.firstConsumerSeq == 0 {
		s.firstConsumerSeq = d.consumerSeq
	}
	s.deliveries = uint32(d.deliveries)
	s.lastConsumerSeq = d.consumerSeq
	s.kind = record.PendingAck
	s.lateAck = false
	if s.deliveries == 2 {
		t.redelivered++
	}
	s.filterEpoch, s.messageTime = c.filterEpoch, uint32(d.msg.Time)
	s.deliveredAt, s.due = now, jsapi.After(now, c.cfg.ackWaitAfter(s.deliveries))
	if !c.recordsBeforeSend {
		t.schedule(i)
	}
	c.markSlotDirty(s)
}

// emitDelivery puts a delivery in the outbox if it must be recorded first, or returns it as an action if there is no
// Outlet. In all other cases offerDelivery has already sent it.
func (c *Consumer) emitDelivery(out []Action, d *delivery) []Action {
	to, origin, since := c.destination()
	switch {
	case c.recordsBeforeSend:
		held := *d
		held.to, held.origin = to, origin
		held.since = since
		held.size = c.deliverySize(d)
		held.msg = nil // releaseOutbox reads it again
		log := c.ensureChanges()
		log.outbox = append(log.outbox, held)
		log.unreleased += held.size
	case c.outlet == nil:
		out = append(out, d.toAction(to))
	}
	return out
}

// Tick handles the timers that are due: ack waits, delays, expiries, heartbeats and inactivity.
func (c *Consumer) Tick(out []Action, now int64) []Action {
	if c.closed {
		return out
	}
	c.dropExpiredReplies(now)
	if c.requests != nil && c.requests.count > 0 && c.requests.due <= now {
		if c.ackWindowFull() { // as in JetStream, a no_wait request waits for acks only until a heartbeat is due
			out = c.endNoWaitRequests(out, now)
		}
		out = c.sweepDue(out, now)
	}
	if c.pauseDue <= now {
		c.pauseDue = Never
		c.ready = true
		out = append(out, Action{Kind: ActResumed})
	}
	if c.retryDue <= now {
		c.retryDue = Never
		c.markReady()
	}
	out = c.pushHeartbeat(out, now)
	out = c.expirePin(out, now)
	out = c.expireAckWaits(out, now)
	return c.checkInactivity(out, now)
}

// expireAckWaits queues the messages whose ack wait or nak delay has ended for redelivery. Messages that are due
// together are queued in stream order.
func (c *Consumer) expireAckWaits(out []Action, now int64) []Action {
	t := c.pending
	if t == nil {
		return out
	}
	due := t.scratch[:0]
	for range MaxDue {
		i := t.firstDue()
		if i == 0 || t.at(i).due > now {
			break
		}
		if c.prolongAckWait(i, now) {
			continue
		}
		t.unlink(i)
		c.markReady()
		s := t.at(i)
		switch {
		case s.lateAck:
			out = c.settlePending(out, i, now)
		case c.reachedMaxDeliver(s):
			out = c.markExhausted(out, i)
		default:
			due = append(due, i)
		}
	}
	slices.SortFunc(due, func(a, b int32) int { return cmp.Compare(t.at(a).seq, t.at(b).seq) })
	for _, i := range due {
		t.requeue(i)
	}
	t.scratch = due
	return out
}

// reachedMaxDeliver reports whether a message has used all of its deliveries.
func (c *Consumer) reachedMaxDeliver(s *slot) bool {
	return c.cfg.MaxDeliver > 0 && int(s.deliveries) >= c.cfg.MaxDeliver
}

// checkInactivity returns ActExpire if the consumer was unused for its inactive threshold. A pull consumer is in use
// while a request waits or an ack wait runs, and a push consumer while it has a subscriber.
func (c *Consumer) checkInactivity(out []Action, now int64) []Action {
	if now < c.idleDue {
		return out
	}
	if c.Bound() {
		c.idleDue = Never // until Unbind
		return out
	}
	limit := int64(c.cfg.InactiveThreshold)
	out = c.sweepRequests(out, now)
	if c.requests != nil && c.requests.count > 0 {
		c.idleDue = jsapi.After(now, limit)
		return out
	}
	last := c.lastUsed
	if c.pending != nil && c.push == nil {
		for at := c.pending.head; at < len(c.pending.order); at++ {
			if i := c.pending.order[at].slot; i != 0 {
				last = max(last, c.pending.at(i).due)
			}
		}
	}
	if due := jsapi.After(last, limit); due > now {
		c.idleDue = due
		return out
	}
	c.idleDue = jsapi.After(now, limit) // repeat ActExpire if the owner fails to delete the consumer
	return append(out, Action{Kind: ActExpire})
}
