package deadletter

import (
	"cmp"
	"fmt"
	"math"
	"slices"
	"strings"
	"time"

	"github.com/holdfast-mq/holdfast/ingress/api"
	"github.com/holdfast-mq/holdfast/ingress/jobs"
	"github.com/holdfast-mq/holdfast/ingress/jobs/labelindex"
	"github.com/holdfast-mq/holdfast/ingress/jobs/steps"
	"github.com/holdfast-mq/holdfast/ingress/jsapi"
	"github.com/holdfast-mq/holdfast/ingress/jsapi/declare"
	"github.com/holdfast-mq/holdfast/ingress/plan"
	"github.com/holdfast-mq/holdfast/ingress/stream/leader"
	"github.com/holdfast-mq/holdfast/ingress/stream/publish"
	"github.com/holdfast-mq/holdfast/storage/record"
)

// These bound the filter of a redrive and its steps to forget, in bytes, so that they fit into a sweep row.
const (
	maxFilter = 16 << 10
	maxForget = 8 << 10
)

func parseOptions(r *jsapi.RedriveRequest) (options, *jsapi.Error) {
	switch {
	case r.RetryFailed && r.Restart:
		return options{}, badRequest(`"restart" runs all steps again: send it without "retry_failed"`)
	case r.Replay && (r.RetryFailed || r.Restart):
		return options{}, badRequest(`"replay" keeps the saved failures: send it without "retry_failed" and "restart"`)
	case len(r.Forget) == 0:
	case r.Restart:
		return options{}, badRequest(`"restart" forgets all steps: send it without "forget"`)
	case slices.Contains(r.Forget, "") || len(strings.Join(r.Forget, ",")) > maxForget:
		return options{}, badRequest(`invalid "forget": use names of steps, with up to %d bytes in all`, maxForget)
	}
	alone := r.Relatives != nil && !*r.Relatives
	return options{
		restart: r.Restart, force: r.Force, retryFailed: r.RetryFailed, replay: r.Replay, forget: r.Forget, alone: alone,
	}, nil
}

// Redrive serves STREAM.REDRIVE. The dead-letter stream must have loaded. reply and deadline tell another leader where
// and until when to reply.
func (q *Queue) Redrive(call *api.Call, reply string, deadline int64) {
	var req jsapi.RedriveRequest
	if err := jsapi.DecodeOptional(call.Body, &req); err != nil {
		call.Error(err)
		return
	}
	if req.Filter != "" && (len(req.Filter) > maxFilter || !jsapi.ValidSubject(req.Filter)) {
		call.Error(badRequest("invalid filter %.64q, accepted is a subject of up to %d bytes, which may have wildcards",
			req.Filter, maxFilter))
		return
	}
	how, err := parseOptions(&req)
	if req.Task != "" && req.Filter != "" {
		err = badRequest(`send only one of "task" and "filter"`)
	} else if req.Task != "" && err == nil {
		req.Filter, err = declare.FilterOf(q.stream.Config(), req.Task)
	}
	labels, badLabels := jsapi.CheckLabelSelection(req.Labels, req.Tenant, req.AllTenants)
	if err := cmp.Or(err, badLabels); err != nil {
		call.Error(err)
		return
	}
	at := cursor{
		options: how,
		limit:   req.Limit,
		tenant:  jobs.TenantName(req.Tenant),
		labels:  labels,
		PurgeCursor: plan.PurgeCursor{
			Filter: req.Filter, From: req.Seq, UpTo: cmp.Or(req.Seq, math.MaxUint64), Reply: reply, Deadline: deadline,
		},
	}
	o := q.newRedrive(call, at)
	o.asked = req.Seq
	if labels != "" && req.Tenant == "" && !req.AllTenants {
		check := &scopeCheckOp{redrive: o, cursor: labelindex.Select(labels, at.tenant), from: max(at.From, 1)}
		q.stream.SubmitCall(check, call)
		return
	}
	q.stream.SubmitCall(o, call)
}

// Resume continues the redrive that an earlier leader left in a sweep row. call returns the request to reply to.
func (q *Queue) Resume(row []byte, call func(*record.Request) *api.Call) error {
	at, err := parseCursor(row)
	if err != nil {
		return err
	}
	q.redrive = q.newRedrive(call(&record.Request{Reply: at.Reply, Deadline: at.Deadline}), at)
	q.redrive.hasSweepRow = true
	q.submitWhenLoaded(q.redrive)
	return nil
}

// ErrNotAQueue is the reply to the redrive of a stream that is not a job queue.
func ErrNotAQueue(cfg *jsapi.StreamConfig) *jsapi.Error {
	if queue := cfg.DeadLetterFor(); queue != "" {
		return badRequest("%q is a dead-letter stream; redrive its job queue %q", cfg.Name, queue)
	}
	return badRequest("stream %q is not a job queue (%s)", cfg.Name, jsapi.MetaJobs)
}

func badRequest(format string, args ...any) *jsapi.Error {
	return jsapi.WithText(jsapi.CodeBadRequest, "cannot redrive: "+fmt.Sprintf(format, args...))
}

// redriveOp is a redrive. It is submitted once for each step.
type redriveOp struct {
	plan.OpBase
	queue        *Queue
	call         *api.Call
	finder       plan.Finder
	byLabel      *labelindex.Cursor // takes the place of finder if the redrive has labels
	out          publish.Appender
	applied      cursor
	hasSweepRow  bool   // the applied state has the sweep row
	awaitsFinder bool   // the next step waits for the finder
	asked        uint64 // the only letter that the request names, or 0

	walk *walk
	tree *tree // of the letter at the cursor, while that is unfinished

	// Results of Plan.
	planned cursor
	more    bool
	waits   bool // the tree waits for a cascade
	already bool // the letter asked has come back with a relative
	err     *jsapi.Error
}

func (q *Queue) newRedrive(call *api.Call, at cursor) *redriveOp {
	o := &redriveOp{queue: q, call: call, applied: at, planned: at}
	o.finder.Wake = func(err error) {
		if o.awaitsFinder && err == nil { // after an error, the next leader continues
			o.awaitsFinder = false
			q.submitWhenLoaded(o)
		}
	}
	if at.Filter != "" {
		o.finder.Filter([]string{at.Filter}, 0)
	}
	return o
}

// Plan implements plan.Op. It moves one step of letters. While more steps follow, the sweep row holds the cursor; a step
// that has only skipped letters need not rewrite it, because the next leader can skip them again.
func (o *redriveOp) Plan(p *plan.Planner) uint64 {
	q := o.queue
	o.planned = o.applied
	o.more, o.waits, o.already = false, false, false
	queue := q.stream.Plan()
	if queue == nil || q.stream.Gone {
		o.err = jsapi.NewError(jsapi.CodeStreamNotFound)
		return 0
	}
	var from *leader.Stream
	from, o.err = o.checkSource()
	if o.err == nil {
		q.redrive = o
		o.planned.letterStreamID = uint64(from.Row.ID)
		o.planned.UpTo = min(o.planned.UpTo, from.Plan().Applied().LastSeq) // a job that dies again is not redriven twice
		o.err = o.moveLetters(newStep(p, from, q.stream, &o.out))
		o.more = o.err == nil && (o.tree != nil || !o.planned.finished())
		if !o.more {
			o.completeReply()
		}
	}
	switch {
	case o.more && (!o.hasSweepRow || o.planned.Purged > o.applied.Purged):
		queue.PutSweep(plan.SweepRedrive, o.planned.encode())
	case !o.more && o.hasSweepRow:
		queue.EndSweep(plan.SweepRedrive)
	}
	if from == nil {
		return q.stream.DependsOn()
	}
	return max(q.stream.DependsOn(), from.DependsOn())
}

// completeReply adds what can be known only after the last letter.
func (o *redriveOp) completeReply() {
	at, stored := &o.planned, o.queue.jobs
	o.already = o.asked != 0 && at.Purged+at.skipped == 0 && stored.Batches().CameBack(o.asked)
	at.warnings = slices.Concat(at.warnings, at.replays)
	if at.moreReplays > 0 {
		text := fmt.Sprintf(`%d more jobs keep saved failures; "holdfast job info" names the remedy for each that dies`,
			at.moreReplays)
		at.warnings = append(at.warnings, jsapi.RedriveWarning{Text: text})
	}
	for _, parent := range at.parents {
		ancestors := stored.DeadAncestors(parent)
		if len(ancestors) == 0 {
			continue
		}
		top := o.queue.Get(ancestors[len(ancestors)-1])
		namesTop := func(w jsapi.RedriveWarning) bool { return w.Letter == top.Seq }
		if top != nil && !slices.ContainsFunc(at.warnings, namesTop) {
			at.warnings = append(slices.Clip(at.warnings), o.queue.describeDeadAncestor(top))
		}
	}
	at.choices = o.queue.describeChoices(at.undecided)
}

func (q *Queue) describeDeadAncestor(l *Letter) jsapi.RedriveWarning {
	remedy := fmt.Sprintf("redrive its dead letter %d to finish it", l.Seq)
	if _, cause := q.jobOf(l.Message, l.Job, options{}); cause != skipNone {
		remedy = "a redrive would skip it, because " + cause.explain()
	}
	return jsapi.RedriveWarning{
		Letter: l.Seq, Text: fmt.Sprintf("job %d, an ancestor of a redriven job, is still dead: %s", l.Job, remedy),
	}
}

// checkSource returns the dead-letter stream, if there is one, and an error if the redrive cannot continue.
func (o *redriveOp) checkSource() (*leader.Stream, *jsapi.Error) {
	q := o.queue
	switch cfg := q.stream.Config(); {
	case cfg.Sealed:
		return nil, jsapi.NewError(jsapi.CodeStreamSealed)
	case q.stream.Target.Import.Open():
		return nil, jsapi.ErrImporting()
	case q.redrive != nil && q.redrive != o:
		return nil, badRequest("another redrive of %q is running; retry when it has finished", cfg.Name)
	}
	from, reason := q.letterStream()
	switch {
	case from == nil:
		return nil, badRequest("%s", reason)
	case o.hasSweepRow && uint64(from.Row.ID) != o.applied.letterStreamID:
		return from, badRequest("the dead-letter stream was replaced during the redrive")
	case from.Config().DenyDelete:
		return from, badRequest("dead-letter stream %q has deny_delete, so its messages cannot be removed", from.Row.Name)
	}
	return from, nil
}

// moveLetters plans one step and advances o.planned.
func (o *redriveOp) moveLetters(s *step) *jsapi.Error {
	at := &o.planned
	if o.walk == nil || o.walk.epoch != o.queue.epoch {
		o.walk, o.tree = o.queue.newWalk(s.from.Plan(), o.selects), nil
		o.byLabel = labelindex.Select(at.labels, at.tenant)
	}
	o.finder.Step()
	for o.tree != nil || o.beginTree(s) {
		finished, waits, err := o.tree.advance(s, at)
		o.waits = waits
		if !finished {
			return nil
		}
		at.From, o.tree = o.tree.letter+1, nil
		if err != nil {
			return err
		}
	}
	return nil
}

// beginTree sets o.tree for the next letter that is not skipped, and reports whether this step has found one. The cursor
// stays at that letter.
func (o *redriveOp) beginTree(s *step) bool {
	at := &o.planned
	for !at.finished() && !s.exhausted() {
		seq := o.nextCandidate(s)
		if seq == 0 || seq > at.UpTo {
			break
		}
		m := s.readMessage(seq)
		if m == nil || !o.matches(m) {
			continue
		}
		job, cause := o.queue.jobOf(m, headerNumber(m.Header, jsapi.HdrDeadSequence), at.options)
		cause = cmp.Or(o.examineAncestors(s, m), cause)
		if cause == skipNone {
			o.walk.lineage = lineage{} // the tree may move those ancestors
			at.From, o.tree = m.Seq, o.queue.newTree(s, o.walk, m, job, at.options)
			return true
		}
		at.countSkipped(cause)
	}
	return false
}

// nextCandidate returns the sequence of the next letter that may be selected, or 0, and moves the cursor past it.
func (o *redriveOp) nextCandidate(s *step) uint64 {
	at := &o.planned
	if at.labels != "" {
		return o.nextByLabel(s)
	}
	found, next := o.finder.Next(s.from.Plan(), at.From)
	at.From = next
	if found == nil {
		return 0
	}
	return found.Seq
}

// selects reports whether the redrive would reach a letter by itself.
func (o *redriveOp) selects(letter *record.Message) bool {
	at := &o.planned
	return at.From <= letter.Seq && letter.Seq <= at.UpTo && o.matches(letter)
}

// matches reports whether a letter has the subject, the tenant and the labels of the redrive.
func (o *redriveOp) matches(letter *record.Message) bool {
	at := &o.planned
	return jsapi.SubjectMatches(cmp.Or(at.Filter, ">"), letter.Subject) &&
		(at.tenant == jobs.Name{} || o.queue.tenantOf(letter) == at.tenant) &&
		(at.labels == "" || jobs.LabelsIn(letter.Header).Match(at.labels))
}

// moveLetter stores the job that a letter becomes, sets its sequence, and removes the letter.
func (q *Queue) moveLetter(s *step, letter, job *record.Message, how options) *jsapi.Error {
	from := steps.Origin{Seq: headerNumber(letter.Header, jsapi.HdrDeadSequence), Restart: how.restart, Forget: how.forget}
	published, _ := time.Parse(time.RFC3339Nano, headerText(letter.Header, jsapi.HdrDeadPublished))
	job.Header = q.stores.IDs.Pin(&record.Message{Seq: from.Seq, Time: published.UnixNano(), Header: job.Header}).Header
	if err := CheckQueueLimits(s.to, letter, job.Header); err != nil {
		return err
	}
	if err := s.storeCopy(letter, job.Header); err != nil {
		return err
	}
	job.Seq = s.to.Plan().State().LastSeq
	q.jobs.Redriven(from.Seq, job)
	if hasJournal(letter) {
		q.restoreJournal(s, letter, job.Seq, how)
	}
	q.restoreSaved(job.Seq, s.from.Plan(), letter, from)
	s.from.Plan().Remove(letter.Seq)
	return nil
}

// CheckQueueLimits rejects a job that would exceed a limit of the queue, whatever its discard policy: a redrive
// evicts nothing.
func CheckQueueLimits(queue *leader.Stream, m *record.Message, header []byte) *jsapi.Error {
	cfg, s := queue.Config(), queue.Plan()
	switch {
	case exceedsLimit(s.State().Messages+1, cfg.MaxMsgs):
		return jsapi.ErrStoreFailed(jsapi.TextMaxMsgs)
	case exceedsLimit(s.State().Bytes+plan.StoredSize(m.Subject, header, m.Payload), cfg.MaxBytes):
		return jsapi.ErrStoreFailed(jsapi.TextMaxBytes)
	case cfg.MaxMsgsPer > 0 && exceedsLimit(s.SubjectStat(m.Subject).Count+1, cfg.MaxMsgsPer):
		return jsapi.ErrStoreFailed(jsapi.TextMaxMsgsPerSubject)
	}
	return nil
}

// Done implements plan.Op.
func (o *redriveOp) Done(*plan.Planner) {
	o.applied = o.planned
	if o.more {
		o.hasSweepRow, o.out = true, publish.Appender{}
		o.awaitsFinder = o.finder.Waiting()
		if o.waits && !o.awaitsFinder {
			o.queue.stream.Group.Later(loadPoll, func() { o.queue.submitWhenLoaded(o) })
		} else if !o.awaitsFinder {
			o.queue.submitWhenLoaded(o)
		}
		return
	}
	if o.queue.redrive == o {
		o.queue.redrive = nil
	}
	reply := jsapi.RedriveResponse{
		Response: jsapi.NewResponse(jsapi.VerbStreamRedrive), Redriven: o.applied.Purged, Skipped: o.applied.skipped,
		FirstSeq: o.applied.firstJob, LastSeq: o.applied.lastJob, SkippedFor: o.applied.causes.toResponse(),
		Relatives: o.applied.relatives, Resumed: o.applied.resumed, Already: o.already, Warnings: o.applied.warnings,
		Choices: o.applied.choices,
	}
	reply.Error = o.err
	if o.err != nil {
		o.call.Failed()
	}
	o.call.Answer(reply)
}

// Fail implements plan.Op. If the sweep row is stored, or may be, the leader that finishes the redrive replies.
func (o *redriveOp) Fail(certain bool) { //nolint:revive // flag-parameter: as plan.Op requires
	if !o.hasSweepRow && (certain || !o.more) {
		o.call.Error(jsapi.NewError(jsapi.CodeClusterNotAvail))
	}
}
