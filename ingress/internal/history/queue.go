package history

import (
	"encoding/json"
	"fmt"
	"sync/atomic"
	"time"

	"go.uber.org/zap"

	"github.com/holdfast-mq/holdfast/ingress/internal/jobs"
	"github.com/holdfast-mq/holdfast/ingress/internal/leader"
	"github.com/holdfast-mq/holdfast/ingress/jsapi"
	"github.com/holdfast-mq/holdfast/ingress/plan"
	"github.com/holdfast-mq/holdfast/ingress/publish"
	"github.com/holdfast-mq/holdfast/storage/record"
)

// Env connects the Queues of a group to their engine.
type Env struct {
	// Find returns the stream of a name in the queue's account if it is loaded in this group, or nil. It is called during
	// Op.Plan.
	Find func(queue *leader.Stream, name string) *leader.Stream
	// Dropped counts the records that could not be stored.
	Dropped *atomic.Uint64
}

// Queue is the history of one loaded job queue for one leadership term.
type Queue struct {
	env   Env
	st    *leader.Stream
	rules jobs.Rules
	rows  *plan.JobRows // of the queue

	name   string // of the history stream, as planned
	warned int64  // when a lost record was last logged
}

// New returns the Queue of a job queue whose plan has an Indexer.
func New(env Env, st *leader.Stream, rules jobs.Rules) *Queue {
	return &Queue{env: env, st: st, rules: rules, rows: st.Plan().JobRows(0)}
}

// Configure follows the queue's planned configuration.
func (q *Queue) Configure() {
	if q.name = q.st.Config().History(); q.On() {
		q.rows.Filter(jobs.UniqueKind)
	}
}

// On reports whether the queue names a history stream. That stream may be missing.
func (q *Queue) On() bool { return q.name != "" }

// target returns the history stream and its plan, or nils if it is missing or not paired with the queue.
func (q *Queue) target() (*leader.Stream, *plan.Stream) {
	if !q.On() {
		return nil, nil
	}
	to := q.env.Find(q.st, q.name)
	if to == nil || to.Config().HistoryFor() != q.st.Row.Name {
		return nil, nil
	}
	if s := to.Plan(); s != nil {
		return to, s
	}
	return nil, nil
}

// Describe fills in the fields that follow from a job's or schedule's message, and the job's errors and progress.
// info.Data shares the message's memory.
func (q *Queue) Describe(info *jsapi.JobInfo, m *record.Message) {
	labels := q.rules.Labels(m)
	info.Seq, info.Subject, info.Published = m.Seq, m.Subject, time.Unix(0, m.Time).UTC()
	info.ID, info.Tenant, info.Key, info.Priority = labels.ID, labels.Tenant, labels.Key, labels.Priority
	info.Batches, info.After, info.OnFailure = labels.Batches, labels.After, labels.OnFailure
	msgID, _ := jsapi.HeaderGet(m.Header, jsapi.HdrMsgID)
	info.MsgID, info.TraceParent = string(msgID), string(headerValue(m.Header, jsapi.HdrTraceParent))
	info.Data, info.Size = m.Payload[:min(len(m.Payload), jsapi.MaxJobData)], len(m.Payload)
	if q.mayHaveNotes(m.Seq) {
		info.Errors, info.Progress = q.errors(m.Seq), string(q.progress(m.Seq))
	}
}

// End appends the record of a job that has just been removed from the planned state. info holds the outcome and what the
// caller knows of the last attempt. End completes it. id is the job's jobs.Job.ID.
func (q *Queue) End(info *jsapi.JobInfo, m *record.Message, id jobs.Name) {
	q.Describe(info, m)
	q.deleteNotes(info)
	q.append(info, id)
}

// Finish corrects the record of a dead job whose letter a late ack has removed.
func (q *Queue) Finish(seq uint64, ack *Reply) {
	to, s := q.target()
	if to == nil {
		return
	}
	old := recordOf(s, q.st.Row.ID, seq)
	info := decodeRecord(old)
	if info == nil {
		return
	}
	info.State, info.Result, info.Reason, info.DeadSeq = jsapi.JobDone, ack.Result, "", 0
	info.ResultTruncated = ack.Truncated
	id := jobs.IDName(info.Tenant, info.ID)
	if q.append(info, id) && !to.Config().DenyDelete {
		s.Remove(old.Seq)
	}
}

// append plans a record, and reports whether it was stored.
func (q *Queue) append(info *jsapi.JobInfo, id jobs.Name) bool {
	to, s := q.target()
	subject := string(info.State) + "." + info.Subject
	switch {
	case to == nil:
		return q.drop(fmt.Sprintf("the stream is missing; create it with the metadata %s=%s",
			jsapi.MetaHistoryFor, q.st.Row.Name))
	case len(subject) > record.MaxSubject:
		return q.drop("the job's subject is too long")
	}
	info.Ended = time.Unix(0, q.st.Group.Clock.Now()).UTC()
	body, err := encodeRecord(info)
	if err != nil {
		return q.drop(err.Error())
	}
	header := reference{queue: q.st.Row.ID, seq: info.Seq, id: id}.header()
	if limit := to.Config().MaxBytes; limit > 0 && plan.StoredSize(subject, header, body) > uint64(limit) {
		return q.drop("the record exceeds the stream's max_bytes") // it would evict all others, and then itself
	}
	var out publish.Appender
	before := s.State().Bytes
	out.Begin(q.st.Group.Planner, to.Target)
	if err := out.Move(s, subject, header, body); err != nil {
		return q.drop(err.Description)
	}
	q.leaveRoom(to, s, before)
	return true
}

// leaveRoom keeps a history without max_bytes from taking more of a storage quota than it leaves free. It would otherwise
// fill the quota, and its empty queue would reject jobs. The newest record then replaces the oldest ones, down to the
// stream's size before it.
func (q *Queue) leaveRoom(to *leader.Stream, s *plan.Stream, before uint64) {
	quota := &to.Target.Quota
	if !quota.On() || to.Config().MaxBytes > 0 || s.State().Bytes <= max(before, quota.Free(to.Config())) {
		return
	}
	for s.State().Bytes > before && s.State().Messages > 1 {
		if !s.Remove(s.State().FirstSeq) {
			break
		}
		q.warn("a history stream is as large as the free storage quota; removing its oldest records early",
			"the stream has no max_bytes; set it, or raise the quota")
	}
	quota.Set(s.State().Bytes)
}

// warnEvery is how often a queue logs that it loses records.
const warnEvery = int64(time.Minute)

// drop counts a record that cannot be stored, and returns false.
func (q *Queue) drop(cause string) bool {
	q.env.Dropped.Add(1)
	q.warn("cannot write to a history stream; jobs end without a record", cause)
	return false
}

func (q *Queue) warn(message, cause string) {
	if now := q.st.Group.Clock.Now(); now-q.warned >= warnEvery {
		q.warned = now
		q.st.Group.Log.Warn(message, zap.String("account", q.st.Row.Account), zap.String("stream", q.st.Row.Name),
			zap.String("history", q.name), zap.String("cause", cause))
	}
}

// Record returns the planned record of a job, or nil.
func (q *Queue) Record(seq uint64) *jsapi.JobInfo {
	_, s := q.target()
	if s == nil {
		return nil
	}
	return decodeRecord(recordOf(s, q.st.Row.ID, seq))
}

func decodeRecord(m *record.Message) *jsapi.JobInfo {
	info := new(jsapi.JobInfo)
	if m == nil || json.Unmarshal(m.Payload, info) != nil {
		return nil
	}
	return info
}

// SeqOfID returns the sequence of the stored job that has an ID, or else that of the last recorded one. It returns 0 if
// the ID is free.
func (q *Queue) SeqOfID(id jobs.Name) uint64 {
	if seq, ok := (jobs.Unique{Rows: q.rows}).Holder(id); ok {
		return seq
	}
	_, s := q.target()
	if s == nil {
		return 0
	}
	return getNumber(s.JobRows(0), reference{queue: q.st.Row.ID, id: id}.idKey())
}

// DependsOn returns the envelope that must be applied before a reply shows the result of Record or SeqOfID.
func (q *Queue) DependsOn() uint64 {
	if to, _ := q.target(); to != nil {
		return max(q.st.DependsOn(), to.DependsOn())
	}
	return q.st.DependsOn()
}
