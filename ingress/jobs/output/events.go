package output

import (
	"github.com/holdfast-mq/holdfast/ingress/jobs"
	"github.com/holdfast-mq/holdfast/ingress/jobs/journal"
	"github.com/holdfast-mq/holdfast/ingress/jobs/rowkind"
	"github.com/holdfast-mq/holdfast/storage/record"
)

// hdrKeys lists the keys of a job in its delivery. Clients already know to drop the headers with its prefix.
const hdrKeys = "Holdfast-Journal-Emitted"

// Deliver returns a job as it is delivered: m itself, or a copy with as many of its keys as fit.
func (s *Store) Deliver(m *record.Message, maxPayload func() int) *record.Message {
	h := s.readHead(m.Seq)
	if h == nil || h.keyBytes == 0 {
		return m
	}
	keys := s.keysOf(h).Get()
	count := min(len(keys), maxPayload()-len(m.Header)-len(m.Payload)-journal.DeliveryRoom) / keySize
	if count <= 0 {
		return m
	}
	return jobs.WithHeader(m, hdrKeys, string(keys[:count*keySize]))
}

// NoteLateAck is called when a run that has emitted lines finishes a job without its lease. It gives that job an output if
// it has none, which is then incomplete.
func (s *Store) NoteLateAck(seq uint64, now int64) { s.edit(seq, now).save() }

// NoteDeath voids the open scopes of a job that has died.
func (s *Store) NoteDeath(seq uint64, now int64) {
	s.change(seq, now, func(e *editor) {
		e.voidOpenScopes()
		e.flags &^= flagPending
	})
}

// End lists a job that has left the queue for NextEnded, unless it is listed already. letter is its dead letter, or 0.
func (s *Store) End(seq, letter uint64) {
	s.change(seq, 0, func(e *editor) {
		e.flags &^= flagPending
		if e.ended == 0 {
			s.lastEnded++
			e.ended = s.lastEnded
			s.rows.Put(rowKey(rowkind.OutputEnded, e.ended), appendNumbers(nil, &seq, &letter))
		}
	})
}

// Continue gives the output of the ended job from to the job seq, which a redrive has just made of it. If that output was
// removed, followers learn of the gap.
func (s *Store) Continue(from, seq uint64, now int64) {
	e := s.edit(from, now)
	if e.counted == 0 {
		e.last = e.nextPosition()
	}
	s.rows.Delete(rowKey(rowkind.OutputHead, from))
	s.rows.Delete(rowKey(rowkind.OutputEnded, e.ended))
	e.seq, e.ended = seq, 0
	e.save()
}

// StartOver voids the values of a job whose redrive has dropped its saved steps.
func (s *Store) StartOver(seq uint64, now int64) {
	s.change(seq, now, func(e *editor) {
		e.open = nil
		e.addLine(&Line{Type: typeVoid, All: true, From: e.roundStart + 1})
		e.beginRound()
	})
}

// Forget voids the lines of a step that will run again although it was saved.
func (s *Store) Forget(seq uint64, step string, now int64) {
	s.change(seq, now, func(e *editor) {
		e.closeScope(step)
		e.addLine(&Line{Type: typeVoid, Step: step, From: e.roundStart + 1})
	})
}
