package console

import (
	"cmp"
	"context"
	"net/url"
	"slices"
	"strconv"
	"sync"
	"time"

	"github.com/holdfast-mq/holdfast/ingress/jsapi"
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
}

// newJobPreview describes a job from its info alone, so without headers.
func newJobPreview(info *jsapi.JobInfo) preview {
	j := &job{JobInfo: *info, Seq: info.Seq, Holder: info.Holder, DeadSeq: info.DeadSeq}
	if len(info.Result) > 0 {
		j.Result = new(newContent(info.Result, jsapi.MaxJobResult))
	}
	j.Checkpoint, j.Signals = nil, nil
	for _, seq := range info.RedrivenFrom {
		j.RedrivenFrom = append(j.RedrivenFrom, strconv.FormatUint(seq, 10))
	}
	j.Data, j.JobInfo.Result, j.Subject = nil, nil, clip(info.Subject)
	p := preview{
		Seq: info.Seq, Subject: j.Subject, Time: info.Published, Headers: [][2]string{},
		content: newContent(info.Data, textBytes-utf8Slack), Schedule: info.State == jsapi.JobSchedule, Job: j,
	}
	if len(info.Data) > 0 { // a list has no payloads
		p.Size = info.Size
	}
	return p
}

// previews describes jobs, with the headers and payloads of those that can still be read.
func (a *api) previews(ctx context.Context, t target, infos []jsapi.JobInfo) []preview {
	out := make([]preview, len(infos))
	var wg sync.WaitGroup
	for i := range infos {
		if out[i] = newJobPreview(&infos[i]); !infos[i].Ended.IsZero() {
			continue
		}
		wg.Go(func() {
			if m, err := a.client(t.Account).GetMessage(ctx, t.Stream, infos[i].Seq); err == nil && m != nil {
				stored := newPreview(m)
				stored.Job, stored.Dead = out[i].Job, nil
				out[i] = stored
			}
		})
	}
	wg.Wait()
	return out
}

// info returns nil if the queue and its history do not know the job.
func (a *api) info(ctx context.Context, t target, ref jsapi.JobRef) (*jsapi.JobInfo, error) {
	info, err := a.client(t.Account).RequestJob(ctx, jsapi.VerbJobInfo, t.Stream, ref)
	if jsapi.IsCode(err, jsapi.CodeNoMessageFound) {
		err = nil
	}
	return info, err
}

// job returns the preview of one job, or null for an unknown one.
func (a *api) job(ctx context.Context, q url.Values) (any, error) {
	t, targetErr := targetOf(q)
	seq, seqErr := number(q, "seq")
	if err := cmp.Or(targetErr, seqErr); err != nil {
		return nil, err
	}
	info, err := a.info(ctx, t, jsapi.JobRef{Seq: seq})
	if err != nil || info == nil {
		return nil, err
	}
	p := a.previews(ctx, t, []jsapi.JobInfo{*info})[0]
	p.Job.Saved = savedEntries(info)
	return p, nil
}

// lookUp returns the jobs that the server's indexes have for the first page of a search by sequence or ID. If
// there are any, it shortens the search for other jobs with that ID.
func (a *api) lookUp(ctx context.Context, s *search) (found []jsapi.JobInfo, err error) {
	if s.job == "" || s.from != 0 {
		return nil, nil
	}
	refs := []jsapi.JobRef{{ID: s.job, Tenant: s.tenant}}
	if seq, _ := strconv.ParseUint(s.job, 10, 63); seq > 0 {
		refs = append(refs, jsapi.JobRef{Seq: seq})
	}
	for _, ref := range refs {
		info, err := a.info(ctx, s.target, ref)
		if err != nil && !jsapi.IsCode(err, jsapi.CodeBadRequest) { // a queue without history has no IDs
			return nil, err
		}
		if info != nil && s.matches(info) && (len(found) == 0 || found[0].Seq != info.Seq) {
			found, s.deadline = append(found, *info), time.Now().Add(searchTime/10)
		}
	}
	return found, nil
}

// jobs returns a page of the jobs in a queue, by sequence.
func (a *api) jobs(ctx context.Context, q url.Values) (any, error) {
	s, err := searchOf(q)
	if err != nil {
		return nil, err
	}
	indexed, err := a.lookUp(ctx, s)
	if err != nil {
		return nil, err
	}
	found, next, err := a.list(ctx, s)
	if jsapi.IsCode(err, jsapi.CodeBadRequest) && s.job+s.key+s.tenant+s.batch+s.after+string(s.state) == "" {
		return a.messages(ctx, q) // during an upgrade, the cluster has no JOB requests yet
	}
	if err != nil {
		return nil, err
	}
	for i := range indexed {
		j := &indexed[i]
		if j.Ended.IsZero() && !slices.ContainsFunc(found, func(o jsapi.JobInfo) bool { return o.Seq == j.Seq }) {
			found = slices.Insert(found, 0, *j)
		}
	}
	partial := next != 0 && len(found) < pageMessages
	return messagePage{Messages: a.previews(ctx, s.target, found), Next: next, Partial: partial}, nil
}

func (a *api) list(ctx context.Context, s *search) (found []jsapi.JobInfo, next uint64, err error) {
	request := jsapi.JobListRequest{
		State: s.state, ID: s.job, Key: s.key, Tenant: s.tenant, From: s.from, Limit: pageMessages + 1,
		Batch: s.batch, After: s.after,
	}
	if s.filter != ">" {
		request.Filter = s.filter
	}
	for {
		reply, err := a.client(s.Account).ListJobs(ctx, s.Stream, request)
		if err != nil {
			return nil, 0, err
		}
		for i := range reply.Jobs {
			if len(found) == pageMessages {
				return found, reply.Jobs[i].Seq, nil
			}
			found = append(found, reply.Jobs[i])
		}
		if request.From = reply.Next; reply.Next == 0 || s.expired() {
			return found, reply.Next, nil
		}
	}
}
