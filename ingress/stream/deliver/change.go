package deliver

import (
	"slices"

	"github.com/holdfast-mq/holdfast/ingress/jsapi"
	"github.com/holdfast-mq/holdfast/replication/command"
	"github.com/holdfast-mq/holdfast/storage/record"
)

// RangeFrom is the smallest number of leading rows that are deleted as one range instead of one by one.
const RangeFrom = 8

// changeLog holds the consumer's changes that are not yet applied, and the replies and deliveries that wait for them.
// The fields up to deleteBelow collect the changes since the last TakeChange.
type changeLog struct {
	dirty       bool             // TakeChange has something to return, at least the cursor row
	puts        []uint64         // pending messages whose rows must be written
	deletes     []uint64         // rows to delete
	settled     []uint64         // messages reported by ActSettle, which Failed must report again
	rows        []record.Pending // rows of messages that have no slot
	deleteBelow uint64           // delete all rows below this sequence
	inFlight    []changeBatch    // taken by TakeChange and not yet applied, oldest first
	spare       []changeBatch    // finished batches, whose slices are reused

	held   []heldReply
	outbox []delivery
	// unreleased is the size of the deliveries in outbox.
	unreleased     int
	droppedReplies uint64 // see Consumer.Unanswered
}

// changeBatch holds the changes that one envelope carries, so that Failed can repeat them.
type changeBatch struct {
	tag                    uint64
	puts, deletes, settled []uint64
	rows                   []record.Pending
	deleteBelow            uint64
}

// heldReply is the reply to a double ack, which waits until the envelope with its tag is applied.
type heldReply struct {
	to    string
	tag   uint64 // 0 until TakeChange assigns the envelope
	until int64  // when the reply is dropped
}

// delivery is one delivery of a message. In an outbox, where deliveries wait for their record, it may instead be a
// status that must not overtake them.
type delivery struct {
	seq         uint64
	consumerSeq uint64
	deliveries  uint64 // of the message, including this one
	pending     uint64 // undelivered messages after this one
	msg         *record.Message
	to          string
	origin      *Origin
	pin         *Pin
	size        int
	since       int64  // when its request arrived
	tag         uint64 // the envelope that records it; 0 until TakeChange assigns one
	status      []byte // if set, this is a status with this header
	reply       string // of the status
	cancelled   bool   // its request was dropped, or an earlier delivery to it failed
}

func (l *changeLog) isIdle() bool {
	return !l.dirty && len(l.inFlight) == 0 && len(l.held) == 0 && len(l.outbox) == 0
}

func (c *Consumer) ensureChanges() *changeLog {
	if c.changes == nil {
		c.changes = &changeLog{}
	}
	return c.changes
}

// markCursorDirty includes the cursor row in the next change.
func (c *Consumer) markCursorDirty() {
	if !c.cfg.Volatile {
		c.ensureChanges().dirty = true
	}
}

// markSlotDirty includes the row of a pending message in the next change.
func (c *Consumer) markSlotDirty(s *slot) {
	c.markCursorDirty()
	if !s.dirty {
		s.dirty = true
		c.changes.puts = append(c.changes.puts, s.seq)
	}
}

// deleteRow adds the deletion of a message's row to the next change.
func (c *Consumer) deleteRow(seq uint64) {
	c.markCursorDirty()
	c.changes.deletes = append(c.changes.deletes, seq)
}

// putRow adds the row of a message that has no slot to the next change.
func (c *Consumer) putRow(row *record.Pending) {
	c.markCursorDirty()
	c.changes.rows = append(c.changes.rows, *row)
}

// reportSettled adds ActSettle for a message, if the stream's retention policy needs it.
func (c *Consumer) reportSettled(out []Action, seq uint64) []Action {
	if !c.cfg.Settles {
		return out
	}
	if !c.cfg.Volatile {
		c.ensureChanges().settled = append(c.ensureChanges().settled, seq)
	}
	return append(out, Action{Kind: ActSettle, Seq: seq})
}

// TakeChange fills dst with the rows that changed since the last call, for the envelope with the given tag. It returns
// false if nothing changed. Tags must increase, and the owner must report the result of each with Applied or Failed.
func (c *Consumer) TakeChange(dst *command.ConsumerChange, tag uint64) bool {
	log := c.changes
	if log == nil || !log.dirty {
		return false
	}
	b := log.startBatch(tag)
	c.recordedNext = c.state.Next

	dst.Stream, dst.Consumer = c.cfg.StreamID, c.cfg.ID
	dst.State = c.cursorRow()
	dst.Puts = dst.Puts[:0]
	dst.Deletes = dst.Deletes[:0]
	dst.Ranges = dst.Ranges[:0]
	for _, seq := range b.puts {
		if _, s := c.findPending(seq); s != nil {
			s.dirty, s.stored = false, true
			dst.Puts = append(dst.Puts, s.row())
		}
	}
	for _, row := range b.rows {
		if c.needsRow(&row) {
			dst.Puts = append(dst.Puts, row)
		}
	}
	if b.deleteBelow > 1 {
		dst.Ranges = append(dst.Ranges, [2]uint64{1, b.deleteBelow - 1})
	}
	c.takeDeletes(dst, b.deletes)
	for i := range log.held {
		if log.held[i].tag == 0 {
			log.held[i].tag = tag
		}
	}
	for i := range log.outbox {
		if log.outbox[i].tag == 0 {
			log.outbox[i].tag = tag
		}
	}
	return true
}

// startBatch moves the collected changes into a new batch in flight, and returns it. Further changes are collected in
// the slices of a spare batch.
func (l *changeLog) startBatch(tag uint64) changeBatch {
	var spare changeBatch
	if n := len(l.spare); n > 0 {
		spare = l.spare[n-1]
		l.spare = l.spare[:n-1]
	}
	b := changeBatch{
		tag: tag, puts: l.puts, deletes: l.deletes, settled: l.settled, rows: l.rows, deleteBelow: l.deleteBelow,
	}
	l.inFlight = append(l.inFlight, b)
	l.puts = spare.puts[:0]
	l.deletes = spare.deletes[:0]
	l.settled = spare.settled[:0]
	l.rows = spare.rows[:0]
	l.deleteBelow = 0
	l.dirty = false
	return b
}

// takeDeletes adds the rows to delete to dst. Those below every remaining row become one range, if there are at least
// RangeFrom.
func (c *Consumer) takeDeletes(dst *command.ConsumerChange, dels []uint64) {
	slices.Sort(dels)
	n, _ := slices.BinarySearch(dels, c.lowestRow())
	if n < RangeFrom {
		n = 0
	} else {
		dst.Ranges = append(dst.Ranges, [2]uint64{dels[0], dels[n-1]})
	}
	dst.Deletes = append(dst.Deletes, dels[n:]...)
}

// lowestRow returns a lower bound for the sequences of the consumer's rows.
func (c *Consumer) lowestRow() uint64 {
	low := c.state.Next
	if c.pending != nil && c.pending.count > 0 {
		low = min(low, c.pending.at(c.pending.lowest()).seq)
	}
	if r := c.sparse; r != nil {
		if len(r.exhausted) > 0 {
			low = min(low, r.exhausted[0])
		}
		if r.evictedUpTo > 0 {
			low = 0
		}
	}
	return low
}

// needsRow reports whether a row from putRow still describes its message, which may have been settled or removed since.
func (c *Consumer) needsRow(row *record.Pending) bool {
	if row.Kind == record.PendingSettled {
		return c.isAhead(row.Seq)
	}
	wasEvicted := c.sparse != nil && row.Seq <= c.sparse.evictedUpTo
	return c.isExhausted(row.Seq) || wasEvicted
}

func (s *slot) row() record.Pending {
	return record.Pending{
		Seq: s.seq, ConsumerSeq: s.firstConsumerSeq, Delivered: s.deliveredAt, Due: s.due,
		LastSeq: s.lastConsumerSeq, Count: s.deliveries, Kind: s.kind,
	}
}

// Applied reports that the envelope with the given tag, and so every earlier envelope, is applied on this node. It
// returns the replies and deliveries that waited for them.
func (c *Consumer) Applied(out []Action, tag uint64, now int64) []Action {
	log := c.changes
	if log == nil || c.closed {
		return out
	}
	n := 0
	for ; n < len(log.inFlight) && log.inFlight[n].tag <= tag; n++ {
		if len(log.spare) < cap(log.inFlight) {
			log.spare = append(log.spare, log.inFlight[n])
		}
	}
	if n == 0 {
		return out
	}
	log.inFlight = slices.Delete(log.inFlight, 0, n)
	n = 0
	for ; n < len(log.held) && log.held[n].tag != 0 && log.held[n].tag <= tag; n++ {
		out = append(out, Action{Kind: ActReply, To: log.held[n].to})
	}
	log.held = slices.Delete(log.held, 0, n)
	return c.releaseOutbox(out, tag, now)
}

// Failed reports that the envelope with the given tag, and so every later envelope, will never take effect. Their
// changes become part of the next TakeChange, and their ActSettle actions are repeated.
func (c *Consumer) Failed(out []Action, tag uint64) []Action {
	log := c.changes
	if log == nil || c.closed {
		return out
	}
	at := slices.IndexFunc(log.inFlight, func(b changeBatch) bool { return b.tag >= tag })
	if at < 0 {
		return out
	}
	log.dirty = true
	for _, b := range log.inFlight[at:] {
		for _, seq := range b.puts {
			if _, s := c.findPending(seq); s != nil {
				c.markSlotDirty(s)
			}
		}
		log.deletes = append(log.deletes, b.deletes...)
		log.rows = append(log.rows, b.rows...)
		log.deleteBelow = max(log.deleteBelow, b.deleteBelow)
		log.settled = append(log.settled, b.settled...)
		for _, seq := range b.settled {
			out = append(out, Action{Kind: ActSettle, Seq: seq})
		}
		log.spare = append(log.spare, b)
	}
	log.inFlight = slices.Delete(log.inFlight, at, len(log.inFlight))
	// Held replies and deliveries keep their tags. The next applied envelope has a higher tag and carries their
	// changes.
	return out
}

// confirmAck replies to a double ack: at once if all of the consumer's changes are applied, and otherwise when they
// are.
func (c *Consumer) confirmAck(out []Action, to string, now int64) []Action {
	if to == "" {
		return out
	}
	log := c.changes
	if log == nil || (!log.dirty && len(log.inFlight) == 0) {
		return append(out, Action{Kind: ActReply, To: to})
	}
	if len(log.held) >= c.limits.MaxHeld {
		log.droppedReplies++
		return out
	}
	a := heldReply{to: to, until: jsapi.After(now, c.limits.HoldTimeout)}
	if !log.dirty {
		a.tag = log.inFlight[len(log.inFlight)-1].tag
	}
	log.held = append(log.held, a)
	return out
}

// dropExpiredReplies drops the replies that have waited for Limits.HoldTimeout. Their clients have timed out by then.
func (c *Consumer) dropExpiredReplies(now int64) {
	log := c.changes
	if log == nil {
		return
	}
	n := 0
	for n < len(log.held) && log.held[n].until <= now {
		n++
	}
	log.held = slices.Delete(log.held, 0, n)
	log.droppedReplies += uint64(n)
}

// Held returns how many replies wait for a change to be applied.
func (c *Consumer) Held() int {
	if c.changes == nil {
		return 0
	}
	return len(c.changes.held)
}

// Unanswered returns how many double acks got no reply, because of Limits.MaxHeld or Limits.HoldTimeout.
func (c *Consumer) Unanswered() uint64 {
	if c.changes == nil {
		return 0
	}
	return c.changes.droppedReplies
}

// sendStatusInOrder sends a status, after any deliveries that wait for their record.
func (c *Consumer) sendStatusInOrder(out []Action, a Action) []Action {
	if c.changes == nil || len(c.changes.outbox) == 0 {
		return append(out, a)
	}
	log := c.changes
	tag := log.outbox[len(log.outbox)-1].tag
	log.outbox = append(log.outbox, delivery{to: a.To, status: a.Header, reply: a.Reply, tag: tag})
	return out
}

// releaseOutbox sends the deliveries and statuses that waited for the envelopes up to tag.
func (c *Consumer) releaseOutbox(out []Action, tag uint64, now int64) []Action {
	log := c.changes
	n := 0
	for ; n < len(log.outbox) && log.outbox[n].tag != 0 && log.outbox[n].tag <= tag; n++ {
		d := &log.outbox[n]
		log.unreleased -= d.size
		if d.status != nil {
			out = append(out, Action{Kind: ActStatus, To: d.to, Header: d.status, Reply: d.reply})
			continue
		}
		i, s := c.findPending(d.seq)
		if s == nil || s.lastConsumerSeq != d.consumerSeq {
			c.refundRequest(d.to)
			continue
		}
		m, ok := c.source.Message(d.seq)
		if !ok {
			c.dropPending(i)
			c.refundRequest(d.to)
			continue
		}
		// The ack wait starts now. The small shift is not worth another write of the row.
		s.due = jsapi.After(now, c.cfg.ackWaitAfter(s.deliveries))
		if d.cancelled || !c.hasSubscriber(d.to, d.origin, d.since) {
			c.takeBack(s, now) // the next request gets the message
			c.pending.requeue(i)
			c.ready = true
			continue
		}
		c.pending.schedule(i)
		d.msg = m
		out = append(out, d.toAction(d.to))
	}
	log.outbox = slices.Delete(log.outbox, 0, n)
	return out
}

// rejectAck replies to an ack with status 503, if it has a reply subject.
func rejectAck(out []Action, to string) []Action {
	if to == "" {
		return out
	}
	return append(out, statusAction(to, jsapi.StatusNoResponders))
}
