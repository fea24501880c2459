package batches

import (
	"encoding/binary"
	"slices"

	"github.com/holdfast-mq/holdfast/ingress/jobs"
	"github.com/holdfast-mq/holdfast/ingress/jobs/rowkind"
)

// MaxHeld bounds the batches that one job holds. They share one row, and one step when the job ends.
const MaxHeld = 1000

// The flags of a tie. A tie without tiePosition is a hold: the batch is not forgotten while the job is stored.
const (
	tieChildren  = 1 << iota // the members are the job's children
	tieResults               // the batch keeps its results for the job, and then for its dead letter
	tiePosition              // the job stands in for a duplicate at a position
	tieAbandoned             // a redrive has restarted the job, so it no longer needs these children
)

// A tie is a relation of a job to a batch that the job's headers do not show. A job that becomes a dead letter keeps
// its ties for its redrive. Any other job that has ended keeps only tieChildren, so that a cancel still finds its
// descendants.
type tie struct {
	name                jobs.Name
	id, flags, position uint64
}

func (t tie) isHold() bool { return t.flags&tiePosition == 0 }

func (s *Set) readTies(seq uint64) (ties []tie) {
	if s.tied == 0 {
		return nil
	}
	for value, _ := s.rows.Get(s.numberKey(rowkind.BatchTies, seq)); len(value) > 0; {
		var t tie
		value = s.decodeNumbers(value, &t.id, &t.flags, &t.position)
		if len(value) < len(t.name) {
			s.markCorrupt()
			break
		}
		value = value[copy(t.name[:], value):]
		ties = append(ties, t)
	}
	return ties
}

// putTies replaces the ties of a job. An empty list deletes its row.
func (s *Set) putTies(seq uint64, ties []tie) {
	if s.tied == 0 && len(ties) == 0 {
		return
	}
	if _, ok := s.rows.Get(s.numberKey(rowkind.BatchTies, seq)); ok {
		s.rows.Delete(s.numberKey(rowkind.BatchTies, seq))
		s.tied--
	}
	var value []byte
	for _, t := range ties {
		value = binary.AppendUvarint(binary.AppendUvarint(value, t.id), t.flags)
		value = append(binary.AppendUvarint(value, t.position), t.name[:]...)
	}
	if value != nil {
		s.rows.Put(s.numberKey(rowkind.BatchTies, seq), value)
		s.tied++
	}
	s.saveState()
}

// batchOf returns the batch of a tie, unless that is forgotten.
func (s *Set) batchOf(t tie) (batch, bool) {
	b, ok := s.readBatch(t.name)
	return b, ok && b.id == t.id
}

func indexOfHold(ties []tie, name jobs.Name) int {
	return slices.IndexFunc(ties, func(t tie) bool { return t.name == name && t.isHold() })
}

// addHold adds flags to the hold of a stored job on a known batch.
func (s *Set) addHold(seq uint64, name jobs.Name, flags uint64) {
	ties := s.readTies(seq)
	i := indexOfHold(ties, name)
	if i >= 0 && flags&^ties[i].flags == 0 {
		return
	}
	b, _ := s.readBatch(name)
	if i < 0 {
		i = len(ties)
		ties = append(ties, tie{name: name, id: b.id})
		b.holders++
	}
	if flags&^ties[i].flags&tieResults != 0 {
		b.readers++
	}
	ties[i].flags |= flags
	s.putTies(seq, ties)
	s.putBatch(&b)
}

// holdsWith returns how many batches a job would hold if it also held the given batches.
func (s *Set) holdsWith(seq uint64, batches []jobs.Batch) (n int) {
	holds := slices.DeleteFunc(s.readTies(seq), func(t tie) bool { return !t.isHold() })
	for _, named := range batches {
		if indexOfHold(holds, named.Name) < 0 {
			n++
		}
	}
	return len(holds) + n
}

// releaseTies ends the holds of a job that has left the queue. letter is the sequence of its dead letter, or 0.
func (s *Set) releaseTies(seq, letter uint64, now int64) {
	ties := s.readTies(seq)
	if ties == nil {
		return
	}
	var left []tie
	for _, t := range ties {
		b, ok := s.batchOf(t)
		if !ok {
			continue
		}
		left = append(left, t)
		if letter != 0 || t.flags&tieChildren != 0 {
			s.putTag(&b, tagTied, seq, nil)
		}
		if t.isHold() {
			b.holders--
		}
		s.putMaybeIdle(&b, now)
		s.keepForLetter(t.name, letter)
	}
	if letter == 0 {
		left = s.stopReading(left)
	}
	s.putTies(seq, left)
}

// stopReading is called for a job that will not read results again. A closed batch drops its results with its last
// reader. It returns the ties that remain.
func (s *Set) stopReading(ties []tie) (left []tie) {
	for _, t := range ties {
		b, ok := s.batchOf(t)
		if ok && t.flags&tieResults != 0 {
			b.readers--
			if b.readers == 0 && b.closed() && b.hasResults() {
				b.flags |= flagDropped
				s.addTask(task{kind: taskDropResults, id: b.id, from: tagPosition})
			}
			s.putBatch(&b)
		}
		t.flags &= tieChildren
		if ok && t.flags != 0 {
			left = append(left, t)
		}
	}
	return left
}

// reviveTies passes the ties of a dead letter to the job that it has become.
func (s *Set) reviveTies(seq, next uint64) {
	ties := s.readTies(seq)
	if ties == nil {
		return
	}
	for _, t := range ties {
		switch b, ok := s.batchOf(t); {
		case !ok:
		case t.isHold():
			s.addHold(next, t.name, t.flags)
		case s.hasLink(b.id, Member, next):
			s.assignPosition(t.name, t.position, next)
			s.putTies(next, append(s.readTies(next), t))
		}
	}
	s.stopReading(ties)
	s.putTies(seq, nil)
}

// deleteTies deletes the ties between a job that has ended and the forgotten batch id.
func (s *Set) deleteTies(seq, id uint64) {
	if ties := s.readTies(seq); ties != nil {
		s.putTies(seq, slices.DeleteFunc(ties, func(t tie) bool { return t.id == id }))
	}
}
