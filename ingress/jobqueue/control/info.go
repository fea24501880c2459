package control

import (
	"cmp"
	"encoding/json"
	"time"

	"github.com/holdfast-mq/holdfast/ingress/api"
	"github.com/holdfast-mq/holdfast/ingress/jobqueue/deadletter"
	"github.com/holdfast-mq/holdfast/ingress/jobs"
	"github.com/holdfast-mq/holdfast/ingress/jobs/journal"
	"github.com/holdfast-mq/holdfast/ingress/jobs/output"
	"github.com/holdfast-mq/holdfast/ingress/jsapi"
	"github.com/holdfast-mq/holdfast/ingress/jsapi/unset"
	"github.com/holdfast-mq/holdfast/ingress/plan"
)

type infoRequest struct {
	jsapi.JobInfoRequest
	// Seqs asks for the outcomes of many jobs, in place of the info of one.
	Seqs []uint64 `json:"seqs"`
	// OutputAfter asks for the job's output after a position, in place of its info.
	OutputAfter  *uint64  `json:"output_after"`
	OutputTopics []string `json:"output_topics"`
	// Data asks for the whole payload, in place of its start.
	Data bool `json:"data"`
}

func (q *Queue) checkInfo(req *infoRequest) *jsapi.Error {
	switch page := req.JournalFrom; {
	case req.Data && (req.Batch != "" || req.Seqs != nil || req.OutputAfter != nil):
		return badRequest(`"data" needs the info of one job`)
	case req.OutputAfter != nil || req.OutputTopics != nil:
		return q.checkFollow(req)
	case page != nil && (*page < 0 || req.Batch != "" || req.Seqs != nil):
		return badRequest(`"journal_from" takes an index from 0, and needs a job`)
	case req.Seqs == nil:
		return q.checkRef(jsapi.VerbJobInfo, &req.JobRef)
	case len(req.Seqs) == 0 || len(req.Seqs) > maxAwaited || req.JobRef != jsapi.JobRef{}:
		return badRequest(`"seqs" takes 1 to %d sequences, and no other field but "wait"`, maxAwaited)
	}
	return nil
}

func (q *Queue) getInfo(call *api.Call, age time.Duration) *jsapi.Error {
	var req infoRequest
	if err := cmp.Or(jsapi.DecodeStrict(call.Body, &req), q.checkInfo(&req)); err != nil {
		return err
	}
	o := &infoOp{jobOp: jobOp{queue: q, call: call, ref: req.JobRef, journalFrom: req.JournalFrom}, wholeData: req.Data}
	var valid bool
	o.maxResult, valid = maxResult(call)
	if !valid {
		return badRequest("invalid %s: use a number of bytes", hdrMaxResult)
	}
	caller, err := callerOf(call)
	if err != nil {
		return err
	}
	o.caller = caller
	if req.Seqs != nil {
		o.search = &outcomeSearch{queue: q, asked: req.Seqs, limit: replySpace(call), watch: o.addWatch}
		o.search.maxResult = o.maxResult
	}
	if req.OutputAfter != nil {
		query := output.Query{After: *req.OutputAfter, Topics: req.OutputTopics, Space: replySpace(call)}
		o.follower = &follower{query: query, asked: req.Seq}
		o.ref.Follow = true
	}
	if req.Wait != "" {
		if err := q.CheckDuration("wait", req.Wait); err != nil {
			return err
		}
		wait, err := jsapi.ParseDuration(req.Wait)
		if err != nil || wait < 0 || wait > jsapi.MaxJobWait {
			return badRequest(`invalid "wait" %.64q: use a duration from 0s to %v`, req.Wait, jsapi.MaxJobWait)
		}
		// The timeout of the client also ran while the request was queued.
		o.until = q.stream.Group.Clock.Now() + int64(wait-age)
	}
	return q.submitRead(o, call)
}

// watched identifies the job or the batch that a request waits for.
type watched struct {
	seq    uint64
	batch  jobs.Name
	output bool // it waits for the job's lines
}

// infoOp is JOB.INFO. A request that waits is planned again whenever its job may have become final, and when its wait
// expires.
type infoOp struct {
	jobOp
	until           int64          // when the wait expires
	cancels         bool           // the request is the CANCEL of a batch, and that is not yet applied
	withDescendants bool           // that CANCEL includes the descendants
	wholeData       bool           // see infoRequest.Data
	maxResult       int            // see hdrMaxResult
	caller          uint64         // see hdrCaller
	search          *outcomeSearch // for a request with "seqs"
	follower        *follower      // for a request with "output_after"

	watched   []watched      // its keys in Queue.waits
	idle      bool           // it waits for a wake, and is neither in the planner nor in Queue.woken
	outdated  bool           // it was woken after its last Plan, or has more to read
	closed    bool           // it has had its reply, or was left to the next leader
	final     *jsapi.JobInfo // from Queue.Ended, for a job that leaves no record
	death     *jsapi.JobInfo // the job as it died, with the saved state that its record lacks
	planAgain bool           // the last Plan did not produce the reply
}

// Plan implements plan.Op. The wait begins here, so that no change after this state is missed.
func (o *infoOp) Plan(p *plan.Planner) uint64 {
	q := o.queue
	if o.search != nil {
		return o.planOutcomes(p)
	}
	if o.follower != nil {
		return o.planOutput(p)
	}
	pending := o.lookupTarget()
	o.redriveWarnings = nil
	o.outdated = false
	o.planAgain = !o.closed && pending && p.Now() < o.until
	if o.planAgain && o.watched == nil {
		if o.ref.Batch != "" {
			o.addWatch(watched{batch: jobs.BatchName(o.ref.Tenant, o.ref.Batch)})
		} else {
			o.ref = jsapi.JobRef{Seq: o.info.Seq}
			o.addWatch(watched{seq: o.info.Seq})
		}
		o.enforceLimit()
	}
	if (o.journalFrom == nil && !o.wholeData) || o.planAgain || q.planned() == nil {
		return q.env.History.DependsOn()
	}
	o.addRequestedParts()
	return max(q.env.History.DependsOn(), q.env.Letters.DependsOn())
}

// addRequestedParts adds the whole payload and a page of the journal to the info, as far as the request asks for them.
func (o *infoOp) addRequestedParts() {
	q := o.queue
	l := o.findLetter()
	if o.wholeData && o.err == nil {
		o.addWholeData(l)
	}
	switch {
	case o.journalFrom == nil:
	case l != nil:
		o.addJournalPage(q.env.Letters.Journals(), l.Seq)
		if l.UnreadOf() != 0 && o.info.Journal == nil { // the record has fewer of the messages, and may have expired
			box := q.env.Letters.Journals().Mailbox(l.Seq)
			o.info.Unread, o.info.UnreadMessages = box.Unread(), box.Oldest(replySpace(o.call)*2/3)
		}
		if j := o.info.Journal; j != nil && *o.journalFrom >= j.Entries { // not for each page, because this reads them all
			o.redriveWarnings = q.env.Letters.ReplayWarnings(l)
		}
	case o.err == nil:
		o.addJournalPage(q.env.Journals, o.info.Seq)
	}
}

// planOutcomes takes one step of a request with "seqs". Only the last step waits until the state that was read is
// applied.
func (o *infoOp) planOutcomes(p *plan.Planner) uint64 {
	q, s := o.queue, o.queue.planned()
	if s == nil || o.closed {
		o.planAgain, o.err = false, jsapi.NewError(jsapi.CodeStreamNotFound)
		return 0
	}
	if o.watched == nil {
		for _, seq := range o.search.asked {
			o.addWatch(watched{seq: seq})
		}
		o.enforceLimit()
		if o.err != nil {
			return 0
		}
	}
	o.outdated = !o.search.step(s)
	keepsWaiting := len(o.search.outcomes) == 0 && p.Now() < o.until
	o.planAgain = o.outdated || keepsWaiting
	if o.planAgain {
		return 0
	}
	return q.env.History.DependsOn()
}

// findLetter returns the dead letter of the job, or nil. If the search is incomplete, the request is planned again.
func (o *infoOp) findLetter() *deadletter.Letter {
	if o.err == nil {
		return o.letterOfJob(o.info.Seq, o.info.DeadSeq)
	}
	l, complete := o.lookupUnrecorded()
	o.planAgain, o.outdated = !complete, !complete
	return l
}

// otherFields is the space in a reply for the fields around a job's info.
const otherFields = 1 << 10

// addJournalPage adds as many lines of the journal as the reply has space for.
func (o *infoOp) addJournalPage(journals *journal.Store, seq uint64) {
	env, info := &o.queue.env, *o.info // other requests may share it
	rest, _ := json.Marshal(&info)     // only to measure the rest of the reply
	journals.Page(seq, &info, *o.journalFrom, env.MaxPayload()-len(rest)-otherFields)
	o.info = &info
}

// lookupTarget looks up the job or batch, and reports whether it is still pending.
func (o *infoOp) lookupTarget() (pending bool) {
	if o.ref.Batch != "" {
		return o.lookupBatch()
	}
	if m := o.lookupJob(); m != nil {
		o.final, o.death = nil, nil // a rebuild may have undone the end
		if o.caller != 0 && !o.info.State.Final() {
			o.err = o.queue.env.Limits.CheckWait(o.caller, o.info)
		}
		if o.queue.awaitsLetter(o.info) {
			o.death = o.info
		}
		return o.err == nil && (o.death != nil || !o.info.State.Final())
	}
	if o.info == nil && o.final != nil {
		o.info, o.err = o.final, nil
	}
	if o.err == nil && o.death != nil && o.info.State == jsapi.JobDead {
		o.death.Ended, o.death.DeadSeq = o.info.Ended, o.info.DeadSeq
		o.info = o.death
	}
	return o.err == nil && !o.info.State.Final()
}

// awaitsLetter reports whether a job in the queue is about to become a dead letter. A wait lasts until then, so that its
// caller can list or redrive that letter. A wait for many jobs does not, because a record may lack their errors.
func (q *Queue) awaitsLetter(info *jsapi.JobInfo) bool {
	return info.State == jsapi.JobDead && q.env.Index.MovesDead()
}

// addWatch registers the operation to be woken by a change of a job or batch, and when its wait expires.
func (o *infoOp) addWatch(w watched) {
	q := o.queue
	if o.watched == nil {
		q.waiting++
		q.env.Waits.bytes += requestBytes + len(o.call.Body)
		q.stream.Group.Timers.Set(o, o.until)
	}
	if q.waits[w] == nil {
		q.waits[w] = make(map[*infoOp]struct{})
	}
	q.waits[w][o] = struct{}{}
	o.watched = append(o.watched, w)
	q.env.Waits.bytes += watchBytes
}

// enforceLimit ends a wait that has just begun if the group has no memory for it.
func (o *infoOp) enforceLimit() {
	if q := o.queue; q.waiting <= assuredWaits || !q.env.Waits.overLimit() {
		return
	}
	o.removeWatches()
	o.planAgain = false
	if !o.cancels {
		o.err = jsapi.WithText(jsapi.CodeStreamTooManyRequests,
			"too many requests are waiting for jobs: try again, or raise the node's --memory")
	}
}

func (o *infoOp) removeWatches() {
	q := o.queue
	if o.watched == nil {
		return
	}
	for _, w := range o.watched {
		delete(q.waits[w], o)
		if len(q.waits[w]) == 0 {
			delete(q.waits, w)
		}
	}
	q.waiting--
	q.env.Waits.bytes -= requestBytes + len(o.call.Body) + watchBytes*len(o.watched)
	o.watched = nil
	q.stream.Group.Timers.Set(o, 0)
}

func (o *infoOp) close() {
	o.closed = true
	o.removeWatches()
}

// Done implements plan.Op.
func (o *infoOp) Done(p *plan.Planner) {
	var page *outputResponse
	if o.follower != nil && !o.closed && o.err == nil {
		page = o.readOutput()
		o.planAgain = page == nil
	}
	switch {
	case o.closed:
	case page != nil:
		o.close()
		o.call.Answer(page)
	case !o.planAgain && o.search != nil && o.err == nil:
		o.close()
		o.omitUnsetFields()
		o.call.Answer(outcomesResponse{jsapi.NewResponse(jsapi.VerbJobInfo), o.search.outcomes})
	case !o.planAgain:
		o.close()
		o.omitUnsetFields()
		o.limitResult()
		o.jobOp.Done(p)
	default:
		o.info = nil
		o.idle = true
		o.cancels = false
		if o.outdated {
			o.wake()
		}
	}
}

// omitUnsetFields changes the results of the reply if its reader needs that; see package unset.
func (o *infoOp) omitUnsetFields() {
	switch {
	case !unset.IsOldRequest(o.call.Body):
	case o.search != nil:
		for i := range o.search.outcomes {
			o.search.outcomes[i].Result = unset.Omit(o.search.outcomes[i].Result)
		}
	case o.info != nil:
		o.info = new(*o.info) // other requests may share it
		o.info.Result = unset.Omit(o.info.Result)
	}
}

// Fail implements plan.Op.
func (o *infoOp) Fail(bool) {
	if !o.closed {
		o.close()
		o.call.Abandon()
	}
}

// Due implements leader.Timer.
func (o *infoOp) Due(int64) {
	o.until = 0
	o.wake()
}

// wake plans the operation again. That happens in a later turn, because an Indexer must not submit operations.
func (o *infoOp) wake() {
	q := o.queue
	o.outdated = true
	if !o.idle {
		return
	}
	o.idle = false
	q.woken = append(q.woken, o)
	if len(q.woken) == 1 {
		q.stream.Group.Post(q.submitWoken)
	}
}

func (q *Queue) submitWoken() {
	woken := q.woken
	q.woken = nil
	for _, o := range woken {
		if !o.closed {
			q.stream.Group.Submit(o)
		}
	}
}

// Watches reports whether the owner must call Ended for a job.
func (q *Queue) Watches(seq uint64) bool {
	_, remembered := q.env.Waits.recall(q.keyOf(seq))
	isEnding := q.ending != nil && q.ending.info.Seq == seq
	return remembered || len(q.waits[watched{seq: seq}]) > 0 || isEnding
}

// Ended passes the final info of a job whose removal has just been planned to the requests that wait for it.
func (q *Queue) Ended(info *jsapi.JobInfo) {
	if q.ending != nil && q.ending.info.Seq == info.Seq {
		q.ending.info = info
	}
	_, remember := q.env.Waits.recall(q.keyOf(info.Seq))
	for o := range q.waits[watched{seq: info.Seq}] {
		o.final = info
		remember = remember || o.search != nil
	}
	if remember {
		q.env.Waits.remember(q.keyOf(info.Seq), outcomeOf(info))
	}
	q.wakeWaiters(watched{seq: info.Seq})
}

// Changed is called when the death of a job or the removal of a schedule has been planned.
func (q *Queue) Changed(seq uint64) {
	q.env.Waits.forget(q.keyOf(seq))
	q.wakeWaiters(watched{seq: seq})
}

func (q *Queue) wakeWaiters(w watched) {
	for o := range q.waits[w] {
		o.wake()
		if o.search != nil {
			o.search.changed = true
		}
	}
}

// Purged is called when the removal of all jobs has been planned.
func (q *Queue) Purged() {
	q.epoch = q.env.Waits.newEpoch()
	q.WakeAll()
}

// WakeAll plans all waiting requests again.
func (q *Queue) WakeAll() {
	for w := range q.waits {
		q.wakeWaiters(w)
	}
}

// Leave abandons the waiting requests when this node's leadership ends.
func (q *Queue) Leave() { q.closeWaits((*api.Call).Abandon) }

// Deleted fails the waiting requests when the stream is deleted.
func (q *Queue) Deleted() {
	q.closeWaits(func(call *api.Call) { call.Error(jsapi.NewError(jsapi.CodeStreamNotFound)) })
}

func (q *Queue) closeWaits(answer func(*api.Call)) {
	for o := range q.secondPasses {
		if o.sleeps {
			o.sleeps = false
			answer(o.call)
		}
	}
	clear(q.secondPasses)
	for _, waits := range q.waits {
		for o := range waits {
			o.close()
			answer(o.call)
		}
	}
}
