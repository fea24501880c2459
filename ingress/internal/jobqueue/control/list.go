package control

import (
	"cmp"
	"slices"

	"github.com/holdfast-mq/holdfast/ingress/api"
	"github.com/holdfast-mq/holdfast/ingress/internal/jobqueue/history"
	"github.com/holdfast-mq/holdfast/ingress/jsapi"
	"github.com/holdfast-mq/holdfast/ingress/plan"
	"github.com/holdfast-mq/holdfast/storage/record"
)

func (q *Queue) list(ac *api.Call) *jsapi.Error {
	o := &listOp{q: q, ac: ac}
	req := &o.req
	states := []jsapi.JobState{
		"", jsapi.JobBlocked, jsapi.JobDelayed, jsapi.JobReady, jsapi.JobRunning, jsapi.JobDead, jsapi.JobSchedule,
		jsapi.JobWaiting,
	}
	if err := jsapi.DecodeStrict(ac.Body, req); err != nil {
		return err
	}
	if name := cmp.Or(req.Batch, req.After); name != "" {
		if err := q.checkBatch(`"batch" or "after"`, name); err != nil {
			return err
		}
		states = append(states, jsapi.JobDone, jsapi.JobCancelled)
	}
	switch {
	case req.Batch != "" && req.After != "":
		return badRequest(`"batch" and "after" cannot be combined: send only one of them`)
	case !slices.Contains(states, req.State):
		return badRequest(`invalid "state" %.64q: use blocked, waiting, delayed, ready, running, dead or schedule; `+
			"jobs that have ended are in the history stream", req.State)
	case req.Filter != "" && !jsapi.ValidSubject(req.Filter):
		return badRequest(`invalid "filter" %.64q: use a subject, which may have wildcards`, req.Filter)
	case req.Limit < 0 || req.Limit > jsapi.MaxJobListLimit:
		return badRequest(`invalid "limit" %d: use a number from 1 to %d`, req.Limit, jsapi.MaxJobListLimit)
	}
	return q.submitRead(o, ac)
}

// listOp is JOB.LIST.
type listOp struct {
	plan.OpBase
	q   *Queue
	ac  *api.Call
	req jsapi.JobListRequest
	// What Plan decided.
	page      jsapi.JobListResponse
	err       *jsapi.Error
	searching bool // for the schedules without a row, so the operation is planned again
}

// A source returns the next candidate at or above a sequence, and where to continue, which is 0 at the end. It may return
// no message before the end; cost is its work in messages.
type source func(from uint64) (m *record.Message, next uint64, cost int)

// Plan implements plan.Op.
func (o *listOp) Plan(*plan.Planner) uint64 {
	s := o.q.plan()
	o.page = jsapi.JobListResponse{Response: jsapi.NewResponse(jsapi.VerbJobList), Jobs: []jsapi.JobInfo{}}
	if o.err, o.searching = nil, false; s == nil {
		o.err = jsapi.NewError(jsapi.CodeStreamNotFound)
		return 0
	}
	if o.req.Batch != "" || o.req.After != "" {
		o.listBatch(s)
		return o.q.env.History.DependsOn()
	}
	if o.searching = o.req.State == jsapi.JobSchedule && !o.q.schedules.search(s); o.searching {
		return 0
	}
	candidates, from := o.source(s), max(o.req.From, 1)
	limit, work, bytes := cmp.Or(o.req.Limit, jsapi.DefaultJobListLimit), 0, 0
	for from != 0 && len(o.page.Jobs) < limit && work < jsapi.MaxJobListScan && bytes < plan.StepBytes {
		m, next, cost := candidates(from)
		if from, work = next, work+cost; m != nil {
			bytes += len(m.Header) + len(m.Payload)
			o.add(s, m)
		}
	}
	o.page.Next = from
	return o.q.st.DependsOn()
}

func (o *listOp) source(s *plan.Stream) source {
	switch o.req.State {
	case "":
	case jsapi.JobSchedule:
		return listed(s, func(from uint64) uint64 { return o.q.schedules.next(s, from) })
	default:
		if seqs, ok := o.q.env.Index.Find(o.req.State); ok {
			slices.Sort(seqs)
			return listed(s, func(from uint64) uint64 { return firstFrom(seqs, from) })
		}
	}
	return scan(s, o.req.Filter)
}

// firstFrom returns the first of the sorted sequences at or above from, or 0.
func firstFrom(seqs []uint64, from uint64) uint64 {
	if i, _ := slices.BinarySearch(seqs, from); i < len(seqs) {
		return seqs[i]
	}
	return 0
}

// listed is the source of the sequences that first returns: the lowest at or above from, or 0.
func listed(s *plan.Stream, first func(from uint64) uint64) source {
	return func(from uint64) (*record.Message, uint64, int) {
		seq := first(from)
		if seq == 0 {
			return nil, 0, 0
		}
		return s.Planned(seq), first(seq + 1), 1
	}
}

// scan is the source of all messages. It uses the subject index for a filter without wildcards.
func scan(s *plan.Stream, filter string) source {
	var filters []string
	if filter != "" && !jsapi.HasWildcards(filter) {
		filters = []string{filter}
	}
	return func(from uint64) (*record.Message, uint64, int) {
		m, next := s.Search(from, filters, jsapi.MaxJobListScan)
		if next > s.Applied().LastSeq {
			next = 0
		}
		if m == nil { // the search has passed many rows
			return nil, next, jsapi.MaxJobListScan
		}
		return s.Planned(m.Seq), next, 1
	}
}

// add appends a job to the page if it meets the conditions.
func (o *listOp) add(s *plan.Stream, m *record.Message) {
	req := &o.req
	if req.Filter != "" && !jsapi.SubjectMatches(req.Filter, m.Subject) {
		return
	}
	var labels jsapi.JobInfo
	o.q.env.Rules.DescribeHeaders(&labels, m)
	msgID, _ := jsapi.HeaderGet(m.Header, jsapi.HdrMsgID)
	if !meets(req.Tenant, labels.Tenant) || !meets(req.Key, labels.Key) ||
		!meets(req.ID, labels.ID) && req.ID != string(msgID) {
		return
	}
	if info := o.q.describe(s, m); meets(req.State, info.State) {
		info.Data = nil
		history.Abridge(info)
		o.page.Jobs = append(o.page.Jobs, *info)
	}
}

func meets[T ~string](condition, value T) bool { return condition == "" || condition == value }

// Done implements plan.Op.
func (o *listOp) Done(*plan.Planner) {
	switch {
	case o.err != nil:
		o.ac.Error(o.err)
	case o.searching:
		o.q.st.YieldReply(o)
	default:
		o.ac.Answer(o.page)
	}
}

// Fail implements plan.Op.
func (o *listOp) Fail(bool) { o.ac.Abandon() }
