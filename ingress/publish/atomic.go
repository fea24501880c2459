package publish

import (
	"fmt"

	"github.com/holdfast-mq/holdfast/ingress/internal/jobqueue/jobs"
	"github.com/holdfast-mq/holdfast/ingress/jsapi"
	"github.com/holdfast-mq/holdfast/ingress/plan"
)

// Atomic is the commit of an atomic batch. It checks every message before it stores the first, because a plan cannot be
// undone, and stores them all in one envelope.
type Atomic struct {
	Op // has no message; it holds the reply

	id      string
	members []*Op
	stored  bool // by the last Plan
	rollups int  // that continue after the envelope
}

// NewAtomic returns the operation that stores members, which have joined the batch id. commit is the last of them, or
// a later message that only ends the batch. The caller sets Size.
func NewAtomic(id string, members []*Op, commit *Op) *Atomic {
	a := &Atomic{id: id, members: members, Op: Op{
		OpBase: commit.OpBase, target: commit.target, out: commit.out, reply: commit.reply, h: commit.h,
		level: jsapi.LevelQuorum, replied: commit.reply == "" || commit.target.Config.NoAck,
	}}
	if last := members[len(members)-1]; last != commit {
		last.header = jsapi.HeaderSet(last.header, jsapi.HdrBatchCommit, "1")
	}
	for _, o := range members {
		o.target = a.target // the stream may have been loaded again
		if len(o.h.MsgID) > 0 {
			a.h = o.h // Fail must know that an earlier copy may be stored
		}
	}
	return a
}

// Plan implements plan.Op.
func (a *Atomic) Plan(p *plan.Planner) uint64 {
	a.Unplan()
	a.unplanMembers()
	s, err := p.Open(a.target.ID)
	if err != nil {
		a.err = jsapi.NewError(jsapi.CodeStreamNotFound)
		return 0
	}
	if a.err = a.check(s); a.err != nil {
		a.noteRejected()
		a.unplanMembers()
		return s.Rests()
	}
	for _, o := range a.members {
		o.commit(p, s)
		o.cancelSchedule(s)
	}
	a.ack.Seq, a.ack.BatchID, a.ack.BatchSize = s.State().LastSeq, a.id, len(a.members)
	a.planned, a.stored = true, true
	return p.Tick()
}

func (a *Atomic) unplanMembers() {
	a.stored = false
	for _, o := range a.members {
		o.Unplan()
	}
}

// check returns why the batch cannot be stored. Otherwise it has reserved all that storing needs.
func (a *Atomic) check(s *plan.Stream) *jsapi.Error {
	t := a.target
	if a.shed {
		return jsapi.NewError(jsapi.CodeStreamTooManyRequests)
	}
	if !t.Config.AllowAtomic {
		return jsapi.NewError(jsapi.CodeAtomicPublishDisabled)
	}
	v := newPreview(t, s)
	for _, o := range a.members {
		if err := v.add(o); err != nil {
			return err
		}
	}
	if m := t.members(); m != nil {
		if err := m.CheckAtomic(a.asJobs()); err != nil {
			return err
		}
	}
	if !a.planned { // otherwise it has passed the quotas before
		if err := t.admit(s, v.bytes); err != nil {
			return err
		}
	}
	for i, o := range a.members {
		if len(o.h.Rollup) > 0 && !o.reserveRollup(s, s.NextSeq()+uint64(i)) {
			return o.err
		}
	}
	return nil
}

// Done implements plan.Op. The reply follows the last step of every rollup.
func (a *Atomic) Done(p *plan.Planner) {
	a.target.countRejected(len(a.members), a.members[0].subject, a.err)
	a.rollups = 1
	if a.stored {
		for _, o := range a.members {
			if o.rollup != nil {
				a.rollups++
				o.replied, o.out = false, rollupEnd{a}
			}
			o.Done(p)
		}
	}
	if a.unacked != nil {
		*a.unacked--
	}
	a.endRollup()
}

func (a *Atomic) endRollup() {
	if a.rollups--; a.rollups == 0 {
		a.answer()
	}
}

// rollupEnd takes the place of the client for a member whose rollup has more steps.
type rollupEnd struct{ batch *Atomic }

func (r rollupEnd) Reply(string, []byte, []byte)          { r.batch.endRollup() }
func (rollupEnd) Provisional(string, []byte, []byte) bool { return false }

// A preview is what the accepted messages of an atomic batch will add to the planned state. It leaves out what limits and
// rollups will remove, as JetStream does. Removals make no later message invalid.
type preview struct {
	target *Target
	s      *plan.Stream

	messages, bytes         uint64
	replaced, replacedBytes uint64 // of the jobs that Holdfast-Replace will remove
	subjects                map[string]previewSubject
	ids                     map[string]struct{}
	names                   map[jobs.Name]uint64 // the unique names and IDs of jobs, with their place in the batch
	admitLinks              func(subject string, header []byte) *jsapi.Error
}

type previewSubject struct {
	count uint64
	last  *Op
}

func newPreview(t *Target, s *plan.Stream) *preview {
	v := &preview{
		target: t, s: s,
		subjects: make(map[string]previewSubject), ids: make(map[string]struct{}), names: make(map[jobs.Name]uint64),
	}
	if t.jobs != nil && t.jobs.preview != nil && t.jobs.rules.History {
		v.admitLinks = t.jobs.preview()
	}
	return v
}

// add checks the next message, in the order that JetStream has for batches.
func (v *preview) add(o *Op) *jsapi.Error {
	if len(o.h.ExpectedLastMsgID) > 0 {
		return jsapi.NewError(jsapi.CodeAtomicPublishUnsupportedHeaderBatch, jsapi.HdrExpectedLastMsgID)
	}
	if err := o.checkMessage(); err != nil {
		return err
	}
	for _, check := range [...]func(*preview, *Op) *jsapi.Error{
		(*preview).checkIdentity, (*preview).checkCounter, (*preview).checkExpected, (*preview).checkSchedule,
		(*preview).checkRollup, (*preview).checkJob, (*preview).takeRoom,
	} {
		if err := check(v, o); err != nil {
			return err
		}
	}
	return nil
}

func (v *preview) checkIdentity(o *Op) *jsapi.Error {
	if _, err := jsapi.ParseTTL(o.h.TTL); err != nil {
		if !v.target.Config.AllowMsgTTL {
			return jsapi.NewError(jsapi.CodeMessageTTLDisabled)
		}
		return err
	}
	if len(o.h.MsgID) > 0 {
		id := o.dedupKey()
		if _, repeated := v.ids[id]; repeated || o.duplicate(v.s) {
			return jsapi.NewError(jsapi.CodeAtomicPublishContainsDuplicateMessage)
		}
		v.ids[id] = struct{}{}
	}
	if o.h.StreamSource != nil {
		return jsapi.NewError(jsapi.CodeMessageSourceHdrNotAllowed)
	}
	return nil
}

func (v *preview) checkCounter(o *Op) *jsapi.Error {
	if !v.target.Config.AllowMsgCounter {
		return nil
	}
	if last := v.subjects[o.subject].last; last != nil {
		return o.increment(last.message())
	}
	return o.increment(lastMessage(v.s, o.subject))
}

// checkExpected allows only conditions on the state before the batch.
func (v *preview) checkExpected(o *Op) *jsapi.Error {
	if want, ok := o.h.ExpectedLastSeq(); ok {
		if last := v.s.State().LastSeq + v.messages; want != last {
			return jsapi.ErrWrongLastSequence(last)
		}
		if v.messages > 0 {
			return jsapi.NewError(jsapi.CodeStreamWrongLastSequenceConstant)
		}
	}
	if _, ok := o.h.ExpectedLastSubjectSeq(); ok && v.subjects[o.expectedSubject()].count > 0 {
		return jsapi.NewError(jsapi.CodeStreamWrongLastSequenceConstant)
	}
	return o.checkExpected(v.s)
}

func (v *preview) checkSchedule(o *Op) *jsapi.Error {
	if err := o.checkSchedule(v.s); err != nil {
		return err
	}
	if last := v.subjects[string(o.h.Scheduler)].last; last != nil && len(last.h.Schedule) == 0 {
		return dialectOf(v.target.Config).Error(jsapi.CodeMessageSchedulesSchedulerInvalid,
			"the batch has a job on %.64q: set %s to the subject of a schedule", o.h.Scheduler, jsapi.HdrScheduler)
	}
	return nil
}

// checkRollup rejects a rollup that would remove an earlier message of the batch.
func (v *preview) checkRollup(o *Op) *jsapi.Error {
	if err := o.checkLate(v.s); err != nil {
		return err
	}
	switch kind, _ := o.h.RollupKind(); {
	case kind == jsapi.RollupSubject && v.subjects[o.subject].count > 0, kind == jsapi.RollupAll && v.messages > 0:
		return jsapi.NewError(jsapi.CodeStreamRollupFailed, "batch rollup "+kind+" invalid")
	}
	return nil
}

// checkJob rejects a duplicate job like a duplicate Nats-Msg-Id: a batch is stored whole, and a retried one only once.
func (v *preview) checkJob(o *Op) *jsapi.Error {
	t, place := v.target, v.messages+1
	if t.jobs == nil {
		return nil
	}
	reject := func(code jsapi.ErrCode, problem string) *jsapi.Error {
		return jsapi.WithText(code, fmt.Sprintf("message %d of the atomic batch: %s", place, problem))
	}
	const duplicate = jsapi.CodeAtomicPublishContainsDuplicateMessage
	if o.identifyJob(v.s); o.err != nil {
		return reject(o.err.ErrCode, o.err.Description)
	}
	if o.ack.Duplicate {
		return reject(duplicate, fmt.Sprintf("it duplicates job %d, so the batch was not stored", o.ack.Seq))
	}
	unique, _ := t.jobs.rules.Check(o.subject, o.header, v.s.NextTime()-v.s.Timeline().Ahead())
	for _, name := range [...]jobs.Name{unique, t.idOf(o.subject, o.header)} {
		if earlier, repeated := v.names[name]; repeated {
			return reject(duplicate, fmt.Sprintf("it has the %s or %s of message %d; remove one of them",
				jsapi.HdrJobUnique, jsapi.HdrJobID, earlier))
		}
		if name != (jobs.Name{}) {
			v.names[name] = place
		}
	}
	if v.admitLinks != nil {
		if err := v.admitLinks(o.subject, o.header); err != nil {
			return reject(err.ErrCode, err.Description)
		}
	}
	return nil
}

// takeRoom enters a valid message, and rejects it if a stream with discard new is then over a limit.
func (v *preview) takeRoom(o *Op) *jsapi.Error {
	subject := previewSubject{count: v.subjects[o.subject].count + 1, last: o}
	v.subjects[o.subject] = subject
	v.messages++
	v.bytes += plan.StoredSize(o.subject, o.header, o.payload)
	if o.replaced != 0 {
		v.replaced++
		v.replacedBytes += o.replacedSize(v.s)
	}
	switch cfg, state := v.target.Config, v.s.State(); {
	case cfg.Discard != jsapi.DiscardNew:
	case cfg.MaxMsgs > 0 && state.Messages+v.messages > uint64(cfg.MaxMsgs)+v.replaced:
		return jsapi.ErrStoreFailed(jsapi.TextMaxMsgs)
	case cfg.MaxBytes > 0 && state.Bytes+v.bytes > uint64(cfg.MaxBytes)+v.replacedBytes:
		return jsapi.ErrStoreFailed(jsapi.TextMaxBytes)
	case cfg.DiscardNewPer && cfg.MaxMsgsPer > 0 && o.replaced == 0 && len(o.h.Rollup) == 0 &&
		v.s.SubjectStat(o.subject).Count+subject.count > uint64(cfg.MaxMsgsPer):
		return jsapi.ErrStoreFailed(jsapi.TextMaxMsgsPerSubject)
	}
	return nil
}
