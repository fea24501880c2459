package api

import (
	"github.com/holdfast-mq/holdfast/ingress/jsapi"
	"github.com/holdfast-mq/holdfast/ingress/plan"
	"github.com/holdfast-mq/holdfast/storage/record"
)

// Purged notifies the consumers of a stream of a purge.
type Purged interface {
	// Hush is called when the removal of a message is planned. Consumers then send no advisory for that removal.
	Hush(seq uint64)
	// Purged is called with the purged subject ("" for all) when the last step is applied.
	Purged(subject string)
}

// PurgeStep is the most messages that one step of a purge removes, and PurgeLook the most that it examines and keeps.
const (
	PurgeStep = 1024
	PurgeLook = 4096
)

// maxPurgeFilter bounds the filter of a purge, in bytes; no subject is that long.
const maxPurgeFilter = 16 << 10

// PurgeEnv connects a Purge to its stream and the engine.
type PurgeEnv struct {
	// Find returns the stream.
	Find Lookup
	// Again submits the operation to the planner for its next step.
	Again func(plan.Op)
	// Hear is notified of the removals.
	Hear Purged
	// Slots are those of the stream.
	Slots *Slots
	// Reply is the request's reply subject, and Deadline the time until which a reply is sent. Both are stored in the sweep
	// row, so that the next leader can reply.
	Reply    string
	Deadline int64
}

// Purge is the operation of a STREAM.PURGE. It purges a whole stream in one step. A partial purge takes bounded steps: Plan
// removes some messages, and Done submits the operation again, or replies after the last step. A step that removes messages
// and is not the last also writes a sweep row, from which the next leader can continue the purge and reply.
type Purge struct {
	op
	env PurgeEnv

	// The request.
	subject   string // the filter, or "" for all subjects
	keep      uint64 // the number of newest messages to keep, or 0
	beforeSeq uint64 // only messages below this sequence are removed; 0 for no bound
	isRollup  bool   // see NewRollup

	// The progress over all steps.
	finder     plan.Finder // searches the applied messages for the filter
	purged     uint64      // the messages removed by the applied steps
	stepStart  uint64      // the sequence after those that the applied steps have examined
	upTo       uint64      // the last sequence to examine
	started    bool        // a step is applied, so upTo is final
	upToRead   bool        // readUpTo has set upTo, so it is final
	awaitsRead bool        // the next step waits for a background read, of readUpTo or of the finder
	slot       uint8       // the kind of its sweep row, or 0 before it has one; see Slots
	rowApplied bool        // the sweep row is in the applied state

	// The step that is planned and not yet applied. Plan resets these.
	stepPurged uint64 // the messages that it removes
	nextSeq    uint64 // the next sequence to examine
	hasMore    bool   // another step must follow
	rowPlanned bool   // it writes the sweep row
	needsRead  bool   // it did nothing, because finding upTo needs a background read
}

// NewPurge returns the operation of a call. If the request is malformed, it replies with an error and returns nil. A purge
// of the whole stream leaves index rows behind, which plan.Stream.TakeDead reports for a later sweep.
func NewPurge(c *Call, env PurgeEnv) *Purge {
	var req jsapi.PurgeRequest
	if e := jsapi.DecodeOptional(c.Body, &req); e != nil {
		c.Error(e)
		return nil
	}
	conflicting := req.Sequence > 0 && req.Keep > 0
	if conflicting || len(req.Subject) > maxPurgeFilter {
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

// ResumePurge returns the operation that continues an earlier leader's purge from its sweep row, whose kind is slot.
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

// Plan implements plan.Op. It plans one step.
func (o *Purge) Plan(p *plan.Planner) uint64 {
	o.resetStep()
	s, cfg := o.env.Find()
	switch {
	case s == nil:
		return o.planRejection(nil, jsapi.NewError(jsapi.CodeStreamNotFound))
	case o.rowApplied: // the purge was allowed when it began
	case cfg.Sealed:
		return o.planRejection(nil, jsapi.NewError(jsapi.CodeStreamSealed))
	case cfg.DenyPurge:
		return o.planRejection(nil, jsapi.NewError(jsapi.CodeStreamPurgeFailed, "stream purge not permitted"))
	case o.subject == "" && o.beforeSeq == 0 && o.keep == 0:
		o.stepPurged = s.PurgeAll()
		return p.OpenEnvelope()
	}
	if o.slot == 0 {
		o.slot = o.env.Slots.reserveAny()
		if o.slot == 0 {
			return o.planRejection(nil, jsapi.NewError(jsapi.CodeStreamTooManyRequests))
		}
	}
	if !o.started && !o.upToRead { // computed in each Plan, because a rebuild may have changed the stream's messages
		found := s.TryRead(func(s *plan.Stream) { o.upTo = o.findUpTo(s) })
		if !found {
			o.needsRead = true
			return 0
		}
	}
	if !o.purgePrefix(s) {
		o.removeMatches(s)
	}
	return o.planSweepRow(p, s)
}

// resetStep discards the result of the previous Plan.
func (o *Purge) resetStep() {
	o.err = nil
	o.stepPurged = 0
	o.nextSeq = o.stepStart
	o.hasMore = false
	o.rowPlanned = false
	o.needsRead = false
	o.awaitsRead = false
}

// purgePrefix removes all messages up to upTo at once, and reports whether it did. That needs a purge without a filter that
// removes many messages and keeps few.
func (o *Purge) purgePrefix(s *plan.Stream) (done bool) {
	if o.subject == "" && o.upTo > s.State().FirstSeq+PurgeStep {
		o.stepPurged, done = s.PurgeBelow(o.upTo + 1)
	}
	return done
}

// removeMatches plans the removals of one step, and sets hasMore.
func (o *Purge) removeMatches(s *plan.Stream) {
	o.finder.Step()
	bytesBefore := s.State().Bytes
	limit := s.StepLimit(PurgeStep)
	skipped := 0
	for o.stepPurged < limit && skipped < PurgeLook && bytesBefore-s.State().Bytes < plan.StepBytes {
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
	o.hasMore = o.nextSeq <= o.upTo
	if o.hasMore && o.stepPurged > 0 {
		o.finder.Prefetch(s, o.nextSeq, o.stepPurged)
	}
}

// planSweepRow writes the sweep row if work remains, and deletes it after the last step. A step that removed nothing does
// not update it. The result is that of Plan.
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
	return p.OpenEnvelope()
}

// nextMatch advances nextSeq, and returns the sequence of the matching message that it has passed, or 0. ok is false if the
// search cannot continue in this step.
func (o *Purge) nextMatch(s *plan.Stream) (seq uint64, ok bool) {
	var m *record.Message
	if last := s.Applied().LastSeq; o.nextSeq <= last {
		m, o.nextSeq = o.finder.Next(s, o.nextSeq)
		if m == nil {
			return 0, o.nextSeq > last
		}
		return m.Seq, true
	}
	m = s.Planned(o.nextSeq) // the finder does not see the messages in flight
	o.nextSeq++
	if m == nil || (o.subject != "" && !jsapi.SubjectMatches(o.subject, m.Subject)) {
		return 0, true
	}
	return m.Seq, true
}

// findUpTo returns the last sequence that the purge may remove, or 0 if it removes none.
func (o *Purge) findUpTo(s *plan.Stream) uint64 {
	switch {
	case o.beforeSeq > 0:
		return min(o.beforeSeq-1, s.State().LastSeq)
	case o.keep > 0:
		return s.NthFromEnd(o.subject, o.keep)
	}
	return s.State().LastSeq
}

// Done implements plan.Op. It starts the next step, or replies after the last.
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
	o.stepPurged = 0
	o.stepStart = o.nextSeq
	o.started = true
	if o.hasMore {
		o.awaitsRead = o.finder.Waiting()
		if !o.awaitsRead {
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

// readUpTo is findUpTo in a background read, for a stream in which the messages to keep are expensive to find.
func (o *Purge) readUpTo() {
	s, _ := o.env.Find()
	if s == nil {
		o.env.Again(o) // Plan reports that the stream is gone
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

// resumeAfterRead submits the next step after a background read. If the previous step is still in flight, its Done does so.
func (o *Purge) resumeAfterRead(err error) {
	if !o.awaitsRead {
		return
	}
	if err != nil {
		o.Fail(true)
		return
	}
	o.awaitsRead = false
	o.env.Again(o)
}

// Fail implements plan.Op. It sends no reply if the sweep row is or may be stored, because the leader that finishes the
// purge replies. A rollup's publish is always notified.
func (o *Purge) Fail(certain bool) {
	mayBeCommitted := o.rowPlanned && !certain
	rowMayExist := o.rowApplied || mayBeCommitted
	if o.isRollup || !rowMayExist {
		o.call.Error(jsapi.NewError(jsapi.CodeClusterNotAvail))
	}
}
