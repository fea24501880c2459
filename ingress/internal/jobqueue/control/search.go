package control

import (
	"cmp"
	"encoding/json"
	"math"
	"time"

	"github.com/holdfast-mq/holdfast/ingress/api"
	"github.com/holdfast-mq/holdfast/ingress/internal/leader"
	"github.com/holdfast-mq/holdfast/ingress/jsapi"
	"github.com/holdfast-mq/holdfast/ingress/plan"
	"github.com/holdfast-mq/holdfast/storage/record"
)

// searchOp is JOB.SEARCH. Like a list, it fills its page in short steps.
type searchOp struct {
	plan.OpBase
	st     *leader.Stream
	ac     *api.Call
	req    jsapi.JobSearchRequest
	finder textFinder
	// open returns the source of the candidates, and matches checks one.
	open    func(s *plan.Stream, add func(seq uint64)) source
	matches func(s *plan.Stream, m *record.Message) bool

	source      source
	opened      *plan.Stream // which source reads; nil if the stream was deleted
	page        jsapi.JobSearchResponse
	work, bytes int
}

func newSearchOp(st *leader.Stream, ac *api.Call) (*searchOp, *jsapi.Error) {
	o := &searchOp{st: st, ac: ac}
	if err := jsapi.DecodeStrict(ac.Body, &o.req); err != nil {
		return nil, err
	}
	if len(o.req.Text) > maxSearchText {
		return nil, badRequest("the text has %d bytes: search for at most %d", len(o.req.Text), maxSearchText)
	}
	o.finder = newTextFinder(o.req.Text)
	o.page = jsapi.JobSearchResponse{
		Response: jsapi.NewResponse(ac.Req.Verb), Seqs: []uint64{},
		Next: max(o.req.From, 1), To: cmp.Or(o.req.To, math.MaxUint64),
	}
	return o, nil
}

func (q *Queue) search(ac *api.Call) *jsapi.Error {
	o, err := newSearchOp(q.st, ac)
	if err != nil {
		return err
	}
	wanted, err := q.storedSelector(&o.req.JobListRequest)
	if err != nil {
		return err
	}
	o.open = func(s *plan.Stream, add func(uint64)) source { return q.storedSource(s, wanted.req, add) }
	o.matches = func(s *plan.Stream, m *record.Message) bool {
		var info jsapi.JobInfo
		q.env.History.Describe(&info, m)
		return wanted.selectsLabels(&info) && o.finder.inJob(m.Payload, info.Errors) && wanted.selectsJob(q.describe(s, m))
	}
	if o.req.View == viewEnded {
		o.searchLetters(q, &wanted)
	}
	return q.submitRead(o, ac)
}

// SearchCompanion answers a JOB.SEARCH of a stream that is not a job queue.
func SearchCompanion(st *leader.Stream, ac *api.Call) {
	o, err := newSearchOp(st, ac)
	switch {
	case err != nil:
	case st.Config().HistoryFor() == "" && st.Config().DeadLetterFor() == "":
		err = ErrNotAQueue(ac.Req.Stream)
	case o.req.JobListRequest != jsapi.JobListRequest{From: o.req.From}:
		err = badRequest(`a search of a history or dead-letter stream accepts only "text", "from" and "to"`)
	case st.Config().HistoryFor() != "":
		o.matches = o.matchesRecord
	default:
		o.matches = o.matchesLetter
	}
	if err != nil {
		ac.Error(err)
		return
	}
	o.open = func(s *plan.Stream, add func(uint64)) source { return scan(s, "", add) }
	st.SubmitCall(o, ac)
}

func (o *searchOp) matchesRecord(_ *plan.Stream, m *record.Message) bool {
	var job struct {
		Data   []byte           `json:"data"`
		Errors []jsapi.JobError `json:"errors"`
	}
	return json.Unmarshal(m.Payload, &job) == nil && o.finder.inJob(job.Data, job.Errors)
}

func (o *searchOp) matchesLetter(_ *plan.Stream, m *record.Message) bool {
	detail, _ := jsapi.HeaderGet(m.Header, jsapi.HdrDeadDetail)
	return o.finder.inBytes(detail) || o.finder.inBytes(m.Payload)
}

// Plan implements plan.Op. It takes one step. It finds only committed messages, so a rebuild leaves the page valid.
func (o *searchOp) Plan(*plan.Planner) uint64 {
	if o.st.Gone || o.st.Plan() == nil {
		o.opened = nil
		return 0
	}
	if s := o.st.Plan(); s != o.opened {
		o.opened, o.source, o.page.To = s, o.open(s, o.add), min(o.page.To, s.Applied().LastSeq)
	}
	for began, read := time.Now(), o.bytes; !o.ended(); {
		next, cost := o.source(o.page.Next)
		if o.page.Next, o.work = next, o.work+cost; next > o.page.To {
			o.page.Next = 0
		}
		if !o.ended() && (time.Since(began) > listStep || o.bytes-read > listStepBytes) {
			return 0
		}
	}
	return o.st.DependsOn()
}

func (o *searchOp) add(seq uint64) {
	if m := o.opened.Planned(seq); m != nil && seq <= o.page.To {
		if o.bytes += len(m.Header) + len(m.Payload); o.matches(o.opened, m) {
			o.page.Seqs = append(o.page.Seqs, seq)
		}
	}
}

func (o *searchOp) ended() bool {
	return o.page.Next == 0 || o.work >= jsapi.MaxJobListScan || o.bytes >= plan.StepBytes ||
		o.req.Limit > 0 && len(o.page.Seqs) >= o.req.Limit
}

// Done implements plan.Op.
func (o *searchOp) Done(*plan.Planner) {
	switch {
	case o.opened == nil:
		o.ac.Error(jsapi.NewError(jsapi.CodeStreamNotFound))
	case o.ended():
		o.ac.Answer(o.page)
	default:
		o.st.YieldReply(o)
	}
}

// Fail implements plan.Op.
func (o *searchOp) Fail(bool) { o.ac.Abandon() }
