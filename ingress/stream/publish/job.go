package publish

import (
	"bytes"
	"cmp"
	"fmt"

	"github.com/holdfast-mq/holdfast/ingress/jobs"
	"github.com/holdfast-mq/holdfast/ingress/jsapi"
	"github.com/holdfast-mq/holdfast/ingress/plan"
)

// deadLetterReserve is how many bytes a job leaves for the headers that it gets as a dead letter.
const deadLetterReserve = 1 << 10

// checkBatches returns an error if the job batches that a valid, new job names reject it.
func (t *Target) checkBatches(subject string, header []byte) *jsapi.Error {
	if t.jobs == nil || !t.jobs.rules.History || len(header) == 0 {
		return nil
	}
	return t.jobs.AdmitJob(subject, header)
}

// idOf returns the ID of a valid job, which is zero if it has none.
func (t *Target) idOf(subject string, header []byte) jobs.Name {
	if t.jobs == nil || !t.jobs.rules.History || len(header) == 0 {
		return jobs.Name{}
	}
	return t.jobs.rules.ID(subject, header)
}

// HoldsID reports whether a stored job has the ID of a valid job.
func (t *Target) HoldsID(s *plan.Stream, subject string, header []byte) bool {
	id := t.idOf(subject, header)
	if id == (jobs.Name{}) {
		return false
	}
	_, held := jobs.Unique{Rows: s.JobRows(wholeQueue)}.Lookup(id)
	return held
}

// wholeQueue is the consumer ID under which plan.Stream.JobRows keeps the rows that belong to no consumer.
const wholeQueue = 0

// nextWallTime returns the time of the stream's next message, less the known lead of the cluster's clock over wall time.
func nextWallTime(s *plan.Stream) int64 { return s.NextTime() - s.Timeline().Ahead() }

// CheckJob validates the headers and the size of a job, and returns the sequence of the planned job that has its unique
// name, or 0. It accepts every message of a stream that is not a job queue.
func (t *Target) CheckJob(s *plan.Stream, subject string, header, payload []byte) (duplicateOf uint64, err *jsapi.Error) {
	if t.jobs == nil {
		return 0, nil
	}
	name, err := t.jobs.rules.Check(subject, header, nextWallTime(s))
	if err != nil {
		return 0, err
	}
	if jobs.LabelsIn(header) != "" && t.FeatureLevel() < jsapi.LevelLabels {
		return 0, jsapi.WithText(jsapi.CodeBadRequest, fmt.Sprintf(
			"%s needs cluster feature level %d, but the cluster is at level %d: finish the upgrade of every node",
			jsapi.HdrJobLabels, jsapi.LevelLabels, t.FeatureLevel()))
	}
	if len(header)+deadLetterReserve > jsapi.MaxHeaderLen {
		return 0, jsapi.WithText(jsapi.CodeStreamHeaderExceedsMaximum, fmt.Sprintf(
			"header size exceeds the maximum of %d bytes for a job, which leaves room for dead-letter headers",
			jsapi.MaxHeaderLen-deadLetterReserve))
	}
	if limit := t.MaxPayload(); limit > 0 && len(header)+len(payload)+deadLetterReserve > limit {
		return 0, jsapi.WithText(jsapi.CodeStreamMessageExceedsMaximum, fmt.Sprintf(
			"message size exceeds the maximum of %d bytes for a job, which is max_payload less %d for dead-letter headers",
			max(limit-deadLetterReserve, 0), deadLetterReserve))
	}
	if name != (jobs.Name{}) {
		duplicateOf, _ = jobs.Unique{Rows: s.JobRows(wholeQueue)}.Lookup(name)
	}
	return duplicateOf, nil
}

// checkArguments rejects a new job whose payload could not be returned in base64. A max_payload above the default raises the
// limit. Backslashes count only towards a higher one, so that a text within the limit also fits as a JSON string.
func (t *Target) checkArguments(payload []byte) *jsapi.Error {
	if len(payload) <= jsapi.MaxJobValue || t.jobs == nil {
		return nil
	}
	limit := max(jsapi.MaxJobValue, t.MaxPayload()/2)
	unescaped := len(payload) - bytes.Count(payload, []byte(`\`))
	if unescaped <= limit && len(payload) <= max(limit, jsapi.MaxEscapedArguments) {
		return nil
	}
	return jsapi.WithText(jsapi.CodeStreamMessageExceedsMaximum, fmt.Sprintf(
		"message size exceeds the maximum of %d bytes for a job's arguments, which is half of max_payload: "+
			"store them elsewhere, and pass a reference", limit))
}

// resolveJob runs the checks of a job or a schedule. If stop is true, the message must not be stored: o.err rejects it, or
// o.ack marks it as a duplicate.
func (o *Op) resolveJob(s *plan.Stream) (stop bool) {
	if o.message != nil {
		return o.resolveDigest(s)
	}
	o.resolveJobIdentity(s)
	if o.err == nil {
		o.resolveWithBatches()
	}
	if !o.ack.Duplicate && o.err == nil {
		o.err = o.target.checkBatches(o.subject, o.header)
	}
	if !o.ack.Duplicate && o.err == nil {
		o.err = o.checkTenantLimit(nil)
	}
	return o.ack.Duplicate || o.err != nil
}

// resolveID makes the job a duplicate of the holder of its ID, or rejects it if that holder has another task.
func (o *Op) resolveID(id jobs.Name) {
	holder, queue := o.holderOfID(id), o.target.jobs
	o.ack.Seq = cmp.Or(holder, o.ack.Seq)
	if holder != 0 {
		o.err = queue.CheckSameTask(holder, id, o.subject)
	}
	if o.err != nil {
		o.ack.Seq = 0
	}
}

// resolveJobIdentity is resolveJob without the job batches. It sets o.err if the job is invalid, o.ack if it duplicates a
// job or a schedule, and o.replacedSeq if it replaces a job.
//
// Until the last line, o.ack.Seq is the original that the message duplicates so far, or 0. It starts as the holder of the
// unique name, which Holdfast-Replace clears. The holder of the job's ID, or an equal schedule, then takes precedence.
func (o *Op) resolveJobIdentity(s *plan.Stream) {
	o.ack.Seq, o.err = o.target.CheckJob(s, o.subject, o.header, o.payload)
	if o.err == nil {
		o.err = o.target.checkArguments(o.payload)
	}
	if m := o.target.batchMembers(); m != nil && o.err == nil && len(o.header) > 0 {
		published := len(o.header)
		o.header, o.err = m.AdaptChild(o.subject, o.header)
		if o.err == nil && len(o.header) > published { // it may have become too large
			_, o.err = o.target.CheckJob(s, o.subject, o.header, o.payload)
		}
	}
	o.replacedSeq = 0
	if o.err == nil {
		o.resolveReplacement()
	}
	if id := o.target.idOf(o.subject, o.header); o.err == nil && id != (jobs.Name{}) {
		o.resolveID(id)
	}
	if o.err == nil && len(o.parsed.Schedule) > 0 {
		o.ack.Seq = o.seqOfEqualSchedule(s)
		if o.ack.Seq == 0 && o.target.jobs != nil {
			o.err = o.checkFiring(s)
		}
	}
	o.ack.Duplicate = o.ack.Seq != 0
}
