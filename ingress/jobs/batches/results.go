package batches

import (
	"encoding/binary"
	"fmt"
	"iter"
	"slices"

	"github.com/holdfast-mq/holdfast/ingress/jobs"
	"github.com/holdfast-mq/holdfast/ingress/jobs/rowkind"
	"github.com/holdfast-mq/holdfast/ingress/jobs/steps"
	"github.com/holdfast-mq/holdfast/ingress/jsapi"
)

// MaxStandIns bounds the positions at which one job stands in for duplicates. Its end writes its result to each.
const MaxStandIns = 64

const (
	// maxCopiedResults bounds the bytes of those copies, which share one entry of the Raft log.
	maxCopiedResults = 16 << 20
	tooManyCopies    = jsapi.NotStoredPrefix + "its job stands in for several duplicates, whose results may have 16 MiB " +
		"together; return a reference"
)

// resultAt returns the rows of a result. They have a kind of their own, so that no search through the links reads them.
func (s *Set) resultAt(id, position uint64) steps.Blob {
	return steps.Blob{Rows: s.rows, Key: binary.BigEndian.AppendUint64(s.numberKey(rowkind.BatchResult, id), position)}
}

// At returns the job that already has the position of a publish, or 0.
func (s *Set) At(links jobs.Links) uint64 {
	if !links.Positioned {
		return 0
	}
	b, _ := s.readBatch(links.Batches[0].Name)
	return s.memberAt(&b, links.Position)
}

func (s *Set) memberAt(b *batch, position uint64) (seq uint64) {
	if b.flags&flagResults != 0 {
		if value, ok := s.rows.Get(s.tagKey(b.id, tagPosition, position)); ok {
			s.decodeNumbers(value, &seq)
		}
	}
	return seq
}

// assignPosition gives a position to a member. A redriven member takes it from its dead predecessor.
func (s *Set) assignPosition(name jobs.Name, position, seq uint64) {
	b, _ := s.readBatch(name)
	if s.memberAt(&b, position) != 0 {
		s.resultAt(b.id, position).Put(nil)
	}
	b.flags |= flagResults
	s.putTag(&b, tagPosition, position, s.encodeNumbers(seq))
	s.putBatch(&b)
}

// checkStandIn returns an error if an original cannot take one more position.
func (s *Set) checkStandIn(o *Original) *jsapi.Error {
	if len(slices.DeleteFunc(s.readTies(o.Seq), tie.isHold)) < MaxStandIns {
		return nil
	}
	return jsapi.ErrStoreFailed(fmt.Sprintf("the job duplicates job %d, which has reached the limit of %d positions taken "+
		"in this way: retry when it has ended, or use another %s", o.Seq, MaxStandIns, jsapi.HdrJobUnique))
}

// standIn gives the position of a duplicate to its original.
func (s *Set) standIn(links jobs.Links, o *Original) {
	name := links.Batches[0].Name
	s.assignPosition(name, links.Position, o.Seq)
	b, _ := s.readBatch(name)
	if o.Outcome == "" || o.Letter != 0 {
		s.putTies(o.Seq, append(s.readTies(o.Seq), tie{name: name, id: b.id, flags: tiePosition, position: links.Position}))
	}
	if o.Outcome != "" {
		s.putTag(&b, tagTied, o.Seq, nil)
		result := o.Result
		result.Seq, result.State = o.Seq, o.Outcome
		s.putResult(name, links.Position, &result)
	}
}

// ResultOf returns the part of a job's final info that a batch keeps.
func ResultOf(info *jsapi.JobInfo) jsapi.JobResult {
	r := jsapi.JobResult{
		Seq: info.Seq, State: info.State, Result: info.Result, ResultTruncated: info.ResultTruncated, Reason: info.Reason,
	}
	if n := len(info.Errors); n > 0 && info.State == jsapi.JobDead {
		r.Error, r.ErrorFields = info.Errors[n-1].Text, info.Errors[n-1].Fields
	}
	return r
}

// Conclude is called after the End of the job r.Seq. It keeps r at the job's positions, and releases the batches that
// the job holds. letter is the sequence of its dead letter, or 0.
func (s *Set) Conclude(links jobs.Links, r *jsapi.JobResult, letter uint64, now int64) {
	s.putResults(links, r)
	s.releaseTies(r.Seq, letter, now)
}

// ReplaceResult changes the result of a job that is done.
func (s *Set) ReplaceResult(links jobs.Links, r *jsapi.JobResult) { s.putResults(links, r) }

func (s *Set) putResults(links jobs.Links, r *jsapi.JobResult) {
	if links.Positioned {
		s.putResult(links.Batches[0].Name, links.Position, r)
	}
	copied := 0
	for _, t := range s.readTies(r.Seq) {
		if t.isHold() {
			continue
		}
		copied += len(r.Result)
		if copied > maxCopiedResults {
			r = new(*r)
			r.Result, r.ResultTruncated = []byte(tooManyCopies), true
		}
		s.putResult(t.name, t.position, r)
	}
}

// The flags of a result row.
const (
	resultTruncated = 1 << iota
	resultHasFields // the fields of a dead job's error take the place of the result
)

// storedStates returns the outcomes in the order of their stored numbers.
func storedStates() []jsapi.JobState {
	return []jsapi.JobState{jsapi.JobDone, jsapi.JobDead, jsapi.JobCancelled}
}

func (s *Set) putResult(name jobs.Name, position uint64, r *jsapi.JobResult) {
	b, _ := s.readBatch(name)
	if !b.hasResults() || s.memberAt(&b, position) != r.Seq {
		return
	}
	var flags uint64
	rest := r.Result
	if r.ResultTruncated {
		flags = resultTruncated
	}
	if r.ErrorFields != "" {
		flags, rest = resultHasFields, []byte(r.ErrorFields)
	}
	state := uint64(slices.Index(storedStates(), r.State))
	value := s.encodeNumbers(state, flags, uint64(len(r.Reason)), uint64(len(r.Error)))
	s.resultAt(b.id, position).Put(append(append(append(value, r.Reason...), r.Error...), rest...))
}

// HasResults reports whether a batch has positions or was declared empty, and still keeps its results.
func (s *Set) HasResults(name jobs.Name) bool {
	b, _ := s.readBatch(name)
	return b.hasResults()
}

// Results yields the results of a batch that HasResults, from a position on. The result of a pending member has no
// State.
func (s *Set) Results(name jobs.Name, from uint64) iter.Seq[jsapi.JobResult] {
	return func(yield func(jsapi.JobResult) bool) {
		b, _ := s.readBatch(name)
		for next := from; next <= jsapi.MaxJobPosition; next++ {
			tag := s.nextLink(b.id, roleTag, tagPosition|next)
			next = tag & tagValue
			if tag&^tagValue != tagPosition || !yield(s.readResult(&b, next)) {
				return
			}
		}
	}
}

func (s *Set) readResult(b *batch, position uint64) jsapi.JobResult {
	r := jsapi.JobResult{Position: position, Seq: s.memberAt(b, position)}
	value := s.resultAt(b.id, position).Get()
	if len(value) == 0 {
		if b.cancelled() && b.pending == 0 { // its stand-in was withdrawn
			r.State = jsapi.JobCancelled
		}
		return r
	}
	var state, flags, reason, text uint64
	value = s.decodeNumbers(value, &state, &flags, &reason, &text)
	if size := uint64(len(value)); state >= uint64(len(storedStates())) || reason > size || text > size-reason {
		s.markCorrupt()
		return r
	}
	r.State, r.ResultTruncated = storedStates()[state], flags&resultTruncated != 0
	r.Reason, r.Error = string(value[:reason]), string(value[reason:][:text])
	if rest := value[reason+text:]; flags&resultHasFields != 0 {
		r.ErrorFields = jsapi.ErrorFields(rest)
	} else if len(rest) > 0 {
		r.Result = rest
	}
	return r
}

// ShareResults lets the job next, which has no ties, read the same results as the stored job seq.
func (s *Set) ShareResults(seq, next uint64) {
	var shared []tie
	for _, t := range s.readTies(seq) {
		if b, ok := s.batchOf(t); ok && t.flags&tieResults != 0 {
			b.holders++
			b.readers++
			s.putBatch(&b)
			shared = append(shared, tie{name: t.name, id: t.id, flags: tieResults})
		}
	}
	if shared != nil {
		s.putTies(next, shared)
	}
}

// KeepsResultsFor reports whether a batch keeps its results for a stored job.
func (s *Set) KeepsResultsFor(seq uint64, name jobs.Name) bool {
	ties := s.readTies(seq)
	i := indexOfHold(ties, name)
	return i >= 0 && ties[i].flags&tieResults != 0 && s.HasResults(name)
}

// Erase removes the results of a job that has left the queue for good, which then read as cancelled. It also ends the job's
// claim on the results of its children, which its dead letter may have had.
func (s *Set) Erase(seq uint64, links jobs.Links) {
	s.putResults(links, &jsapi.JobResult{Seq: seq, State: jsapi.JobCancelled})
	if ties := s.readTies(seq); ties != nil {
		s.putTies(seq, s.stopReading(ties))
	}
}
