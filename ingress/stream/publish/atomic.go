package publish

import (
	"fmt"

	"github.com/holdfast-mq/holdfast/ingress/jobs"
	"github.com/holdfast-mq/holdfast/ingress/jsapi"
	"github.com/holdfast-mq/holdfast/ingress/plan"
)

// Atomic is the operation that stores an atomic batch once the client has sent its commit message. It checks every message
// before it plans the first, because a planned change cannot be undone, and then stores them all in one envelope.
type Atomic struct {
	Op // has no message of its own; it holds the batch's outcome and sends the reply

	id             string
	messages       []*Op
	stored         bool // the last Plan stored the batch
	pendingRollups int  // the rollups that must end before the reply, plus one until Done returns
}

// NewAtomic returns the operation that stores messages, which have joined the batch id. commit is the last of them, or
// a later message that only ends the batch. The caller sets Size.
func NewAtomic(id string, messages []*Op, commit *Op) *Atomic {
	a := &Atomic{id: id, messages: messages, Op: Op{
		OpBase: commit.OpBase, target: commit.target, parsed: commit.parsed,
		replier: commit.replier, replySubject: commit.replySubject,
		level: jsapi.LevelQuorum, replied: commit.replySubject == "" || commit.target.Config.NoAck,
	}}
	if last := messages[len(messages)-1]; last != commit { // commit is not stored, so the last message marks the batch's end
		last.header = jsapi.HeaderSet(last.header, jsapi.HdrBatchCommit, "1")
	}
	for _, o := range messages {
		o.target = a.target // the stream may have been loaded again
		if len(o.parsed.MsgID) > 0 {
			a.parsed = o.parsed // Fail must know that an earlier copy may be stored
		}
	}
	return a
}

// Plan implements plan.Op.
func (a *Atomic) Plan(p *plan.Planner) uint64 {
	a.Unplan()
	a.unplanMessages()
	s, err := p.Open(a.target.ID)
	if err != nil {
		a.err = jsapi.NewError(jsapi.CodeStreamNotFound)
		return noEnvelope
	}
	a.err = a.checkAndReserve(s)
	if a.err != nil {
		a.reportRejectedMembers()
		a.unplanMessages()
		return envelopeOfLastChange(s)
	}
	for _, o := range a.messages {
		o.planMessage(p, s)
		o.cancelSchedule(s)
	}
	a.ack.Seq = s.State().LastSeq
	a.ack.BatchID = a.id
	a.ack.BatchSize = len(a.messages)
	a.wasPlanned, a.stored = true, true
	return p.OpenEnvelope()
}

func (a *Atomic) unplanMessages() {
	a.stored = false
	for _, o := range a.messages {
		o.Unplan()
	}
}

// checkAndReserve returns an error if the batch cannot be stored. Otherwise it has charged the quotas and reserved the
// rollups, so that storing cannot fail.
func (a *Atomic) checkAndReserve(s *plan.Stream) *jsapi.Error {
	t := a.target
	if a.shed {
		return jsapi.NewError(jsapi.CodeStreamTooManyRequests)
	}
	if !t.Config.AllowAtomic {
		return jsapi.NewError(jsapi.CodeAtomicPublishDisabled)
	}
	v := newBatchPreview(t, s)
	for _, o := range a.messages {
		if err := v.checkAndAdd(o); err != nil {
			return err
		}
	}
	if m := t.batchMembers(); m != nil {
		if err := m.CheckAtomic(a.asJobs()); err != nil {
			return err
		}
	}
	if !a.wasPlanned { // otherwise it has passed the quotas before
		if err := t.admitBatchBytes(s, v.bytes); err != nil {
			return err
		}
	}
	for i, o := range a.messages {
		if len(o.parsed.Rollup) > 0 && !o.reserveRollup(s, s.NextSeq()+uint64(i)) {
			return o.err
		}
	}
	return nil
}

// Done implements plan.Op. The reply follows the last step of every rollup.
func (a *Atomic) Done(p *plan.Planner) {
	a.target.countRejected(len(a.messages), a.messages[0].subject, a.err)
	a.pendingRollups = 1
	if a.stored {
		for _, o := range a.messages {
			if o.rollup != nil {
				a.pendingRollups++
				o.replied = false
				o.replier = rollupEnd{a}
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
	a.pendingRollups--
	if a.pendingRollups == 0 {
		a.sendReply()
	}
}

// rollupEnd is the Replier of a message whose rollup runs in steps. It turns the message's reply into a call of endRollup.
type rollupEnd struct{ batch *Atomic }

func (r rollupEnd) Reply(string, []byte, []byte)          { r.batch.endRollup() }
func (rollupEnd) Provisional(string, []byte, []byte) bool { return false }

// A batchPreview sums up the messages of an atomic batch that have passed their checks, so that the next message can be
// checked as if they were stored. Like JetStream, it ignores the messages that limits and rollups will remove. Those
// removals make no later message invalid.
type batchPreview struct {
	target *Target
	stream *plan.Stream

	messages, bytes             uint64
	replacedJobs, replacedBytes uint64 // the jobs that Holdfast-Replace will remove
	subjects                    map[string]previewSubject
	ids                         map[string]struct{} // the keys of the message IDs

	// names has the unique names and IDs of jobs, with their position in the batch.
	names map[jobs.Name]uint64
	// tenantJobs counts the jobs by tenant.
	tenantJobs map[string]uint64

	checkBatches func(subject string, header []byte) *jsapi.Error // nil without job batches
}

// previewSubject describes the batch's messages on one subject.
type previewSubject struct {
	count uint64
	last  *Op
}

func newBatchPreview(t *Target, s *plan.Stream) *batchPreview {
	v := &batchPreview{
		target: t, stream: s,
		subjects: make(map[string]previewSubject), ids: make(map[string]struct{}), names: make(map[jobs.Name]uint64),
		tenantJobs: make(map[string]uint64),
	}
	if t.jobs != nil && t.jobs.rules.History {
		v.checkBatches = t.jobs.PreviewAdmission()
	}
	return v
}

// checkAndAdd checks the next message, in JetStream's order for batches, and adds it to the preview.
func (v *batchPreview) checkAndAdd(o *Op) *jsapi.Error {
	if len(o.parsed.ExpectedLastMsgID) > 0 {
		return jsapi.NewError(jsapi.CodeAtomicPublishUnsupportedHeaderBatch, jsapi.HdrExpectedLastMsgID)
	}
	if err := o.prepareMessage(); err != nil {
		return err
	}
	for _, check := range [...]func(*batchPreview, *Op) *jsapi.Error{
		(*batchPreview).checkTTLAndAddID,
		(*batchPreview).prepareCounter,
		(*batchPreview).checkExpected,
		(*batchPreview).prepareSchedule,
		(*batchPreview).prepareRollup,
		(*batchPreview).resolveJob,
		(*batchPreview).addAndCheckLimits,
	} {
		if err := check(v, o); err != nil {
			return err
		}
	}
	return nil
}

// checkTTLAndAddID rejects an invalid TTL, a duplicate message ID and a client's Nats-Stream-Source.
func (v *batchPreview) checkTTLAndAddID(o *Op) *jsapi.Error {
	if _, err := jsapi.ParseTTL(o.parsed.TTL); err != nil {
		if !v.target.Config.AllowMsgTTL {
			return jsapi.NewError(jsapi.CodeMessageTTLDisabled)
		}
		return err
	}
	if len(o.parsed.MsgID) > 0 {
		id := o.dedupKey()
		if _, repeated := v.ids[id]; repeated || o.resolveDuplicate(v.stream) {
			return jsapi.NewError(jsapi.CodeAtomicPublishContainsDuplicateMessage)
		}
		v.ids[id] = struct{}{}
	}
	if o.parsed.StreamSource != nil {
		return jsapi.NewError(jsapi.CodeMessageSourceHdrNotAllowed)
	}
	return nil
}

func (v *batchPreview) prepareCounter(o *Op) *jsapi.Error {
	if !v.target.Config.AllowMsgCounter {
		return nil
	}
	if last := v.subjects[o.subject].last; last != nil {
		return o.applyIncrement(last.asMessage())
	}
	return o.applyIncrement(lastMessage(v.stream, o.subject))
}

// checkExpected allows only conditions on the state before the batch.
func (v *batchPreview) checkExpected(o *Op) *jsapi.Error {
	if want, ok := o.parsed.ExpectedLastSeq(); ok {
		if last := v.stream.State().LastSeq + v.messages; want != last {
			return jsapi.ErrWrongLastSequence(last)
		}
		if v.messages > 0 {
			return jsapi.NewError(jsapi.CodeStreamWrongLastSequenceConstant)
		}
	}
	if _, ok := o.parsed.ExpectedLastSubjectSeq(); ok && v.subjects[o.expectedSubject()].count > 0 {
		return jsapi.NewError(jsapi.CodeStreamWrongLastSequenceConstant)
	}
	return o.checkExpected(v.stream)
}

func (v *batchPreview) prepareSchedule(o *Op) *jsapi.Error {
	if err := o.prepareSchedule(v.stream); err != nil {
		return err
	}
	if last := v.subjects[string(o.parsed.Scheduler)].last; last != nil && len(last.parsed.Schedule) == 0 {
		return dialectOf(v.target.Config).Error(jsapi.CodeMessageSchedulesSchedulerInvalid,
			"the batch has a job on %.64q: set %s to the subject of a schedule", o.parsed.Scheduler, jsapi.HdrScheduler)
	}
	return nil
}

// prepareRollup rejects a rollup that would remove an earlier message of the batch.
func (v *batchPreview) prepareRollup(o *Op) *jsapi.Error {
	if err := o.prepareAfterDedup(v.stream); err != nil {
		return err
	}
	kind, _ := o.parsed.RollupKind()
	rollsUpSubject := kind == jsapi.RollupSubject && v.subjects[o.subject].count > 0
	rollsUpAll := kind == jsapi.RollupAll && v.messages > 0
	removesEarlier := rollsUpSubject ||
		rollsUpAll
	if removesEarlier {
		return jsapi.NewError(jsapi.CodeStreamRollupFailed, "batch rollup "+kind+" invalid")
	}
	return nil
}

// resolveJob rejects a duplicate job like a duplicate Nats-Msg-Id: a batch is stored whole, and a retried one only once.
func (v *batchPreview) resolveJob(o *Op) *jsapi.Error {
	t, position := v.target, v.messages+1
	if t.jobs == nil {
		return nil
	}
	reject := func(code jsapi.ErrCode, problem string) *jsapi.Error {
		return jsapi.WithText(code, fmt.Sprintf("message %d of the atomic batch: %s", position, problem))
	}
	const duplicate = jsapi.CodeAtomicPublishContainsDuplicateMessage
	o.resolveJobIdentity(v.stream)
	if o.err != nil {
		return reject(o.err.ErrCode, o.err.Description)
	}
	if o.ack.Duplicate {
		return reject(duplicate, fmt.Sprintf("it duplicates job %d, so the batch was not stored", o.ack.Seq))
	}
	unique, _ := t.jobs.rules.Check(o.subject, o.header, nextWallTime(v.stream))
	for _, name := range [...]jobs.Name{unique, t.idOf(o.subject, o.header)} {
		if earlier, repeated := v.names[name]; repeated {
			return reject(duplicate, fmt.Sprintf("it has the %s or %s of message %d; remove one of them",
				jsapi.HdrJobUnique, jsapi.HdrJobID, earlier))
		}
		if name != (jobs.Name{}) {
			v.names[name] = position
		}
	}
	if v.checkBatches != nil {
		if err := v.checkBatches(o.subject, o.header); err != nil {
			return reject(err.ErrCode, err.Description)
		}
	}
	return o.checkTenantLimit(v.tenantJobs)
}

// addAndCheckLimits adds a valid message to the preview, and rejects it if a stream with discard new then exceeds a limit.
func (v *batchPreview) addAndCheckLimits(o *Op) *jsapi.Error {
	subject := previewSubject{count: v.subjects[o.subject].count + 1, last: o}
	v.subjects[o.subject] = subject
	v.messages++
	v.bytes += plan.StoredSize(o.subject, o.header, o.payload)
	if o.replacedSeq != 0 {
		v.replacedJobs++
		v.replacedBytes += o.replacedSize(v.stream)
	}
	cfg := v.target.Config
	if cfg.Discard != jsapi.DiscardNew {
		return nil
	}
	state := v.stream.State()
	removesFromSubject := o.replacedSeq != 0 || len(o.parsed.Rollup) > 0
	switch {
	case cfg.MaxMsgs > 0 && state.Messages+v.messages > uint64(cfg.MaxMsgs)+v.replacedJobs:
		return jsapi.ErrStoreFailed(jsapi.TextMaxMsgs)
	case cfg.MaxBytes > 0 && state.Bytes+v.bytes > uint64(cfg.MaxBytes)+v.replacedBytes:
		return jsapi.ErrStoreFailed(jsapi.TextMaxBytes)
	case cfg.DiscardNewPer && cfg.MaxMsgsPer > 0 && !removesFromSubject &&
		v.stream.SubjectStat(o.subject).Count+subject.count > uint64(cfg.MaxMsgsPer):
		return jsapi.ErrStoreFailed(jsapi.TextMaxMsgsPerSubject)
	}
	return nil
}
