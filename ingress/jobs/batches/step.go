package batches

import (
	"bytes"
	"encoding/binary"
	"time"

	"github.com/holdfast-mq/holdfast/ingress/jobs"
	"github.com/holdfast-mq/holdfast/ingress/jobs/rowkind"
)

// MaxStep bounds the links and batches that one Step visits.
const MaxStep = 128

// maxQueuedTasks is the number of tasks at which forgetting pauses. Each forgotten batch adds one, and a release must not
// queue behind all of those.
const maxQueuedTasks = MaxStep / 4

// Verdict is the action that Step asks the owner to take on a job.
type Verdict uint8

// The verdicts.
const (
	// Release lets the job run once its own delay is over.
	Release Verdict = iota
	// Resume lets the job run now. Its step is over.
	Resume
	// Kill makes the job dead. Status has the cause.
	Kill
	// Cancel removes the job. It may have left the queue already.
	Cancel
	// CancelDescendant is Cancel for a job whose own descendants are being cancelled by a Cascade. See Keeper.
	CancelDescendant
)

// The kinds of task.
const (
	taskDecide        = iota // decide the waits that include the batch
	taskCancel               // cancel its members
	taskUnlinkMembers        // delete the links of a forgotten batch
	taskUnlinkWaiters
	taskDecideOne  // decide the wait of one job, whose sequence is in from
	taskUnlinkTags // precedes taskUnlinkMembers
	taskCancelTree // cancel the members and their children
	taskDropResults
	taskMarkHandled    // mark the batches of the members' children
	taskCascade        // cancel the members and their descendants for a root
	taskCascadeEarlier // continue a cascade with the batches that the job with the sequence id held before its restarts
)

// task is the value of a task row. The task works on the links of the batch id, starting at the sequence from. Only the
// tasks of a cascade have a root.
type task struct {
	cascade
	kind, id, from uint64
}

func (t *task) role() Role {
	switch t.kind {
	case taskDecide, taskUnlinkWaiters:
		return Waiter
	case taskUnlinkTags, taskDropResults:
		return roleTag
	}
	return Member
}

func (s *Set) addTask(t task) {
	value := appendExtended(appendExtended(s.encodeNumbers(t.kind, t.id, t.from), t.root), t.keeper)
	s.rows.Put(s.numberKey(rowkind.BatchTask, s.nextTask), value)
	s.nextTask++
	s.saveState()
}

// Deadline returns when Step has work to do, or jobs.Never. It is 1 if there is some now. It reads no rows.
func (s *Set) Deadline() int64 {
	const second = int64(time.Second)
	switch {
	case s.Paused:
		return jobs.Never
	case s.HasTasks():
		return 1
	case s.idle == 0:
		return jobs.Never
	}
	return (s.ageFrom(s.idleFloor) + int64(s.Keep) + second - 1) / second * second // so that one step forgets many
}

// An Apply carries out a verdict, and may call the Set. It returns false if the rest must wait for the next step.
type Apply func(seq uint64, v Verdict) (more bool)

// Step forgets the batches that have been idle for Keep, and works on the tasks in turn.
func (s *Set) Step(now int64, apply Apply) {
	if s.Paused {
		return
	}
	left := MaxStep
	for limit := now - int64(s.Keep); left > MaxStep/2 && s.mayForget(limit); left-- {
		s.visitIdle(limit, now)
	}
	for left > 0 && s.firstTask != s.nextTask && s.err == nil {
		var t task
		value, _ := s.rows.Get(s.numberKey(rowkind.BatchTask, s.firstTask))
		value = s.decodeNumbers(value, &t.kind, &t.id, &t.from)
		for _, optional := range []*uint64{&t.root, &t.keeper} {
			if len(value) > 0 {
				value = s.decodeNumbers(value, optional)
			}
		}
		var finished bool
		left, finished = s.advanceTask(&t, left, now, apply)
		if !finished {
			s.addTask(t)
		}
		s.rows.Delete(s.numberKey(rowkind.BatchTask, s.firstTask))
		s.firstTask++
		s.saveState()
	}
}

// ageFrom returns the time from which Keep counts for a batch that became idle at the given time.
func (s *Set) ageFrom(idleSince uint64) int64 {
	if s.env.AgeFrom == nil {
		return int64(idleSince)
	}
	return s.env.AgeFrom(int64(idleSince))
}

func (s *Set) mayForget(limit int64) bool {
	return s.idle > 0 && s.ageFrom(s.idleFloor) <= limit && s.nextTask-s.firstTask < maxQueuedTasks && s.err == nil
}

// advanceTask works on a task for at most budget links, and returns the remaining budget.
//
//nolint:cyclop // one case per kind of task
func (s *Set) advanceTask(t *task, budget int, now int64, apply Apply) (left int, finished bool) {
	if t.root != 0 {
		return s.continueCascade(t, budget, now, apply)
	}
	if t.kind == taskDecideOne {
		if !s.decideWait(t.from, now, apply) {
			return 0, true
		}
		return budget - 1, true
	}
	for left = budget; left > 0; left-- {
		role := t.role()
		seq := s.nextLink(t.id, role, t.from)
		t.from = seq + 1
		more := true
		switch {
		case seq == 0 && t.kind == taskUnlinkTags:
			t.kind = taskUnlinkMembers
		case seq == 0 && t.kind == taskUnlinkMembers:
			t.kind = taskUnlinkWaiters
		case seq == 0, t.kind == taskDropResults && seq&^tagValue != tagPosition:
			return left - 1, true
		case t.kind == taskDropResults:
			s.resultAt(t.id, seq&tagValue).Put(nil)
		case t.kind == taskCancelTree:
			if standsIn := s.withdrawStandIn(t.id, seq, now); !s.spares(cascade{}, seq, standsIn) {
				left -= s.CancelChildren(seq)
				more = apply(seq, Cancel)
			}
		case t.kind == taskMarkHandled:
			left -= s.markBelowMember(seq)
		case t.kind == taskDecide:
			more = s.decideWait(seq, now, apply)
		case t.kind == taskCancel:
			more = s.withdrawStandIn(t.id, seq, now) || apply(seq, Cancel)
		default:
			s.deleteLink(t.id, role, seq)
		}
		if !more {
			break
		}
	}
	return 0, false
}

func (s *Set) deleteLink(id uint64, role Role, seq uint64) {
	if s.joined > 0 && role == Member {
		if link, _ := s.rows.Get(s.linkKey(id, role, seq)); bytes.Equal(link, []byte{linkDead}) {
			s.putJoined(seq, nil)
		}
	}
	switch tag, value := seq&^tagValue, seq&tagValue; {
	case role != roleTag:
	case tag == tagPosition:
		s.resultAt(id, value).Put(nil)
	case tag == tagTied:
		s.deleteTies(value, id)
	case tag == tagLetter:
		if s.CameBack(value) {
			s.rows.Delete(s.numberKey(rowkind.BatchCameBack, value))
		}
	case tag == tagEarlier:
		s.rows.Delete(s.pairKey(rowkind.BatchEarlier, value, id))
	}
	s.rows.Delete(s.linkKey(id, role, seq))
}

// decideWait ends the wait of a job if none of its batches has a pending member.
func (s *Set) decideWait(seq uint64, now int64, apply Apply) (more bool) {
	w, ok := s.readWait(seq)
	if !ok || w.flags&waitOver != 0 {
		return true
	}
	verdict := Release
	switch status := s.evaluateWait(w); {
	case status == Waiting:
		return true
	case status == Failed:
		w.flags |= waitFailed
		verdict = Kill
	case w.flags&waitStep != 0:
		verdict = Resume
	}
	s.endWait(seq, w, now)
	return apply(seq, verdict)
}

// visitIdle handles the oldest idle row, unless it is later than limit: it forgets the batch if that is still idle. A
// batch that is used again keeps its outdated row until this visit. Otherwise a batch whose members end as fast as they
// arrive would write a row for each.
func (s *Set) visitIdle(limit, now int64) {
	defer s.saveState()
	key, _, ok := s.rows.Seek(s.numberKey(rowkind.BatchIdle, s.idleFloor), []byte{rowkind.BatchIdle + 1})
	if !ok || len(key) != 1+8+len(jobs.Name{}) {
		s.markCorrupt()
		return
	}
	s.idleFloor = binary.BigEndian.Uint64(key[1:])
	if s.ageFrom(s.idleFloor) > limit {
		return
	}
	name := jobs.Name(key[1+8:])
	b, _ := s.readBatch(name)
	if b.letter != 0 && b.isIdle() && s.ageFrom(b.idleSince) <= limit {
		if !s.env.HasLetter(b.letter) { // the next visit checks the batch's next letter
			b.letter = s.nextLetter(&b)
			s.putBatch(&b)
			return
		}
		b.idleSince = uint64(now)
	}
	s.rows.Delete(s.idleKey(int64(s.idleFloor), name))
	s.idle--
	b.flags &^= flagListed
	switch {
	case !b.isIdle():
		s.putBatch(&b)
	case s.ageFrom(b.idleSince) > limit:
		s.listIdle(&b)
		s.putBatch(&b)
	default:
		s.forgetBatch(&b)
	}
}

func (s *Set) forgetBatch(b *batch) {
	s.rows.Delete(s.batchKey(b.name))
	s.rejected -= b.rejected
	if b.flags&flagEmpty != 0 {
		s.empty--
	} else {
		s.batches--
	}
	t := task{kind: taskUnlinkMembers, id: b.id}
	if b.flags&flagTags != 0 {
		t.kind = taskUnlinkTags
	}
	s.addTask(t)
}
