package deliver

import (
	"slices"

	"github.com/holdfast-mq/holdfast/ingress/jsapi"
	"github.com/holdfast-mq/holdfast/storage/record"
)

// Ack handles a message to an ack subject of this consumer. ack is the parsed subject, which identifies the delivery.
// The payload selects an ack, nak, term, progress report, or an ack combined with a pull.
func (c *Consumer) Ack(out []Action, ack *jsapi.AckReply, payload []byte, reply string, now int64) []Action {
	if c.closed || ack.StreamSeq == 0 {
		return out
	}
	if c.cfg.Ack == jsapi.AckNone {
		return rejectAck(out, reply)
	}
	c.markUsed(now)
	switch parsed := jsapi.ParseAck(payload); parsed.Kind {
	case jsapi.AckAck:
		out = c.sampleAck(out, ack, now)
		out, _ = c.handleAck(out, ack, reply, now)
		c.noteLateAck(ack)
	case jsapi.AckNext:
		out = c.sampleAck(out, ack, now)
		out, _ = c.handleAck(out, ack, "", now)
		c.noteLateAck(ack)
		q, err := jsapi.ParseNextRequest(parsed.Next)
		out = c.Pull(out, &q, err, reply, now)
	case jsapi.AckTerm:
		out = c.handleTerm(out, ack, parsed.Reason, reply, now)
	case jsapi.AckNak:
		out = c.handleNak(out, ack, &parsed, now)
		out = c.confirmAck(out, reply, now)
	case jsapi.AckProgress:
		c.handleProgress(ack, now)
		out = c.confirmAck(out, reply, now)
	default:
		if reply != "" {
			out = append(out, Action{Kind: ActReply, To: reply})
		}
	}
	return out
}

// IsPending reports, without reading the message, that an ack names a pending message by its sequence and its time. It may
// return false for such an ack if an earlier term made the delivery.
func (c *Consumer) IsPending(ack *jsapi.AckReply) bool {
	_, s := c.findPending(ack.StreamSeq)
	return s != nil && s.messageTime == uint32(ack.Timestamp)
}

// handleTerm settles a message like an ack, and adds the terminated advisory if that had an effect.
func (c *Consumer) handleTerm(
	out []Action, ack *jsapi.AckReply, reason, reply string, now int64,
) []Action {
	count := ack.Delivered
	if _, s := c.findPending(ack.StreamSeq); s != nil {
		count = uint64(s.deliveries)
	}
	out, ok := c.handleAck(out, ack, reply, now)
	if !ok {
		return out
	}
	return append(out, Action{
		Kind: ActTerminated, Seq: ack.StreamSeq, ConsumerSeq: ack.ConsumerSeq,
		Delivered: count, Reason: reason,
	})
}

// handleAck settles the messages that an ack covers, and replies to it. It reports whether the ack had an effect.
func (c *Consumer) handleAck(out []Action, ack *jsapi.AckReply, reply string, now int64) ([]Action, bool) {
	seq := ack.StreamSeq
	if seq >= c.state.Next && c.wasReset {
		return out, false
	}
	if seq >= c.state.Next {
		return c.ackAhead(out, seq, reply, now)
	}
	if c.cfg.Ack != jsapi.AckExplicit {
		out, ok := c.ackUpTo(out, seq, ack.ConsumerSeq, now)
		return c.confirmAck(out, reply, now), ok
	}
	i, s := c.findPending(seq)
	switch {
	case s == nil && c.isExhausted(seq):
		// The worker of the last delivery succeeded after its ack wait had expired.
		out = c.reportSettled(out, seq)
		c.forgetExhausted(seq)
		c.state.AckTime = now
	case s == nil:
		return c.confirmAck(out, reply, now), false
	case c.isSuperseded(s, ack):
		return rejectAck(out, reply), false
	default:
		out = c.settlePending(out, i, now)
	}
	return c.confirmAck(out, reply, now), true
}

// isSuperseded reports whether an ack belongs to an earlier delivery than the latest, whose worker decides the outcome.
// That worker loses this right when its ack wait expires and the message is queued for redelivery.
func (c *Consumer) isSuperseded(s *slot, ack *jsapi.AckReply) bool {
	if s.deliveries < 2 || ack.ConsumerSeq >= s.lastConsumerSeq || c.cfg.AckAnyDelivery {
		return false
	}
	return s.place != placeRedelivery || s.kind == record.PendingNak
}

// noteLateAck remembers the rejected ack of a superseded delivery. If the latest delivery's ack wait expires,
// expireAckWaits settles the message instead of redelivering it.
func (c *Consumer) noteLateAck(ack *jsapi.AckReply) {
	if _, s := c.findPending(ack.StreamSeq); s != nil && c.cfg.Ack == jsapi.AckExplicit && c.isSuperseded(s, ack) {
		s.lateAck = true
	}
}

// settlePending settles the pending message in slot i.
func (c *Consumer) settlePending(out []Action, i int32, now int64) []Action {
	seq := c.pending.at(i).seq
	c.dropPending(i)
	c.state.AckTime = now
	return c.reportSettled(out, seq)
}

// dropPending removes a pending message and updates the ack floor. If no message remains pending, the floor moves to
// the last delivery. If the lowest was removed, the floor moves to just before the new lowest, unless an exhausted
// message below holds it.
func (c *Consumer) dropPending(i int32) {
	lowest, cseq := c.pending.lowest() == i, c.pending.at(i).firstConsumerSeq
	c.freeSlot(i)
	switch next := c.pending.lowest(); {
	case next == 0:
		c.raiseAckFloor(c.state.DeliveredConsumer, c.state.DeliveredStream)
	case lowest && cseq <= c.state.AckFloorConsumer+1:
		c.raiseAckFloor(c.pending.at(next).firstConsumerSeq-1, c.pending.at(next).seq-1)
	}
}

// freeSlot frees the slot of a message and deletes its row.
func (c *Consumer) freeSlot(i int32) {
	c.markCursorDirty()
	if s := c.pending.at(i); s.stored {
		c.changes.deletes = append(c.changes.deletes, s.seq)
	}
	if c.ackWindowFull() {
		c.markReady()
	}
	c.pending.remove(i)
}

// raiseAckFloor moves the ack floor forward to a consumer sequence and a stream sequence. It never moves it back.
func (c *Consumer) raiseAckFloor(cseq, seq uint64) {
	c.state.AckFloorConsumer = max(c.state.AckFloorConsumer, cseq)
	c.state.AckFloorStream = max(c.state.AckFloorStream, seq)
}

// ackUpTo settles the pending messages up to seq, for the ack policies all and flow_control. It reports whether the ack
// had an effect.
func (c *Consumer) ackUpTo(out []Action, seq, cseq uint64, now int64) ([]Action, bool) {
	if c.pending == nil || seq <= c.state.AckFloorStream {
		return out, false
	}
	if _, s := c.findPending(seq); s != nil {
		cseq = s.firstConsumerSeq
	}
	covered := c.pending.scratch[:0]
	for _, r := range c.pending.order[c.pending.head:] {
		if r.seq > seq {
			break
		}
		if r.slot != 0 && c.coveredByAckAll(c.pending.at(r.slot)) {
			covered = append(covered, r.slot)
		}
	}
	for _, i := range covered {
		out = c.reportSettled(out, c.pending.at(i).seq)
		c.freeSlot(i)
	}
	c.pending.scratch = covered
	switch i := c.pending.lowest(); {
	case i == 0:
		c.raiseAckFloor(c.state.DeliveredConsumer, c.state.DeliveredStream)
	case c.pending.at(i).seq <= seq:
		c.raiseAckFloor(c.pending.at(i).firstConsumerSeq-1, c.pending.at(i).seq-1)
	default:
		c.raiseAckFloor(min(cseq, c.pending.at(i).firstConsumerSeq-1), seq)
	}
	c.state.AckTime = now
	c.markCursorDirty()
	return out, true
}

// coveredByAckAll reports whether the ack of a later message also settles a pending message. It does not if the message
// has not been sent yet, or was delivered under earlier filters and does not match the current ones.
func (c *Consumer) coveredByAckAll(s *slot) bool {
	if s.place == placeNone || s.deliveries == 0 {
		return false // not sent yet
	}
	if s.filterEpoch == c.filterEpoch || len(c.cfg.Filters) == 0 {
		return true
	}
	m, ok := c.source.Message(s.seq)
	return !ok || c.cfg.matches(m.Subject)
}

// ackAhead settles a message at or above the cursor, which an earlier leader delivered without recording it. If the
// message is not in the stream or does not match, the ack has no effect and gets no reply. Under ack policy all, it
// also settles the earlier messages.
func (c *Consumer) ackAhead(out []Action, seq uint64, reply string, now int64) ([]Action, bool) {
	if c.isAhead(seq) {
		return c.confirmAck(out, reply, now), false
	}
	if m, ok := c.source.Message(seq); !ok || !c.isDeliverable(m) {
		return out, false
	}
	capacity := c.limits.MaxAhead
	if c.cfg.MaxAckPending > 0 {
		capacity = c.cfg.MaxAckPending
	}
	capacity -= len(c.ensureSparse().ahead)
	seqs := []uint64{seq}
	if c.cfg.Ack != jsapi.AckExplicit {
		seqs = c.undeliveredUpTo(seq, capacity)
	}
	if len(seqs) == 0 || len(seqs) > capacity {
		return out, false
	}
	if c.cfg.Ack != jsapi.AckExplicit {
		out, _ = c.ackUpTo(out, c.state.Next-1, c.state.DeliveredConsumer, now)
	}
	for _, s := range seqs {
		at, _ := slices.BinarySearch(c.sparse.ahead, s)
		c.sparse.ahead = slices.Insert(c.sparse.ahead, at, s)
		c.numPending -= min(c.numPending, 1)
		c.putRow(&record.Pending{Seq: s, Delivered: now, Kind: record.PendingSettled})
		out = c.reportSettled(out, s)
	}
	c.state.AckTime = now
	return c.confirmAck(out, reply, now), true
}

// undeliveredUpTo returns the unsettled messages to deliver from the cursor up to seq. It stops at limit+1 results, so
// that the caller can detect an excess, and returns nil if the search takes too long.
func (c *Consumer) undeliveredUpTo(seq uint64, limit int) []uint64 {
	var seqs []uint64
	from := c.state.Next
	for range limit + MaxScan {
		m, next := c.source.Next(from, c.cfg.Filters)
		switch {
		case m == nil && next > seq, m != nil && m.Seq > seq:
			return seqs
		case m == nil:
			from = next
		default:
			if !c.isAhead(m.Seq) && c.isDeliverable(m) {
				seqs = append(seqs, m.Seq)
			}
			from = m.Seq + 1
		}
		if len(seqs) > limit {
			return seqs
		}
	}
	return nil
}

// handleNak schedules a message for redelivery, if the nak belongs to its latest delivery.
func (c *Consumer) handleNak(out []Action, ack *jsapi.AckReply, parsed *jsapi.Ack, now int64) []Action {
	i, s := c.findPending(ack.StreamSeq)
	if s == nil || s.lastConsumerSeq != ack.ConsumerSeq || s.deliveries == 0 {
		return out
	}
	out = append(out, Action{Kind: ActNaked, Seq: s.seq, ConsumerSeq: s.lastConsumerSeq, Delivered: uint64(s.deliveries)})
	delay := int64(0)
	if parsed.HasDelay {
		delay = max(int64(parsed.Delay), 0)
	}
	queued := s.place == placeRedelivery
	if delay == 0 && queued {
		return out
	}
	c.pending.unlink(i)
	s.kind = record.PendingNak
	s.due = jsapi.After(now, delay)
	s.lateAck = false
	c.markSlotDirty(s)
	switch {
	case delay > 0:
		c.pending.schedule(i)
	case c.reachedMaxDeliver(s):
		out = c.markExhausted(out, i)
	default:
		c.pending.requeue(i)
	}
	c.markReady()
	return out
}

// handleProgress restarts the ack wait, if the report belongs to the latest delivery and that has had no nak.
func (c *Consumer) handleProgress(ack *jsapi.AckReply, now int64) {
	i, s := c.findPending(ack.StreamSeq)
	if s == nil || s.lastConsumerSeq != ack.ConsumerSeq || s.kind != record.PendingAck || s.place == placeNone {
		return
	}
	c.pending.unlink(i)
	s.due = jsapi.After(now, c.cfg.ackWaitAfter(s.deliveries))
	c.pending.schedule(i)
	c.markSlotDirty(s)
}

// markExhausted stops delivering a message that has reached max_deliver. The message stays in the stream.
func (c *Consumer) markExhausted(out []Action, i int32) []Action {
	s := c.pending.at(i)
	row := s.row()
	row.Kind = record.PendingExhausted
	c.putRow(&row)
	s.stored = false // the row stays, as another kind
	c.freeSlot(i)    // it was not acked, so the floor stays
	c.rememberExhausted(row.Seq)
	c.state.Redelivered++
	return append(out, Action{
		Kind: ActMaxDeliver, Seq: row.Seq, ConsumerSeq: row.LastSeq, Delivered: uint64(row.Count),
	})
}

// forgetExhausted removes an exhausted message from memory and deletes its row.
func (c *Consumer) forgetExhausted(seq uint64) {
	at, ok := slices.BinarySearch(c.sparse.exhausted, seq)
	if !ok {
		return
	}
	c.sparse.exhausted = slices.Delete(c.sparse.exhausted, at, at+1)
	c.state.Redelivered -= min(c.state.Redelivered, 1)
	c.deleteRow(seq)
}

// sampleAck adds ActSampled for a sample of the acks that are about to settle a message. Terms are not sampled.
func (c *Consumer) sampleAck(out []Action, ack *jsapi.AckReply, now int64) []Action {
	if c.cfg.SampleFreq == 0 || c.cfg.Ack != jsapi.AckExplicit || ack.StreamSeq >= c.state.Next {
		return out
	}
	_, s := c.findPending(ack.StreamSeq)
	if s == nil || c.isSuperseded(s, ack) || !c.takeSample() {
		return out
	}
	return append(out, Action{
		Kind: ActSampled, Seq: ack.StreamSeq, ConsumerSeq: s.lastConsumerSeq,
		Delivered: uint64(s.deliveries), Elapsed: now - s.deliveredAt,
	})
}

// takeSample returns true for SampleFreq of every hundred calls.
func (c *Consumer) takeSample() bool {
	c.sampleCredit += c.cfg.SampleFreq
	if c.sampleCredit < 100 {
		return false
	}
	c.sampleCredit -= 100
	return true
}
