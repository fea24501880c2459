package console

import (
	"cmp"
	"context"
	"math"
	"net/url"
	"slices"
	"strconv"
	"time"

	"github.com/holdfast-mq/holdfast/ingress/jobclient"
	"github.com/holdfast-mq/holdfast/ingress/jsapi"
	"github.com/holdfast-mq/holdfast/ingress/jsapi/errortext"
)

// job is a job's info for the page. Its own fields hide those of the info.
type job struct {
	jsapi.JobInfo
	Seq     uint64   `json:"seq,string"`
	Holder  uint64   `json:"holder,string,omitempty"`
	DeadSeq uint64   `json:"dead_seq,string,omitempty"`
	Result  *content `json:"result,omitempty"`
	// Saved takes the place of the checkpoint and the signals.
	Saved        []savedEntry `json:"saved,omitempty"`
	RedrivenFrom []string     `json:"redriven_from,omitempty"`
	// RedrivenAs is the latest job that redrives have made of this one. It is not set in a list.
	RedrivenAs uint64 `json:"redriven_as,string,omitempty"`
	// RedriveWarnings name the failures that a redrive would replay. They are not set in a list.
	RedriveWarnings []string `json:"redrive_warnings,omitempty"`
	// PayloadCut is set if the info has only the start of the payload, so that the job's record cannot run again.
	PayloadCut bool `json:"payload_cut,omitempty"`
	// Abridged is set if a list has read only the start of the record.
	Abridged bool `json:"abridged,omitempty"`

	// Workflow is set if the job has a journal. Its attempts then leave out the tries of its steps.
	Workflow   bool   `json:"workflow,omitempty"`
	Parent     uint64 `json:"parent,string,omitempty"`
	FailureSeq uint64 `json:"failure_seq,string,omitempty"`
	FailureOf  uint64 `json:"failure_of,string,omitempty"`
	// RedrivenWith and KeptFor are not set in a list.
	RedrivenWith uint64 `json:"redriven_with,string,omitempty"`
	KeptFor      uint64 `json:"kept_for,string,omitempty"`
	// Failing is the result of jsapi.JobInfo.Failing.
	Failing bool `json:"failing,omitempty"`
	// Awaited sums up the waits of a suspended workflow. Timeline is not set in a list.
	Awaited  string     `json:"awaited,omitempty"`
	Waits    []wait     `json:"waits,omitempty"`
	Asks     []shownAsk `json:"asks,omitempty"`
	Timeline *timeline  `json:"timeline,omitempty"`
	// Wait is the wait that the button to run the job ends: the one with the earliest deadline.
	Wait *jsapi.JobWait `json:"wait,omitempty"`
	// UnreadMessages and ErrorFields, which are those of the last error, are not set in a list.
	UnreadMessages []unreadMessage `json:"unread_messages,omitempty"`
	ErrorFields    string          `json:"error_fields,omitempty"`
}

// unreadMessage is a message in the record of a job.
type unreadMessage struct {
	Topic string    `json:"topic"`
	Time  time.Time `json:"time"`
	Value content   `json:"value"`
}

// newJobPreview describes a job from its info alone, so without headers.
func newJobPreview(info *jsapi.JobInfo) preview {
	j := &job{JobInfo: *info, Seq: info.Seq, Holder: info.Holder, DeadSeq: info.DeadSeq}
	j.PayloadCut = len(info.Data) < info.Size
	j.Workflow = info.Journal != nil
	j.RedrivenWith, j.KeptFor = info.RedrivenWith, info.KeptFor
	j.Failing = info.Failing()
	for _, w := range info.Waits {
		j.Waits = append(j.Waits, wait{w, jobclient.DescribeWaits(w)})
	}
	j.Wait = earliestWait(info)
	j.JobInfo.Asks = nil
	for i := range info.Asks {
		j.Asks = append(j.Asks, newAsk(&jobclient.OpenAsk{JobAsk: info.Asks[i], Seq: info.Seq, Tenant: info.Tenant}))
	}
	j.Parent, j.FailureSeq, j.FailureOf = info.Parent, info.FailureSeq, info.FailureOf
	if jobclient.IsSuspended(info) {
		j.Awaited = clip(jobclient.DescribeWaits(info.Waits...))
	}
	if len(info.Result) > 0 {
		j.Result = new(newContent(info.Result, len(info.Result)))
	}
	j.Checkpoint, j.Signals, j.Journal, j.JobInfo.UnreadMessages = nil, nil, nil, nil
	for _, m := range info.UnreadMessages {
		j.UnreadMessages = append(j.UnreadMessages, unreadMessage{m.Topic, m.Time, newContent(m.Value, len(m.Value))})
	}
	j.RedrivenFrom = formatSeqs(info.RedrivenFrom)
	j.Data, j.JobInfo.Result, j.Subject = nil, nil, clip(info.Subject)
	p := preview{
		Seq: info.Seq, Subject: j.Subject, Time: info.Published, Headers: [][2]string{},
		content: newContent(info.Data, textBytes-utf8Slack), Schedule: info.State == jsapi.JobSchedule, Job: j,
	}
	if len(info.Data) > 0 {
		p.Size = info.Size
	}
	if n := len(info.Errors); n > 0 {
		p.Error, j.ErrorFields = clip(errortext.Summary(info.Errors[n-1].Text)), string(info.Errors[n-1].Fields)
		j.Errors = slices.Clone(info.Errors)
		j.Errors[n-1].Fields = "" // the page would round large numbers
	}
	return p
}

func earliestWait(info *jsapi.JobInfo) *jsapi.JobWait {
	waits := info.OpenWaits()
	if len(waits) == 0 {
		return nil
	}
	deadline := func(w jsapi.JobWait) int64 { return cmp.Or(w.Until, math.MaxInt64) }
	first := slices.MinFunc(waits, func(a, b jsapi.JobWait) int { return cmp.Compare(deadline(a), deadline(b)) })
	if info.PutOff != "" { // each try only puts the job off again
		first.Until = 0
	}
	return &first
}

// newListedJob is newJobPreview for a row of a list. The job's page has its whole result and errors.
func newListedJob(info *jsapi.JobInfo) *preview {
	p := newJobPreview(info)
	p.Job.UnreadMessages, p.Job.ErrorFields = nil, ""
	if p.Job.Result != nil {
		*p.Job.Result = newContent(info.Result, fieldBytes)
	}
	if n := len(info.Errors); n > 0 {
		p.Job.Errors = []jsapi.JobError{{Time: info.Errors[n-1].Time, Reason: info.Errors[n-1].Reason, Text: p.Error}}
	}
	return &p
}

// findJob returns nil if the queue and its history do not know the job.
func (a *api) findJob(ctx context.Context, t target, ref jsapi.JobRef) (*jsapi.JobInfo, error) {
	info, err := a.client(t.Account).RequestJob(ctx, jsapi.VerbJobInfo, t.Stream, ref)
	return info, ignoreNotFound(err)
}

// getJob returns the preview of one job, or null for an unknown one.
func (a *api) getJob(ctx context.Context, q url.Values) (any, error) {
	t, targetErr := targetOf(q)
	seq, seqErr := parseNumber(q, "seq")
	from, fromErr := parseNumber(q, "from")
	if err := cmp.Or(targetErr, seqErr, fromErr); err != nil {
		return nil, err
	}
	info, err := a.findJob(ctx, t, jsapi.JobRef{Seq: seq, Follow: q.Has("follow")})
	if err == nil && info == nil && q.Has("dead") { // on request, because the server searches the dead letters
		info, err = a.client(t.Account).FindDeadWorkflow(ctx, t.Stream, seq)
	}
	if err != nil || info == nil {
		return nil, err
	}
	p := newJobPreview(info)
	if info.Ended.IsZero() { // only the stored message has the headers
		if m, err := a.client(t.Account).Previews().GetMessage(ctx, t.Stream, seq); err == nil && m != nil {
			job, summary := p.Job, p.Error
			p = newPreview(m)
			p.Job, p.Error, p.Dead = job, summary, nil
		}
	}
	if latest := a.client(t.Account).FindRedriven(ctx, t.Stream, info); latest != nil {
		p.Job.RedrivenAs = latest.Seq
	}
	p.Job.RedriveWarnings, err = a.client(t.Account).ReadRedriveWarnings(ctx, t.Stream, info)
	if err != nil {
		return nil, err
	}
	p.Job.Saved = savedEntries(info)
	p.Job.Timeline, err = a.readTimeline(ctx, t, info, from)
	return p, err
}

// lookUpIndexed returns the jobs that the server's indexes have for the first page of a search by sequence or ID.
// If there are any, it shortens the search for other jobs with that ID.
func (a *api) lookUpIndexed(ctx context.Context, s *search) (found []jsapi.JobInfo, err error) {
	if s.job == "" || s.from != 0 || s.letterSeq != 0 || s.text != "" {
		return nil, nil
	}
	listed, complete, err := a.client(s.Account).FindJobs(ctx, s.Stream, s.job, s.tenant)
	if err != nil && !jsapi.IsCode(err, jsapi.CodeBadRequest) { // the text may not be a valid ID
		return nil, err
	}
	var refs []jsapi.JobRef
	for i := range listed[:min(len(listed), pageMessages)] {
		refs = append(refs, jsapi.JobRef{Seq: listed[i].Seq}) // a list lacks results and payloads
	}
	if !complete {
		refs = append(refs, jsapi.JobRef{ID: s.job, Tenant: s.tenant})
	}
	if seq, _ := strconv.ParseUint(s.job, 10, 63); seq > 0 {
		refs = append(refs, jsapi.JobRef{Seq: seq})
	}
	for _, ref := range refs {
		info, err := a.findJob(ctx, s.target, ref)
		if err != nil && !jsapi.IsCode(err, jsapi.CodeBadRequest) { // a queue without history has no IDs
			return nil, err
		}
		same := func(j jsapi.JobInfo) bool { return j.Seq == info.Seq }
		if info != nil && s.matches(info) && !slices.ContainsFunc(found, same) {
			found, s.deadline = append(found, *info), time.Now().Add(searchTime/10)
		}
	}
	return found, nil
}

// listJobs returns a page of the jobs in a queue, by sequence. It reads no whole payloads, so the jobs have no headers.
func (a *api) listJobs(ctx context.Context, q url.Values) (any, error) {
	s, err := searchOf(q)
	if err != nil {
		return nil, err
	}
	if s.state == jsapi.JobSchedule {
		return a.listSchedules(ctx, s)
	}
	indexed, err := a.lookUpIndexed(ctx, s)
	if err != nil {
		return nil, err
	}
	found, next, err := a.readJobPage(ctx, s)
	if err != nil {
		return nil, err
	}
	page := messagePage{Messages: []preview{}, Next: next, Partial: next != 0 && len(found) < pageMessages}
	for i := range found {
		page.Messages = append(page.Messages, *newListedJob(&found[i]))
	}
	page.addIndexed(indexed, func(j *jsapi.JobInfo) *preview {
		if !j.Ended.IsZero() {
			return nil
		}
		return newListedJob(j)
	})
	return page, nil
}

// addIndexed adds the results of lookUpIndexed that the page lacks. describe returns nil for a job of another list.
func (page *messagePage) addIndexed(indexed []jsapi.JobInfo, describe func(*jsapi.JobInfo) *preview) {
	page.Indexed = len(indexed) > 0
	for i := range indexed {
		p := describe(&indexed[i])
		if p != nil && !slices.ContainsFunc(page.Messages, func(other preview) bool { return other.Seq == p.Seq }) {
			page.Messages = append(page.Messages, *p)
		}
	}
}

func (a *api) readJobPage(ctx context.Context, s *search) (found []jsapi.JobInfo, next uint64, err error) {
	request := s.conditions()
	request.Limit, request.Data = pageMessages+1, true
	for {
		reply, err := a.client(s.Account).Containing(s.text).ListJobs(ctx, s.Stream, request)
		if err != nil {
			return nil, 0, err
		}
		for i := range reply.Jobs {
			if s.skipSchedules && reply.Jobs[i].State == jsapi.JobSchedule {
				continue
			}
			if len(found) == pageMessages {
				return found, reply.Jobs[i].Seq, nil
			}
			found = append(found, reply.Jobs[i])
		}
		request.From = reply.Next
		if reply.Next == 0 || s.expired() {
			return found, reply.Next, nil
		}
	}
}
