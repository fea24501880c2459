package control

import (
	"bytes"
	"cmp"
	"encoding/json"
	"slices"
	"time"

	"github.com/holdfast-mq/holdfast/ingress/api"
	"github.com/holdfast-mq/holdfast/ingress/jobqueue/history"
	"github.com/holdfast-mq/holdfast/ingress/jsapi"
	"github.com/holdfast-mq/holdfast/ingress/plan"
	"github.com/holdfast-mq/holdfast/storage/record"
)

const (
	// listStep and listStepBytes bound one step of a list. A step reads at least one candidate.
	listStep      = 100 * time.Microsecond
	listStepBytes = 256 << 10
	// maxListData ends a page whose jobs have this many bytes of Data and Asks.
	maxListData = 256 << 10
)

func (q *Queue) listJobs(call *api.Call) *jsapi.Error {
	o := &listOp{queue: q, call: call}
	err := jsapi.DecodeStrict(call.Body, &o.req)
	if err != nil {
		return err
	}
	if o.req.View == viewRecords {
		return badRequest(`only JOB.SEARCH and JOB.BULK accept the view "records": list with the view "ended"`)
	}
	o.selector, err = q.newSelector(&o.req)
	if err != nil {
		return err
	}
	return q.submitRead(o, call)
}

// listOp is JOB.LIST.
type listOp struct {
	plan.OpBase
	listing
	selector
	queue *Queue
	call  *api.Call
	req   jsapi.JobListRequest
}

// listing is the progress of a listOp.
type listing struct {
	source   source // nil before the first step
	rebuilds int    // Queue.rebuilds at the first step
	// page.Next is the position of the source.
	page jsapi.JobListResponse
	err  *jsapi.Error
	// work and bytes count the candidates that were read, and data the bytes of Data in the page.
	work, bytes, data int
	unfinished        bool // the operation is planned again
}

// A source is an iterator over the candidates of a page. Each call passes the next candidate at or above a position to
// the function that adds it. It returns the next position, which is 0 at the end, and its cost in messages read.
type source func(from uint64) (next uint64, cost int)

// Plan implements plan.Op. It takes one step. Only the last step waits until the state that was read is applied.
func (o *listOp) Plan(*plan.Planner) uint64 {
	s := o.queue.planned()
	if s == nil {
		o.listing = listing{err: jsapi.NewError(jsapi.CodeStreamNotFound)}
		return 0
	}
	o.unfinished = !o.prepare(s)
	if o.unfinished {
		return 0
	}
	if o.source == nil || o.rebuilds != o.queue.rebuilds {
		o.listing = listing{rebuilds: o.queue.rebuilds, page: jsapi.JobListResponse{
			Response: jsapi.NewResponse(jsapi.VerbJobList), Jobs: []jsapi.JobInfo{}, Next: max(o.req.From, 1),
			TenantToken: o.queue.env.Rules.TenantToken,
		}}
		o.source = o.chooseSource(s)
	}
	for began, read := time.Now(), o.bytes; !o.pageComplete(); {
		next, cost := o.source(o.page.Next)
		o.page.Next = next
		o.work += cost
		o.unfinished = !o.pageComplete() && (time.Since(began) > listStep || o.bytes-read > listStepBytes)
		if o.unfinished {
			return 0
		}
	}
	return o.queue.env.History.DependsOn()
}

// prepare takes a step of the work that must precede the page, and reports whether none is left.
func (o *listOp) prepare(s *plan.Stream) bool {
	switch {
	case o.req.State == jsapi.JobSchedule:
		return o.queue.schedules.scanTimers(s)
	case o.req.View == jsapi.JobViewTenants:
		return o.queue.env.Index.CountBlocked()
	}
	return true
}

func (o *listOp) limit() int { return cmp.Or(o.req.Limit, jsapi.DefaultJobListLimit) }

// pageComplete reports whether the page is full or the source has ended. The counts and the views "id" and "next" have
// only one page, and limits of their own.
func (o *listOp) pageComplete() bool {
	switch {
	case o.err != nil || o.page.Next == 0:
		return true
	case o.req.View == jsapi.JobViewID, o.req.View == jsapi.JobViewCounts, o.req.View == viewSummary:
		return false
	case o.req.View == jsapi.JobViewNext:
		return o.work >= o.limit()
	}
	return len(o.page.Jobs)+len(o.page.Tenants)+len(o.page.Values)+len(o.page.Removals) >= o.limit() ||
		o.work >= jsapi.MaxJobListScan ||
		o.bytes >= plan.StepBytes ||
		o.data >= maxListData
}

func (o *listOp) chooseSource(s *plan.Stream) source {
	switch req := &o.req; {
	case req.Batch != "" || req.After != "":
		return o.batchSource(s)
	case req.View == viewEnded:
		return o.endedSource(req.State, o.addEnded)
	case req.View == jsapi.JobViewTenants:
		return o.tenantSource()
	case req.View == jsapi.JobViewLimits:
		return o.limitSource()
	case req.View == jsapi.JobViewRemovals:
		o.page.Permanent = o.queue.env.Removals.WhyPermanent(new(jsapi.RemovalOptions))
		return o.removalSource
	case req.View == jsapi.JobViewAsks:
		return o.askSource(s)
	case !selectsStoredJobs(req.View):
		return o.viewSource(s)
	}
	return o.queue.storedSource(s, &o.req, func(seq uint64) { o.addStored(s, s.Planned(seq)) })
}

// askSource is the source of JobViewAsks. It reads only the jobs that have a journal or a mailbox.
func (o *listOp) askSource(s *plan.Stream) source {
	journals := o.queue.env.Journals
	return seqSource(journals.Next, func(seq uint64) {
		if len(journals.Mailbox(seq).Asks()) > 0 {
			o.addStored(s, s.Planned(seq))
		}
	})
}

// firstFrom returns the first of the sorted sequences at or above from, or 0.
func firstFrom(seqs []uint64, from uint64) uint64 {
	if i, _ := slices.BinarySearch(seqs, from); i < len(seqs) {
		return seqs[i]
	}
	return 0
}

// seqSource is a source over a set of sequences. first returns the lowest of them at or above from, or 0.
func seqSource(first func(from uint64) uint64, add func(seq uint64)) source {
	return func(from uint64) (uint64, int) {
		seq := first(from)
		if seq == 0 {
			return 0, 0
		}
		add(seq)
		return first(seq + 1), 1
	}
}

// scanSource is a source over all messages of a stream. It uses the subject index for a filter without wildcards.
func scanSource(s *plan.Stream, filter string, add func(seq uint64)) source {
	var filters []string
	if filter != "" && !jsapi.HasWildcards(filter) {
		filters = []string{filter}
	}
	return func(from uint64) (uint64, int) {
		m, next := s.Search(from, filters, jsapi.MaxJobListScan)
		if next > s.Applied().LastSeq {
			next = 0
		}
		if m == nil { // the search reached its limit or the end without a match
			return next, jsapi.MaxJobListScan
		}
		add(m.Seq)
		return next, 1
	}
}

// addStored appends a stored job to the page if it meets the conditions. m may be nil.
func (o *listOp) addStored(s *plan.Stream, m *record.Message) {
	if m == nil {
		return
	}
	o.bytes += len(m.Header) + len(m.Payload)
	msgID, _ := jsapi.HeaderGet(m.Header, jsapi.HdrMsgID)
	job := jsapi.JobInfo{Seq: m.Seq, Published: time.Unix(0, m.Time), Subject: m.Subject, MsgID: string(msgID)}
	o.queue.env.Rules.DescribeHeaders(&job, m)
	if o.selectsAttributes(&job) {
		o.addInfo(o.queue.describeJob(s, m))
	}
}

// addJobOrRecord is addStored for a job that may have ended.
func (o *listOp) addJobOrRecord(s *plan.Stream, seq uint64) {
	if m := s.Planned(seq); m != nil {
		o.addStored(s, m)
	} else if info := o.queue.env.History.RecordIf(seq, o.req.State); info != nil {
		o.bytes += len(info.Data) + len(info.Result)
		o.addEnded(info)
	}
}

// addEnded appends the job of a record or a dead letter to the page if it meets the conditions.
func (o *listOp) addEnded(info *jsapi.JobInfo) {
	if o.selectsAttributes(info) {
		o.addInfo(info)
	}
}

// addInfo appends a job to the page if it is in the requested state.
func (o *listOp) addInfo(info *jsapi.JobInfo) {
	if !o.selectsState(info) {
		return
	}
	if o.req.View == jsapi.JobViewAsks {
		o.queue.addAsks(info)
		if info.Asks == nil {
			return
		}
		asks, _ := json.Marshal(info.Asks) // only to measure them
		o.data += len(asks)
	}
	if !o.req.Data {
		info.Data = nil
	}
	info.Data, info.Result = bytes.Clone(info.Data), nil // the page must not keep whole payloads in memory
	history.Abridge(info)
	o.page.Jobs = append(o.page.Jobs, *info)
	o.data += len(info.Data)
}

// Done implements plan.Op.
func (o *listOp) Done(*plan.Planner) {
	switch {
	case o.err != nil:
		o.call.Error(o.err)
	case o.unfinished:
		o.queue.stream.YieldReply(o)
	default:
		o.call.Answer(o.page)
	}
}

// Fail implements plan.Op.
func (o *listOp) Fail(bool) { o.call.Abandon() }
