package api

import (
	"math/bits"

	"github.com/holdfast-mq/holdfast/ingress/jsapi"
	"github.com/holdfast-mq/holdfast/ingress/plan"
	"github.com/holdfast-mq/holdfast/storage/record"
)

// Purged hears what a purge does, for the consumers of the stream.
type Purged interface {
	// Hush is told of each message that goes, when that is planned.
	Hush(seq uint64)
	// Purged is told of the subject that was purged ("" for all) when that is applied.
	Purged(subject string)
}

// PurgeStep bounds the messages that one step of a purge removes, PurgeLook those
// that it looks at without removing them.
const (
	PurgeStep = 1024
	PurgeLook = 4096
)

// maxPurgeFilter bounds the filter of a purge, in bytes; no subject is that long.
const maxPurgeFilter = 16 << 10

// Slots gives each purge of a part of one stream that is under way a sweep row of its
// own. The zero Slots are all free.
type Slots struct{ used [plan.SweepPurges / 64]uint64 }

// reserveAny returns a kind of sweep that no other purge uses, 0 if there is none.
func (s *Slots) reserveAny() uint8 {
	for i, word := range s.used {
		if n := bits.TrailingZeros64(^word); n < 64 {
			s.used[i] |= 1 << n
			return plan.SweepPurge + uint8(i*64+n)
		}
	}
	return 0
}

func (s *Slots) reserveKind(kind uint8) {
	n := kind - plan.SweepPurge
	s.used[n/64] |= 1 << (n % 64)
}

func (s *Slots) releaseKind(kind uint8) {
	if kind != 0 {
		n := kind - plan.SweepPurge
		s.used[n/64] &^= 1 << (n % 64)
	}
}

// PurgeEnv is what a Purge works with.
type PurgeEnv struct {
	Find Lookup
	// Again submits the next step.
	Again func(plan.Op)
	Hear  Purged
	// Slots are those of the stream.
	Slots *Slots
	// Reply and Deadline say where and until when the call is answered, also by another leader.
	Reply    string
	Deadline int64
}

// Purge is STREAM.PURGE. All of a stream goes at once; a part of it in steps, each an
// operation, the answer after the last. From the first step on that leaves something to
// do a sweep row holds the purge, so that the next leader goes on and answers.
type Purge struct {
	op
	env        PurgeEnv
	subject    string
	keep       uint64
	beforeSeq  uint64 // sequence
	purged     uint64 // by steps that are applied
	stepPurged uint64 // by the step that is planned
	stepStart  uint64 // where the next step begins
	nextSeq    uint64
	upTo       uint64 // last sequence to look at; fixed by the first step
	started    bool   // a step is applied, so upTo is fixed
	upToRead   bool   // a long read has fixed upTo
	needsRead  bool   // the step that is planned needs that read first
	finder     plan.Finder
	awaitsRead bool // the next step waits for a long read
	hasMore    bool
	isRollup   bool // see NewRollup
	slot       uint8
	rowPlanned bool // the step that is planned wrote the row
	rowApplied bool // the applied state holds the row
}

// NewPurge returns the operation of a call, or answers it. That a purge of everything
// leaves dead rows is told by plan.Stream.TakeDead.
func NewPurge(c *Call, env PurgeEnv) *Purge {
	var req jsapi.PurgeRequest
	if e := jsapi.DecodeOptional(c.Body, &req); e != nil {
		c.Error(e)
		return nil
	}
	if req.Sequence > 0 && req.Keep > 0 || len(req.Subject) > maxPurgeFilter {
		c.Error(jsapi.NewError(jsapi.CodeBadRequest))
		return nil
	}
	if req.Subject == ">" {
		req.Subject = ""
	}
	o := &Purge{op: op{call: c}, env: env, subject: req.Subject, keep: req.Keep, beforeSeq: req.Sequence}
	o.setFilter()
	return o
}

func (o *Purge) setFilter() {
	o.finder.Wake = o.resumeAfterRead
	if o.subject != "" {
		o.finder.Filter([]string{o.subject}, 0)
	}
}

// ResumePurge returns the operation that goes on where the row of a sweep says.
func ResumePurge(c *Call, env PurgeEnv, slot uint8, at *plan.PurgeCursor) *Purge {
	env.Slots.reserveKind(slot)
	env.Reply, env.Deadline = at.Reply, at.Deadline
	o := &Purge{
		op: op{call: c}, env: env, subject: at.Filter, purged: at.Purged, stepStart: at.From, upTo: at.UpTo,
		started: true, slot: slot, rowApplied: true,
	}
	o.setFilter()
	return o
}

// Plan implements plan.Op.
func (o *Purge) Plan(p *plan.Planner) uint64 {
	o.err, o.stepPurged, o.hasMore, o.nextSeq, o.rowPlanned, o.needsRead = nil, 0, false, o.stepStart, false, false
	o.awaitsRead = false
	s, cfg := o.env.Find()
	switch {
	case s == nil:
		return o.planRejection(nil, jsapi.NewError(jsapi.CodeStreamNotFound))
	case o.rowApplied: // it was allowed when it began
	case cfg.Sealed:
		return o.planRejection(nil, jsapi.NewError(jsapi.CodeStreamSealed))
	case cfg.DenyPurge:
		return o.planRejection(nil, jsapi.NewError(jsapi.CodeStreamPurgeFailed, "stream purge not permitted"))
	case o.subject == "" && o.beforeSeq == 0 && o.keep == 0:
		o.stepPurged = s.PurgeAll()
		return p.Tick()
	}
	if o.slot == 0 {
		if o.slot = o.env.Slots.reserveAny(); o.slot == 0 {
			return o.planRejection(nil, jsapi.NewError(jsapi.CodeStreamTooManyRequests))
		}
	}
	if !o.started && !o.upToRead { // after a rebuild on other messages than before
		if o.needsRead = !s.TryRead(func(s *plan.Stream) { o.upTo = o.findUpTo(s) }); o.needsRead {
			return 0
		}
	}
	if !o.purgePrefix(s) {
		o.removeMatches(s)
	}
	return o.planSweepRow(p, s)
}

// purgePrefix removes a long prefix at once if little stays.
func (o *Purge) purgePrefix(s *plan.Stream) (done bool) {
	if o.subject == "" && o.upTo > s.State().FirstSeq+PurgeStep {
		o.stepPurged, done = s.PurgeBelow(o.upTo + 1)
	}
	return done
}

// removeMatches plans the removals of one step.
func (o *Purge) removeMatches(s *plan.Stream) {
	o.finder.Step()
	bytesBefore, limit := s.State().Bytes, s.StepLimit(PurgeStep)
	for skipped := 0; o.stepPurged < limit && skipped < PurgeLook && bytesBefore-s.State().Bytes < plan.StepBytes; {
		o.nextSeq = max(o.nextSeq, s.State().FirstSeq)
		if o.nextSeq > o.upTo {
			break
		}
		seq, ok := o.nextMatch(s)
		if !ok {
			break
		}
		if seq != 0 && seq <= o.upTo && s.RemoveOldest(seq) {
			o.env.Hear.Hush(seq)
			o.stepPurged++
		} else {
			skipped++
		}
	}
	if o.hasMore = o.nextSeq <= o.upTo; o.hasMore && o.stepPurged > 0 {
		o.finder.Prefetch(s, o.nextSeq, o.stepPurged)
	}
}

// planSweepRow plans the sweep row of what is left to do. A step that only looked writes none.
func (o *Purge) planSweepRow(p *plan.Planner, s *plan.Stream) uint64 {
	switch {
	case o.hasMore && o.stepPurged > 0:
		c := plan.PurgeCursor{
			Filter: o.subject, From: o.nextSeq, UpTo: o.upTo, Purged: o.purged + o.stepPurged,
			Reply: o.env.Reply, Deadline: o.env.Deadline,
		}
		s.PutSweep(o.slot, c.Encode())
		o.rowPlanned = true
	case !o.hasMore && o.rowApplied:
		s.EndSweep(o.slot)
	case o.stepPurged == 0:
		return s.Rests()
	}
	return p.Tick()
}

// nextMatch moves the cursor and returns the match that it has passed, 0 for none. ok is false if the search has used up
// this step.
func (o *Purge) nextMatch(s *plan.Stream) (seq uint64, ok bool) {
	var m *record.Message
	if last := s.Applied().LastSeq; o.nextSeq <= last {
		if m, o.nextSeq = o.finder.Next(s, o.nextSeq); m == nil {
			return 0, o.nextSeq > last
		}
		return m.Seq, true
	}
	m = s.Planned(o.nextSeq)
	o.nextSeq++
	if m == nil || o.subject != "" && !jsapi.SubjectMatches(o.subject, m.Subject) {
		return 0, true
	}
	return m.Seq, true
}

// findUpTo returns the last sequence that may go: 0 means none.
func (o *Purge) findUpTo(s *plan.Stream) uint64 {
	switch {
	case o.beforeSeq > 0:
		return min(o.beforeSeq-1, s.State().LastSeq)
	case o.keep > 0:
		return s.NthFromEnd(o.subject, o.keep)
	}
	return s.State().LastSeq
}

// Done implements plan.Op.
func (o *Purge) Done(*plan.Planner) {
	if o.err != nil {
		o.env.Slots.releaseKind(o.slot)
		o.call.Error(o.err)
		return
	}
	if o.needsRead {
		o.readUpTo()
		return
	}
	o.purged += o.stepPurged
	o.rowApplied = o.rowApplied || o.rowPlanned
	o.stepPurged, o.stepStart, o.started = 0, o.nextSeq, true
	if o.hasMore {
		if o.awaitsRead = o.finder.Waiting(); !o.awaitsRead {
			o.env.Again(o)
		}
		return
	}
	o.env.Slots.releaseKind(o.slot)
	o.env.Hear.Purged(o.subject)
	o.call.Answer(jsapi.PurgeResponse{
		Response: jsapi.NewResponse(o.call.Req.Verb), Success: true, Purged: o.purged,
	})
}

// readUpTo finds where the messages to keep begin, by a long read.
func (o *Purge) readUpTo() {
	s, _ := o.env.Find()
	if s == nil {
		o.env.Again(o) // which reports it
		return
	}
	var upTo uint64
	o.awaitsRead = true
	s.Read(&plan.Read{
		Run: func(s *plan.Stream) { upTo = s.AppliedNthFromEnd(o.subject, o.keep) },
		Done: func(err error) {
			o.upTo, o.upToRead = upTo, true
			o.resumeAfterRead(err)
		},
	})
}

// resumeAfterRead continues after a long read, unless the last step is still in flight.
func (o *Purge) resumeAfterRead(err error) {
	switch {
	case !o.awaitsRead:
	case err != nil:
		o.Fail(true)
	default:
		o.awaitsRead = false
		o.env.Again(o)
	}
}

// Fail implements plan.Op. A purge whose row is there, or may be, is answered by
// whoever finishes it.
func (o *Purge) Fail(certain bool) { //nolint:revive // the flag is what is known, not a choice
	if o.isRollup || !o.rowApplied && (certain || !o.rowPlanned) {
		o.call.Error(jsapi.NewError(jsapi.CodeClusterNotAvail))
	}
}
