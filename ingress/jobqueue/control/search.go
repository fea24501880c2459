package control

import (
	"bytes"
	"cmp"
	"encoding/json"
	"math"
	"slices"
	"time"

	"github.com/holdfast-mq/holdfast/ingress/api"
	"github.com/holdfast-mq/holdfast/ingress/jsapi"
	"github.com/holdfast-mq/holdfast/ingress/plan"
	"github.com/holdfast-mq/holdfast/ingress/stream/leader"
	"github.com/holdfast-mq/holdfast/storage/record"
)

// searchOp is JOB.SEARCH. Like a list, it fills its page in short steps.
type searchOp struct {
	plan.OpBase
	stream *leader.Stream
	call   *api.Call
	req    jsapi.JobSearchRequest
	finder textFinder
	// open returns the source of the candidates, and matches checks one.
	open    func(s *plan.Stream, add func(seq uint64)) source
	matches func(s *plan.Stream, m *record.Message) bool
	// candidate is the job that matches has checked last. A search of a history or dead-letter stream leaves it nil.
	candidate *jsapi.JobInfo

	source      source
	opened      *plan.Stream // the stream that source reads; nil if it was deleted
	page        jsapi.JobSearchResponse
	work, bytes int
	err         *jsapi.Error
}

func newSearchOp(st *leader.Stream, call *api.Call) (*searchOp, *jsapi.Error) {
	o := &searchOp{stream: st, call: call}
	if err := jsapi.DecodeStrict(call.Body, &o.req); err != nil {
		return nil, err
	}
	if o.req.Firings && st.Config().HistoryFor() == "" {
		return nil, badRequest(`"firings" needs a search of a history stream: send it with the name of that stream`)
	}
	var err *jsapi.Error
	o.finder, err = newTextFinder(o.req.Text)
	if err != nil {
		return nil, err
	}
	o.page = jsapi.JobSearchResponse{
		Response: jsapi.NewResponse(call.Req.Verb), Seqs: []uint64{},
		Next: max(o.req.From, 1), To: cmp.Or(o.req.To, math.MaxUint64),
	}
	return o, nil
}

func (q *Queue) searchJobs(call *api.Call) *jsapi.Error {
	o, err := newSearchOp(q.stream, call)
	if err != nil {
		return err
	}
	wanted, err := q.storedSelector(&o.req.JobListRequest)
	if err != nil {
		return err
	}
	if o.req.Group && !selectsStoredJobs(o.req.View) {
		return badRequest(`"group" needs a search of stored jobs: send it without the view %q`, o.req.View)
	}
	o.open = func(s *plan.Stream, add func(uint64)) source { return q.storedSource(s, wanted.req, add) }
	o.matches = func(s *plan.Stream, m *record.Message) bool {
		var info jsapi.JobInfo
		q.env.History.Describe(&info, m)
		o.candidate = &info
		// Without a history, only the index has an error: that of a dead job.
		lacksText := q.env.History.On() && !o.finder.inJob(m.Payload, info.Errors)
		if lacksText || !wanted.selectsAttributes(&info) {
			return false
		}
		if !wanted.needsState() && !o.req.Group && o.req.Text == "" {
			_, isJob := q.env.Rules.Read(m)
			return isJob
		}
		job := q.describeJob(s, m)
		selected := wanted.selectsJob(job) && (q.env.History.On() || o.finder.inJob(m.Payload, job.Errors))
		if selected && o.req.Group {
			o.addToGroup(m, job)
		}
		return selected
	}
	if o.req.View == viewEnded {
		o.searchLetters(q, &wanted)
	}
	if o.req.View == viewRecords {
		o.searchRecords(q, &wanted)
	}
	return q.submitRead(o, call)
}

func (o *searchOp) addToGroup(m *record.Message, job *jsapi.JobInfo) {
	group := jsapi.JobGroup{State: job.State}
	if job.Retrying() {
		group.State = jsapi.JobState(jsapi.JobViewRetrying)
	}
	if o.req.Text != "" {
		group.In = o.finder.placeIn(m.Payload, job)
	}
	i := slices.IndexFunc(o.page.Groups, func(g jsapi.JobGroup) bool { return g.State == group.State && g.In == group.In })
	if i < 0 {
		i = len(o.page.Groups)
		o.page.Groups = append(o.page.Groups, group)
	}
	o.page.Groups[i].Seqs = append(o.page.Groups[i].Seqs, m.Seq)
}

// SearchCompanion serves a JOB.SEARCH of a history or dead-letter stream, and rejects that of any other stream.
func SearchCompanion(st *leader.Stream, call *api.Call) {
	o, err := newSearchOp(st, call)
	switch {
	case err != nil:
	case st.Config().HistoryFor() == "" && st.Config().DeadLetterFor() == "":
		err = ErrNotAQueue(call.Req.Stream)
	case o.req.JobListRequest != jsapi.JobListRequest{From: o.req.From} || o.req.Group:
		err = badRequest(`a search of a history or dead-letter stream accepts only "text", "from" and "to"`)
	case st.Config().HistoryFor() != "":
		o.matches = o.matchesRecord
	default:
		o.matches = o.matchesLetter
	}
	if err != nil {
		call.Error(err)
		return
	}
	o.open = func(s *plan.Stream, add func(uint64)) source { return scanSource(s, "", add) }
	st.SubmitCall(o, call)
}

func (o *searchOp) matchesRecord(_ *plan.Stream, m *record.Message) bool {
	if o.req.Firings && !bytes.Contains(m.Payload, []byte(`"scheduled_at":`)) { // JSON escapes the quotes of a text
		return false
	}
	var job struct {
		Data   []byte           `json:"data"`
		Errors []jsapi.JobError `json:"errors"`
	}
	return json.Unmarshal(m.Payload, &job) == nil && o.finder.inJob(job.Data, job.Errors)
}

func (o *searchOp) matchesLetter(_ *plan.Stream, m *record.Message) bool {
	detail, _ := jsapi.HeaderGet(m.Header, jsapi.HdrDeadDetail)
	reason, _ := jsapi.HeaderGet(m.Header, jsapi.HdrDeadReason)
	return o.finder.inJob(m.Payload, []jsapi.JobError{{Reason: string(reason), Text: string(detail)}})
}

// Plan implements plan.Op. It takes one step. It finds only committed messages, so a rebuild leaves the page valid.
func (o *searchOp) Plan(*plan.Planner) uint64 {
	if o.stream.Gone || o.stream.Plan() == nil {
		o.opened = nil
		return 0
	}
	if s := o.stream.Plan(); s != o.opened {
		o.opened = s
		o.source = o.open(s, o.addIfMatching)
		o.page.To = min(o.page.To, s.Applied().LastSeq)
	}
	for began, read := time.Now(), o.bytes; !o.pageComplete(); {
		next, cost := o.source(o.page.Next)
		o.page.Next = next
		o.work += cost
		if next > o.page.To {
			o.page.Next = 0
		}
		if !o.pageComplete() && (time.Since(began) > listStep || o.bytes-read > listStepBytes) {
			return 0
		}
	}
	return o.stream.DependsOn()
}

func (o *searchOp) addIfMatching(seq uint64) {
	if m := o.opened.Planned(seq); m != nil && seq <= o.page.To {
		o.bytes += len(m.Header) + len(m.Payload)
		if o.matches(o.opened, m) {
			o.page.Seqs = append(o.page.Seqs, seq)
			o.err = checkScope(&o.req.JobListRequest, o.candidate)
		}
	}
}

func (o *searchOp) pageComplete() bool {
	atLimit := o.req.Limit > 0 && len(o.page.Seqs) >= o.req.Limit
	return o.page.Next == 0 || o.work >= jsapi.MaxJobListScan || o.bytes >= plan.StepBytes ||
		atLimit || o.err != nil
}

// Done implements plan.Op.
func (o *searchOp) Done(*plan.Planner) {
	switch {
	case o.opened == nil:
		o.call.Error(jsapi.NewError(jsapi.CodeStreamNotFound))
	case o.err != nil:
		o.call.Error(o.err)
	case o.pageComplete():
		o.call.Answer(o.page)
	default:
		o.stream.YieldReply(o)
	}
}

// Fail implements plan.Op.
func (o *searchOp) Fail(bool) { o.call.Abandon() }
