package history

import (
	"encoding/json"
	"errors"
	"fmt"
	"math"
	"strings"
	"sync/atomic"
	"time"

	"go.uber.org/zap"

	"github.com/holdfast-mq/holdfast/ingress/jobs"
	"github.com/holdfast-mq/holdfast/ingress/jobs/mailbox"
	"github.com/holdfast-mq/holdfast/ingress/jsapi"
	"github.com/holdfast-mq/holdfast/ingress/plan"
	"github.com/holdfast-mq/holdfast/ingress/stream/leader"
	"github.com/holdfast-mq/holdfast/ingress/stream/publish"
	"github.com/holdfast-mq/holdfast/storage/pack"
	"github.com/holdfast-mq/holdfast/storage/record"
)

// Env connects the Queues of a group to their engine.
type Env struct {
	// Find returns the named stream of the queue's account if it is loaded in this group, or nil. It is called during
	// Op.Plan.
	Find func(queue *leader.Stream, name string) *leader.Stream
	// Dropped counts the records that could not be stored.
	Dropped *atomic.Uint64
	Evictor *Evictor
}

// Queue is the history of one loaded job queue for one leadership term.
type Queue struct {
	env    Env
	stream *leader.Stream // the job queue
	rules  jobs.Rules
	rows   *plan.JobRows // of the queue

	maxPayload func() int
	encoder    encoder

	highestNoted uint64 // the value of the row rowkind.HighestNoted
	name         string // of the history stream, as planned
	warnedAt     int64  // when a lost record was last logged
	lowSeq       uint64 // the queue's last sequence when the disk or a quota last had no space for jobs
}

// New returns the Queue of a job queue whose plan has an Indexer. maxPayload returns the account's largest message in bytes.
func New(env Env, st *leader.Stream, rules jobs.Rules, maxPayload func() int) *Queue {
	q := &Queue{env: env, stream: st, rules: rules, rows: st.Plan().JobRows(0), maxPayload: maxPayload}
	q.Reload()
	return q
}

// Configure reads the name of the history stream from the queue's planned configuration.
func (q *Queue) Configure() {
	q.name = q.stream.Config().History()
}

// On reports whether the queue names a history stream. That stream may be missing.
func (q *Queue) On() bool { return q.name != "" }

// Recording reports whether the queue's history stream exists.
func (q *Queue) Recording() bool {
	history, _ := q.historyStream()
	return history != nil
}

// Plan returns the plan of the history stream, or nil.
func (q *Queue) Plan() *plan.Stream {
	_, s := q.historyStream()
	return s
}

// historyStream returns the history stream and its plan, or nils if it is missing or not paired with the queue.
func (q *Queue) historyStream() (*leader.Stream, *plan.Stream) {
	if !q.On() {
		return nil, nil
	}
	history := q.env.Find(q.stream, q.name)
	if history == nil || history.Config().HistoryFor() != q.stream.Row.Name {
		return nil, nil
	}
	if s := history.Plan(); s != nil {
		return history, s
	}
	return nil, nil
}

// Describe fills in the fields that follow from a job's or schedule's message, and the job's errors and progress.
// info.Data shares the message's memory.
func (q *Queue) Describe(info *jsapi.JobInfo, m *record.Message) {
	q.rules.DescribeHeaders(info, m)
	info.Seq, info.Subject = m.Seq, m.Subject
	info.Published = time.Unix(0, m.Time).UTC()
	msgID, _ := jsapi.HeaderGet(m.Header, jsapi.HdrMsgID)
	info.MsgID, info.TraceParent = string(msgID), string(jobs.HeaderValue(m.Header, jsapi.HdrTraceParent))
	info.Data, info.Size = m.Payload[:min(len(m.Payload), jsapi.MaxJobData)], len(m.Payload)
	if q.mayHaveNotes(m.Seq) {
		info.Errors, info.Progress = q.readErrors(m.Seq), string(q.readProgress(m.Seq))
	}
}

// End appends the record of a job that has just been removed from the planned state. The caller has set the outcome and
// the details of the last attempt in info, and End completes it. id is the job's jobs.Job.ID.
//
// Unless source is 0, that stream stores m, and the record in the Raft log may link to its payload.
func (q *Queue) End(
	info *jsapi.JobInfo, m *record.Message, id jobs.Name, receipts mailbox.Receipts, source record.StreamID,
) {
	q.Describe(info, m)
	q.deleteNotes(info)
	q.appendRecord(info, id, receipts, source)
}

// Finish replaces the record of a dead job with one that says done, after a late ack or a skip has removed its dead letter.
// It also replaces a result that was set by hand. id is the job's jobs.Job.ID.
func (q *Queue) Finish(seq uint64, id jobs.Name, ack *Reply) {
	history, s := q.historyStream()
	if history == nil {
		return
	}
	old := recordOf(s, q.stream.LastingID(), seq)
	info := decodeRecord(old)
	if info == nil {
		q.finishRetained(seq, id)
		return
	}
	info.State, info.Result = jsapi.JobDone, ack.Result
	info.Reason, info.DeadSeq = "", 0
	info.ResultTruncated, info.ByHand = ack.Truncated, ack.ByHand
	if q.appendRecord(info, jobs.IDName(info.Tenant, info.ID), decodeReceipts(old), 0) && !history.Config().DenyDelete {
		s.Remove(old.Seq)
	}
}

// appendRecord plans a record, and reports whether it was stored.
func (q *Queue) appendRecord(info *jsapi.JobInfo, id jobs.Name, receipts mailbox.Receipts, source record.StreamID) bool {
	history, s := q.historyStream()
	subject := string(info.State) + "." + info.Subject
	switch {
	case history == nil:
		return q.dropRecord(fmt.Sprintf("the stream is missing; create it with the metadata %s=%s",
			jsapi.MetaHistoryFor, q.stream.Row.Name))
	case len(subject) > record.MaxSubject:
		return q.dropRecord("the job's subject is too long")
	}
	info.Ended = time.Unix(0, q.stream.Group.Clock.Now()).UTC()
	free, quota := q.freeQuota(history)
	targetIsFull := history.Target.Full != nil && history.Target.Full()
	if free < keptUnder(quota) || targetIsFull {
		q.lowSeq = q.stream.Plan().State().LastSeq
	}
	// A job that was stored while space was low gets a short record; see lowData.
	if info.Seq <= q.lowSeq || info.Published.UnixNano() <= q.env.Evictor.lowUntil {
		info.Data = info.Data[:min(len(info.Data), lowData)]
		abridgeRecord(info)
		receipts = receipts.Few()
	}
	ref := reference{queue: q.stream.LastingID(), seq: info.Seq, id: id, earlier: info.RedrivenFrom, receipts: receipts}
	ref.payloadIn = source
	r, err := q.encodeToFit(history, subject, ref, info)
	if err == nil {
		err = q.makeRoom(history, &r, free, quota)
	}
	if err != nil && id != (jobs.Name{}) {
		free, _ = q.freeQuota(history)
		r, err = q.encodeShort(history, subject, ref, info)
		_ = q.makeRoom(history, &r, free, quota) // it may exceed any quota, or the job could run again
	}
	if err != nil {
		return q.dropRecord(err.Error())
	}
	var out publish.Appender
	out.Begin(q.stream.Group.Planner, history.Target)
	out.MovePacked(s, r)
	if x, ok := s.Indexer().(*index); ok {
		x.noteTenant(ref, info)
	}
	return true
}

// checkMaxBytes rejects a record that would evict all others, and then itself.
func checkMaxBytes(history *leader.Stream, r *pack.Record) error {
	if limit := history.Config().MaxBytes; limit > 0 && int64(plan.PackedSize(r)) > limit {
		return errors.New("the record exceeds the stream's max_bytes")
	}
	return nil
}

// encodeShort returns a record with only the job's identity, outcome and times. A reader of its result gets an error.
func (q *Queue) encodeShort(
	history *leader.Stream, subject string, ref reference, info *jsapi.JobInfo,
) (pack.Record, error) {
	short := *info
	abridgeRecord(&short)
	short.Data, short.Progress = nil, ""
	short.Errors = short.Errors[max(len(short.Errors)-1, 0):]
	if len(short.Result) > len(droppedResult) {
		short.Result, short.ResultTruncated = []byte(droppedResult), true
	}
	ref.receipts = ref.receipts.Few()
	r, err := q.encoder.encode(subject, ref, &short)
	if err == nil {
		err = checkMaxBytes(history, &r)
	}
	return r, err
}

// encodeToFit returns a record. It abridges one that is too large for the history stream or for a delivery from it.
func (q *Queue) encodeToFit(
	history *leader.Stream, subject string, ref reference, info *jsapi.JobInfo,
) (pack.Record, error) {
	r, err := q.encoder.encode(subject, ref, info)
	if int(plan.PackedSize(&r)) > q.maxPayload() || checkMaxBytes(history, &r) != nil {
		abridgeRecord(info)
		ref.receipts = ref.receipts.Few()
		return q.encoder.encode(subject, ref, info)
	}
	return r, err
}

func abridgeRecord(info *jsapi.JobInfo) {
	truncated := info.CheckpointTruncated || len(info.Checkpoint) > 0
	Abridge(info)
	info.CheckpointTruncated = truncated
}

// lowData is how many bytes of payload a record holds if its job was stored while space was low. A full record is
// larger than a job of up to jsapi.MaxJobData bytes, so draining a queue would free nothing.
const lowData = 128

// freeQuota is quota.Meter.Free for the history stream, after releasing the space of the jobs that have just ended.
func (q *Queue) freeQuota(history *leader.Stream) (free, limit int64) {
	if !history.Target.Quota.On() {
		return math.MaxInt64, math.MaxInt64
	}
	q.stream.Target.Quota.Set(q.stream.Plan().State().Bytes)
	return history.Target.Quota.Free(history.Config())
}

// makeRoom shrinks the history if a new record would not fit a quota, and returns an error if the record cannot be stored.
// It also applies the Watcher's rule to a history without max_bytes, because a small quota can fill between two of the
// Watcher's checks. The newest records stay even above the limit, because callers read outcomes from them.
func (q *Queue) makeRoom(history *leader.Stream, r *pack.Record, free, quota int64) error {
	if err := checkMaxBytes(history, r); err != nil || free == math.MaxInt64 {
		return err
	}
	s, size, kept := history.Plan(), int64(plan.PackedSize(r)), keptUnder(quota)
	before := int64(s.State().Bytes)
	free = max(free, kept-before)
	if size > free+before { // even an empty history would have no space, so remove nothing
		return errors.New("the record does not fit the storage quota")
	}
	need := size - free
	if history.Config().MaxBytes <= 0 && before+size > max(free-size, kept) {
		need = max(need, size)
	}
	if need > 0 {
		q.shrinkForQuota(history, need, max(kept-size, 0))
	}
	if err := history.Target.Quota.AdmitFollowUp(history.Config(), s.State().Bytes, uint64(size)); err != nil {
		return errors.New(err.Description)
	}
	return nil
}

func (q *Queue) shrinkForQuota(history *leader.Stream, excess, keep int64) {
	v := newVictim(history)
	shrink([]*victim{v}, excess, keep, shrinkStep)
	if v.changed > 0 {
		history.Target.Quota.Set(v.planned.State().Bytes)
		q.env.Evictor.recordEviction(v.planned, v.changed, causeQuota)
		q.env.Evictor.logEviction(history, v.changed, causeQuota)
	}
}

// warnEvery is how often a queue logs that it loses records.
const warnEvery = int64(time.Minute)

// dropRecord counts a record that cannot be stored, and returns false.
func (q *Queue) dropRecord(cause string) bool {
	q.env.Dropped.Add(1)
	if now := q.stream.Group.Clock.Now(); now-q.warnedAt >= warnEvery {
		q.warnedAt = now
		q.stream.Group.Log.Warn("cannot write to a history stream; jobs end without a record",
			zap.String("account", q.stream.Row.Account), zap.String("stream", q.stream.Row.Name),
			zap.String("history", q.name), zap.String("cause", cause))
	}
	return false
}

// Record returns the planned record of a job, or nil.
func (q *Queue) Record(seq uint64) *jsapi.JobInfo {
	_, s := q.historyStream()
	if s == nil {
		return nil
	}
	return decodeRecord(recordOf(s, q.stream.LastingID(), seq))
}

// HasRecord reports whether a job has a planned record. It reads that only if the history has holes.
func (q *Queue) HasRecord(seq uint64) bool {
	_, s := q.historyStream()
	if s == nil {
		return false
	}
	at, state := findRecord(s, q.stream.LastingID(), seq), s.State()
	dense := state.Messages == state.LastSeq+1-state.FirstSeq
	return at != 0 && at >= state.FirstSeq && (dense || s.Planned(at) != nil)
}

// RecordIf is Record for a list of jobs. It returns nil, without decoding the record, if state is set and the job ended
// in another state. It reads ahead, because neighbouring jobs mostly have neighbouring records, and a single read
// expands a whole pack.
func (q *Queue) RecordIf(seq uint64, state jsapi.JobState) *jsapi.JobInfo {
	_, s := q.historyStream()
	if s == nil {
		return nil
	}
	at := findRecord(s, q.stream.LastingID(), seq)
	if at >= s.State().FirstSeq {
		s.Search(at, nil, jsapi.MaxJobListLimit) // only to read ahead
	}
	if m := s.Planned(at); m != nil && strings.HasPrefix(m.Subject, string(state)) {
		return decodeRecord(m)
	}
	return nil
}

func decodeRecord(m *record.Message) *jsapi.JobInfo {
	info := new(jsapi.JobInfo)
	if m == nil || json.Unmarshal(m.Payload, info) != nil {
		return nil
	}
	return info
}

// Receipts returns those in the planned record of a job.
func (q *Queue) Receipts(seq uint64) mailbox.Receipts {
	_, s := q.historyStream()
	if s == nil {
		return nil
	}
	return decodeReceipts(recordOf(s, q.stream.LastingID(), seq))
}

func decodeReceipts(m *record.Message) mailbox.Receipts {
	var decoded body
	if m == nil || json.Unmarshal(m.Payload, &decoded) != nil {
		return nil
	}
	return decoded.Receipts
}

// Latest follows the redrives of the job seq, and returns the sequence of its last recorded successor, or 0.
func (q *Queue) Latest(seq uint64) uint64 {
	_, s := q.historyStream()
	if s == nil {
		return 0
	}
	return getNumber(s.JobRows(0), reference{queue: q.stream.LastingID()}.latestKey(seq))
}

// DependsOn returns the envelope that must be applied before a reply shows the result of Record or SeqOfID.
func (q *Queue) DependsOn() uint64 {
	if history, _ := q.historyStream(); history != nil {
		return max(q.stream.DependsOn(), history.DependsOn())
	}
	return q.stream.DependsOn()
}
