package deliver

import (
	"slices"

	"github.com/holdfast-mq/holdfast/ingress/jsapi"
)

// Reasons of terminated advisories when a pending message leaves the stream.
const (
	// ReasonDeleted is for a message that was removed individually: by a limit, its age, its TTL or a delete request.
	ReasonDeleted = "Unacknowledged message was deleted"
	// ReasonLimits is for messages that are found to be below the stream's first sequence.
	ReasonLimits = "Message deleted by stream limits"
)

// Removed reports that a message has left the stream. The owner calls it after the removal is applied, when Source no
// longer has the message. reason is the text of the terminated advisory, and is empty for a purged or settled message.
// Like an ack, the removal of a pending message updates the time of the ack floor.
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

// InHistory reports whether seq is in the undelivered range in which a last_per_subject consumer delivers only the last
// message of each subject.
func (c *Consumer) InHistory(seq uint64) bool { return seq >= c.state.Next && seq <= c.state.SkipTo }

// uncountRemoved subtracts a removed message from numPending. A message that was settled ahead was not counted, and
// keeps its row until the cursor passes it. Up to SkipTo only the last message of a subject is counted, so an older
// message of the subject may take its place.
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

// dropRemoved drops a pending message that has left the stream, with an advisory if there is a reason.
func (c *Consumer) dropRemoved(out []Action, i int32, reason string, now int64) []Action {
	s := c.pending.at(i)
	if reason != "" {
		out = append(out, Action{
			Kind: ActTerminated, Seq: s.seq, ConsumerSeq: s.firstConsumerSeq,
			Delivered: uint64(s.deliveries), Reason: reason,
		})
	}
	c.dropPending(i)
	c.state.AckTime = now
	return out
}

// RemovedBelow is Removed for every message below first. If recount is true, the owner must call SetNumPending.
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

// dropBelow drops the pending and exhausted messages below first.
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
		// The evicted sequences are unknown, but all are below first, so a range deletes their rows.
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

// raiseFloorPastRemoved raises the ack floor after exhausted messages, which held it, have left the stream.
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

// PurgedTo reports that a purge has left no message for this consumer below first. The cursor moves there, and so do
// the last delivery and the ack floor that Info shows.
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

// Update applies a changed configuration. The caller checks that the change is allowed. Delivered messages stay
// pending. If recount is true, the owner must call SetNumPending.
func (c *Consumer) Update(cfg Config, now int64) (recount bool) {
	old := c.cfg
	c.cfg = cfg
	c.cfg.setDefaults()
	c.applyConfig(now)
	c.followDeliverSubject(&old, now)
	recount = !slices.Equal(old.Filters, c.cfg.Filters)
	if recount {
		c.filterEpoch++
		c.markCursorDirty() // record the cursor: it may have skipped messages that match the new filters
	}
	if old.AckWait != c.cfg.AckWait || !slices.Equal(old.Backoff, c.cfg.Backoff) {
		c.rescheduleAckWaits(&old)
	}
	c.ready = true
	return recount
}

// rescheduleAckWaits recomputes the deadlines of the running ack waits after AckWait or Backoff has changed.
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
		if s.due == Never-1 { // the deadline has saturated, so the start cannot be derived from it
			since = s.deliveredAt
		}
		s.due = jsapi.After(since, c.cfg.ackWaitAfter(s.deliveries))
		c.pending.schedule(r.slot)
		c.markSlotDirty(s)
	}
}

// Deleted closes the consumer because it or its stream was deleted.
func (c *Consumer) Deleted(out []Action) []Action {
	return c.closeWithStatus(out, jsapi.StatusConsumerDeleted)
}

// LeadershipChange closes the consumer on this node because another node leads.
func (c *Consumer) LeadershipChange(out []Action) []Action {
	return c.closeWithStatus(out, jsapi.StatusLeadershipChange)
}

// Shutdown closes the consumer on this node because the process is stopping.
func (c *Consumer) Shutdown(out []Action) []Action {
	return c.closeWithStatus(out, jsapi.StatusServerShutdown)
}

// closeWithStatus ends every waiting request with a status. Later events have no effect.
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

// endOutboxRequests sends the status to the requests that have left the queue but whose deliveries are still in the
// outbox.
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
