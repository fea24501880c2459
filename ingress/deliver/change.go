package deliver

import (
	"slices"

	"github.com/holdfast-mq/holdfast/ingress/jsapi"
	"github.com/holdfast-mq/holdfast/replication/command"
	"github.com/holdfast-mq/holdfast/storage/record"
)

// RangeFrom is from how many rows on a prefix of settled messages is deleted by
// one range instead of one by one.
const RangeFrom = 8

// changeLog is what is not applied yet: facts to hand over, those in flight, and
// what waits for them.
type changeLog struct {
	dirty       bool             // the cursor row differs
	puts        []uint64         // pending messages whose rows differ
	deletes     []uint64         // rows to delete
	settled     []uint64         // messages whose settling is not applied
	rows        []record.Pending // rows of messages that have no slot
	deleteBelow uint64           // all rows below go
	inFlight    []changeBatch    // handed over, oldest first
	spare       []changeBatch

	held   []heldReply
	outbox []delivery
	// unreleased is the size of the deliveries in outbox.
	unreleased     int
	droppedReplies uint64 // answers not given: too many, or too late
}

// changeBatch is what one envelope carries.
type changeBatch struct {
	tag                    uint64
	puts, deletes, settled []uint64
	rows                   []record.Pending
	deleteBelow            uint64
}

// heldReply is the reply to a double ack that waits until what it rests on is applied.
type heldReply struct {
	to    string
	tag   uint64 // 0 = not handed over yet
	until int64
}

// delivery is a delivery; in the outbox it waits for its record, and statuses
// behind it for their turn.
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
	since       int64 // when its request came
	tag         uint64
	status      []byte // not a delivery but a status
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

// markCursorDirty notes that the cursor row differs from what was handed over.
func (c *Consumer) markCursorDirty() {
	if !c.cfg.Volatile {
		c.ensureChanges().dirty = true
	}
}

// markSlotDirty notes that the row of a pending message differs.
func (c *Consumer) markSlotDirty(s *slot) {
	c.markCursorDirty()
	if !s.dirty {
		s.dirty = true
		c.changes.puts = append(c.changes.puts, s.seq)
	}
}

// deleteRow notes that the row of a sequence goes.
func (c *Consumer) deleteRow(seq uint64) {
	c.markCursorDirty()
	c.changes.deletes = append(c.changes.deletes, seq)
}

// putRow notes the row of a message without a slot.
func (c *Consumer) putRow(row *record.Pending) {
	c.markCursorDirty()
	c.changes.rows = append(c.changes.rows, *row)
}

// reportSettled tells the owner that this consumer does not need a message any more.
func (c *Consumer) reportSettled(out []Action, seq uint64) []Action {
	if !c.cfg.Settles {
		return out
	}
	if !c.cfg.Volatile {
		c.ensureChanges().settled = append(c.ensureChanges().settled, seq)
	}
	return append(out, Action{Kind: ActSettle, Seq: seq})
}

// TakeChange fills dst with everything that changed since the last call, as
// absolute rows, for the envelope named by tag; false if nothing did. Tags rise.
// Every tag ends in Applied or Failed.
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

// takeDeletes names the rows to delete: those below every row that stays as one range.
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

// lowestRow is a sequence that no row of the consumer is below.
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

// needsRow says that the row of a message without a slot is still wanted.
func (c *Consumer) needsRow(row *record.Pending) bool {
	if row.Kind == record.PendingSettled {
		return c.isAhead(row.Seq)
	}
	return c.isExhausted(row.Seq) || c.sparse != nil && row.Seq <= c.sparse.evictedUpTo
}

func (s *slot) row() record.Pending {
	return record.Pending{
		Seq: s.seq, ConsumerSeq: s.firstConsumerSeq, Delivered: s.deliveredAt, Due: s.due,
		LastSeq: s.lastConsumerSeq, Count: s.deliveries, Kind: s.kind,
	}
}

// Applied tells that the envelope of a tag, and so all before it, is applied
// here: what rests on it is released.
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

// Failed tells that the envelope of a tag, and so all after it, is and stays a
// no-op: what it carried is handed over again, and settled messages are told again.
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
	// What waits keeps its tag: the next one applied is above it, and carries it all.
	return out
}

// confirmAck answers a double ack: at once if everything this consumer knows is
// applied, otherwise when the last change of it is.
func (c *Consumer) confirmAck(out []Action, to string, now int64) []Action {
	if to == "" {
		return out
	}
	log := c.changes
	if log == nil || !log.dirty && len(log.inFlight) == 0 {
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

// dropExpiredReplies gives up on answers that waited too long; whoever asked has, too.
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

// Held is how many answers wait for a change to be applied.
func (c *Consumer) Held() int {
	if c.changes == nil {
		return 0
	}
	return len(c.changes.held)
}

// Unanswered is how many double acks got no answer because too many waited, or
// because it would have come too late.
func (c *Consumer) Unanswered() uint64 {
	if c.changes == nil {
		return 0
	}
	return c.changes.droppedReplies
}

// sendStatusInOrder sends a status to a request, after the deliveries that wait for their record.
func (c *Consumer) sendStatusInOrder(out []Action, a Action) []Action {
	if c.changes == nil || len(c.changes.outbox) == 0 {
		return append(out, a)
	}
	log := c.changes
	tag := log.outbox[len(log.outbox)-1].tag
	log.outbox = append(log.outbox, delivery{to: a.To, status: a.Header, reply: a.Reply, tag: tag})
	return out
}

// releaseOutbox sends what waited in the outbox for a tag.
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
		s.due = jsapi.After(now, c.cfg.ackWaitAfter(s.deliveries)) // not worth another record
		if d.cancelled || !c.hasSubscriber(d.to, d.origin, d.since) {
			c.takeBack(s, now) // for the next who asks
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

// rejectAck tells who acked a delivery that another one has replaced that it is not his any more.
func rejectAck(out []Action, to string) []Action {
	if to == "" {
		return out
	}
	return append(out, statusAction(to, jsapi.StatusNoResponders))
}
