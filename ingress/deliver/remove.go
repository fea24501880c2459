package deliver

import (
	"slices"

	"github.com/holdfast-mq/holdfast/ingress/jsapi"
)

// Reasons of terminated advisories when a pending message leaves the stream.
const (
	// ReasonDeleted is for one removed by itself: limit, age, TTL, delete.
	ReasonDeleted = "Unacknowledged message was deleted"
	// ReasonLimits is for those found below the first sequence.
	ReasonLimits = "Message deleted by stream limits"
)

// Removed tells that a message has left the stream, and why if that was not the
// consumers' doing; a purge or a settled message has no reason. It is called
// after the removal is applied: Source does not have the message any more. Like an
// ack, the end of a pending message is the time of the ack floor.
func (c *Consumer) Removed(out []Action, seq uint64, subject, reason string, now int64) []Action {
	if c.closed {
		return out
	}
	switch i, s := c.findPending(seq); {
	case s != nil:
		return c.dropRemoved(out, i, reason, now)
	case c.isExhausted(seq):
		c.forgetExhausted(seq)
		c.raiseFloorPastRemoved()
	case seq >= c.state.Next && c.cfg.matches(subject):
		c.uncountRemoved(seq, subject)
	}
	return out
}

// InHistory says that a message is one that only the last of its subject is delivered of.
func (c *Consumer) InHistory(seq uint64) bool { return seq >= c.state.Next && seq <= c.state.SkipTo }

// uncountRemoved takes a removed message out of what is to deliver. One settled ahead
// was not counted, and stays known until the cursor gets there. In the history of
// a last_per_subject consumer only the last of a subject counts; an older one takes its place.
func (c *Consumer) uncountRemoved(seq uint64, subject string) {
	if seq <= c.state.SkipTo {
		last, ok := c.source.LastOf(subject, c.state.SkipTo)
		switch {
		case ok && last > seq:
			return
		case ok && last >= c.state.Next && !c.isAhead(last):
			c.numPending++
		}
	}
	if !c.isAhead(seq) {
		c.numPending -= min(c.numPending, 1)
	}
}

// dropRemoved drops a pending message that left the stream.
func (c *Consumer) dropRemoved(out []Action, i int32, reason string, now int64) []Action {
	s := c.pending.at(i)
	if reason != "" {
		out = append(out, Action{
			Kind: ActTerminated, Seq: s.seq, ConsumerSeq: s.firstConsumerSeq, Delivered: uint64(s.deliveries), Reason: reason,
		})
	}
	c.dropPending(i)
	c.state.AckTime = now
	return out
}

// RemovedBelow tells that every message below first has left the stream, as
// Removed does for one. recount: the owner is to call SetNumPending.
func (c *Consumer) RemovedBelow(
	out []Action, first uint64, reason string, now int64,
) (_ []Action, recount bool) {
	if c.closed {
		return out, false
	}
	out = c.dropBelow(out, first, reason, now)
	if c.state.Next < first {
		c.advanceCursor(first)
		return out, true
	}
	return out, false
}

// dropBelow drops what is known of messages below first.
func (c *Consumer) dropBelow(out []Action, first uint64, reason string, now int64) []Action {
	for c.pending != nil && c.pending.count > 0 && c.pending.at(c.pending.lowest()).seq < first {
		out = c.dropRemoved(out, c.pending.lowest(), reason, now)
	}
	r := c.sparse
	if r == nil {
		return out
	}
	n, _ := slices.BinarySearch(r.exhausted, first)
	for _, seq := range r.exhausted[:n] {
		c.deleteRow(seq)
	}
	r.exhausted = slices.Delete(r.exhausted, 0, n)
	c.state.Redelivered -= min(c.state.Redelivered, uint64(n))
	if r.evictedUpTo > 0 && r.evictedUpTo < first {
		// Nobody knows their sequences any more; the range has them all.
		r.evictedUpTo = 0
		c.state.Redelivered = uint64(len(r.exhausted))
		c.markCursorDirty()
		c.changes.deleteBelow = first
		n++
	}
	if n > 0 {
		c.raiseFloorPastRemoved()
	}
	return out
}

// raiseFloorPastRemoved moves the ack floor when exhausted messages, which held it, have left the stream.
func (c *Consumer) raiseFloorPastRemoved() {
	if c.sparse.evictedUpTo > 0 {
		return // the lowest exhausted message is not known
	}
	cseq, seq := c.state.DeliveredConsumer, c.state.DeliveredStream
	if c.pending != nil && c.pending.count > 0 {
		s := c.pending.at(c.pending.lowest())
		cseq, seq = s.firstConsumerSeq-1, s.seq-1
	}
	if left := c.sparse.exhausted; len(left) > 0 && left[0] <= seq {
		cseq, seq = 0, left[0]-1 // its consumer sequence is only in its row
	}
	c.raiseAckFloor(cseq, seq)
}

// Purged tells that messages have left the stream that nobody names one by one:
// pending ones that Source does not have are dropped. The owner is to call
// SetNumPending afterwards.
func (c *Consumer) Purged(now int64) {
	if c.closed {
		return
	}
	if c.pending != nil {
		var gone []int32
		for _, r := range c.pending.order[c.pending.head:] {
			if r.slot == 0 {
				continue
			}
			if _, ok := c.source.Message(r.seq); !ok {
				gone = append(gone, r.slot)
			}
		}
		for _, i := range gone {
			c.dropPending(i)
			c.state.AckTime = now
		}
	}
	if c.sparse == nil {
		return
	}
	for _, seq := range slices.Clone(c.sparse.exhausted) {
		if _, ok := c.source.Message(seq); !ok {
			c.forgetExhausted(seq)
			c.raiseFloorPastRemoved()
		}
	}
}

// PurgedTo tells that a purge has left nothing for this consumer below first: the
// cursor moves there, and the positions that are shown move with it.
func (c *Consumer) PurgedTo(first uint64) {
	if c.closed {
		return
	}
	if c.state.Next < first {
		c.advanceCursor(first)
	}
	c.state.DeliveredStream = max(c.state.DeliveredStream, c.state.Next-1)
	if c.pending == nil || c.pending.count == 0 {
		c.raiseAckFloor(c.state.DeliveredConsumer, c.state.Next-1)
	} else {
		c.raiseAckFloor(c.state.AckFloorConsumer, first-1)
	}
	c.markCursorDirty()
}

// Update takes a changed configuration; that it may be changed so is the caller's
// to judge. What was delivered stays pending. recount: the owner is to call
// SetNumPending.
func (c *Consumer) Update(cfg Config, now int64) (recount bool) {
	old := c.cfg
	c.cfg = cfg
	c.cfg.setDefaults()
	c.applyConfig(now)
	c.followDeliverSubject(&old, now)
	recount = !slices.Equal(old.Filters, c.cfg.Filters)
	if recount {
		c.filterEpoch++
		c.markCursorDirty() // the cursor may have passed, unrecorded, what matches now
	}
	if old.AckWait != c.cfg.AckWait || !slices.Equal(old.Backoff, c.cfg.Backoff) {
		c.rescheduleAckWaits(&old)
	}
	c.ready = true
	return recount
}

// rescheduleAckWaits moves the ack waits that run to what the configuration says now.
func (c *Consumer) rescheduleAckWaits(old *Config) {
	if c.pending == nil {
		return
	}
	for _, r := range c.pending.order[c.pending.head:] {
		if r.slot == 0 {
			continue
		}
		s := c.pending.at(r.slot)
		if s.place != placeWaitList && s.place != placeWaitHeap {
			continue
		}
		c.pending.unlink(r.slot)
		since := s.due - old.ackWaitAfter(s.deliveries)
		if s.due == Never-1 { // it was to wait for ever, and the sum does not say since when
			since = s.deliveredAt
		}
		s.due = jsapi.After(since, c.cfg.ackWaitAfter(s.deliveries))
		c.pending.schedule(r.slot)
		c.markSlotDirty(s)
	}
}

// Deleted ends the consumer: it, or its stream, is deleted.
func (c *Consumer) Deleted(out []Action) []Action {
	return c.closeWithStatus(out, jsapi.StatusConsumerDeleted)
}

// LeadershipChange ends the consumer here: another node leads.
func (c *Consumer) LeadershipChange(out []Action) []Action {
	return c.closeWithStatus(out, jsapi.StatusLeadershipChange)
}

// Shutdown ends the consumer here: the process stops.
func (c *Consumer) Shutdown(out []Action) []Action {
	return c.closeWithStatus(out, jsapi.StatusServerShutdown)
}

// closeWithStatus tells every waiting request. Afterwards nothing has an effect.
func (c *Consumer) closeWithStatus(out []Action, text string) []Action {
	if c.closed {
		return out
	}
	if c.jobs != nil {
		c.UndoJobs()
	}
	c.closed, c.ready = true, false
	if c.requests != nil {
		for i := range c.requests.count {
			r := c.requests.at(i)
			if text == jsapi.StatusServerShutdown {
				hdr := jsapi.AppendPendingStatus(nil, text, r.batchLeft, r.bytesLeft)
				out = append(out, Action{Kind: ActStatus, To: r.reply, Header: hdr})
				continue
			}
			out = append(out, statusAction(r.reply, text))
		}
	}
	out = c.endOutboxRequests(out, text)
	c.pending = nil
	c.requests = nil
	c.changes = nil
	c.sparse = nil
	return out
}

// endOutboxRequests tells those whose request was served in full, but by deliveries that wait for their record.
func (c *Consumer) endOutboxRequests(out []Action, text string) []Action {
	if c.changes == nil || c.push != nil {
		return out
	}
	for i := range c.changes.outbox {
		to := c.changes.outbox[i].to
		if !slices.ContainsFunc(out, func(a Action) bool { return a.To == to }) {
			out = append(out, statusAction(to, text))
		}
	}
	return out
}
