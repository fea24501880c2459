package jobqueue

import (
	"bytes"
	"encoding/binary"
	"slices"
	"time"

	"github.com/holdfast-mq/holdfast/ingress/plan"
)

// The outcomes of a coalesced enqueue are kept for at least one enqueuePeriod, and at most two.
const enqueuePeriod = int64(2 * time.Minute)

// periodSize is the size of an encoded period, which is a time divided by Enqueues.period.
const periodSize = 4

// Enqueues stores the outcomes of recent enqueues by their IDs, so that a repeat gets the same reply and stores
// nothing. Each has one row. The rows are grouped by period, and a period is deleted as one range. Another row lists the
// periods, so there is nothing in memory to reload after a plan rebuild.
type Enqueues struct {
	queue          *Queue
	period         int64
	listKind, kind byte   // of the rows
	key            []byte // scratch space
}

// Enqueues returns the argument of publish.NewCoalesced.
func (q *Queue) Enqueues() *Enqueues { return &q.enqueues }

func (e *Enqueues) readPeriods() []byte {
	list, _ := e.queue.rows.Get([]byte{e.listKind})
	return list
}

func (e *Enqueues) rowKey(period, id []byte) []byte {
	e.key = append(append(append(e.key[:0], e.kind), period...), id...)
	return e.key
}

// Get returns the outcomes that were stored under an ID.
func (e *Enqueues) Get(id []byte) (outcomes []byte, ok bool) {
	for period := range slices.Chunk(e.readPeriods(), periodSize) {
		outcomes, ok = e.queue.rows.Get(e.rowKey(period, id))
		if ok {
			break
		}
	}
	return outcomes, ok
}

// Put stores the outcomes of a message.
func (e *Enqueues) Put(id, outcomes []byte) {
	rows := e.queue.rows
	list := e.readPeriods()
	current := uint32(e.queue.now() / e.period)
	if len(list) == 0 || binary.BigEndian.Uint32(list[len(list)-periodSize:]) < current { // the clock may have gone back
		list = binary.BigEndian.AppendUint32(slices.Clone(list), current)
		rows.Put([]byte{e.listKind}, list)
		e.updateTimer()
	}
	rows.Put(e.rowKey(list[len(list)-periodSize:], id), outcomes)
}

// first returns the lowest ID from one on, or nil.
func (e *Enqueues) first(from []byte) (id []byte) {
	for period := range slices.Chunk(e.readPeriods(), periodSize) {
		end := binary.BigEndian.AppendUint32([]byte{e.kind}, binary.BigEndian.Uint32(period)+1)
		key, _, found := e.queue.rows.Seek(e.rowKey(period, from), end)
		if found && (id == nil || bytes.Compare(key[1+periodSize:], id) < 0) {
			id = key[1+periodSize:]
		}
	}
	return id
}

// deleteRange deletes the IDs with from ≤ ID < to.
func (e *Enqueues) deleteRange(from, to []byte) {
	for period := range slices.Chunk(e.readPeriods(), periodSize) {
		e.queue.rows.DeleteRange(slices.Clone(e.rowKey(period, from)), e.rowKey(period, to))
	}
}

// firstExpiry returns when the first of some periods may be deleted, or 0 if there is none.
func (e *Enqueues) firstExpiry(periods []byte) int64 {
	if len(periods) < periodSize {
		return 0
	}
	return (int64(binary.BigEndian.Uint32(periods)) + 2) * e.period
}

func (e *Enqueues) updateTimer() {
	if e.queue.canChange() { // otherwise SetUnloaded calls it, or the queue is gone
		e.queue.group.Timers.Set(e, e.firstExpiry(e.readPeriods()))
	}
}

// Due implements leader.Timer.
func (e *Enqueues) Due(int64) {
	if e.queue.canChange() {
		e.queue.submitBackgroundOp(&expireEnqueuesOp{enqueues: e})
	}
}

// expireEnqueuesOp deletes the oldest period.
type expireEnqueuesOp struct {
	plan.OpBase
	enqueues *Enqueues
}

// Plan implements plan.Op.
func (o *expireEnqueuesOp) Plan(p *plan.Planner) uint64 {
	e, q := o.enqueues, o.enqueues.queue
	if !q.canChange() {
		return 0
	}
	if rows, list := q.rows, e.readPeriods(); len(list) > 0 && e.firstExpiry(list) <= p.Now() {
		end := binary.BigEndian.AppendUint32([]byte{e.kind}, binary.BigEndian.Uint32(list)+1)
		rows.DeleteRange([]byte{e.kind}, end)
		list = list[periodSize:]
		if len(list) > 0 {
			rows.Put([]byte{e.listKind}, list)
		} else {
			rows.Delete([]byte{e.listKind})
		}
	}
	return q.stream.DependsOn()
}

// Done implements plan.Op.
func (o *expireEnqueuesOp) Done(*plan.Planner) { o.enqueues.updateTimer() }

// Fail implements plan.Op.
func (o *expireEnqueuesOp) Fail(bool) {}
