package console

import (
	"cmp"
	"context"
	"encoding/json"
	"net/http"
	"net/url"
	"strconv"

	"github.com/holdfast-mq/holdfast/ingress/engine"
	"github.com/holdfast-mq/holdfast/ingress/jobclient"
	"github.com/holdfast-mq/holdfast/ingress/jsapi"
)

const (
	// maxGrouped is how many dead letters one request groups by reason.
	maxGrouped = 5000
	// maxReadAhead is how many messages a search reads at once, which bounds its memory.
	maxReadAhead = 16
)

// archive is a search in the history or the dead-letter stream of a queue.
type archive struct {
	*search
	client        jobclient.Client
	queue, stream *engine.StreamReport
	// oldest is the time in Unix nanoseconds of the oldest message that may match.
	oldest      int64
	hidesErrors bool
	groupID     string
}

func (a *api) openArchive(ctx context.Context, q url.Values, kind jobclient.Companion) (*archive, error) {
	s, err := searchOf(q)
	if err != nil {
		return nil, err
	}
	report, err := a.reportOf(ctx, s.target)
	if err != nil {
		return nil, err
	}
	out := &archive{search: s, client: a.client(s.Account).Containing(s.text), queue: &report.Streams[0]}
	out.hidesErrors = hidesPayloads(ctx)
	if kind == jobclient.DeadLetters {
		out.client = out.client.Previews()
	} else {
		out.client = out.client.RecordPreviews()
	}
	if s.within > 0 {
		out.oldest = report.Now.Add(-s.within).UnixNano()
	}
	out.stream, err = a.companionOf(ctx, out.queue, kind)
	if out.stream == nil {
		return nil, cmp.Or(err, fail(http.StatusNotFound, "the stream in the setting %s of %s is missing", kind, s.Stream))
	}
	out.groupID = s.group
	return out, nil
}

// scanMessages visits messages newest first, until visit rejects one or the search expires. It returns the sequence
// at which to continue, or 0 at the end.
func (r *archive) scanMessages(
	ctx context.Context, filter string, visit func(*jsapi.StoredMsg) bool,
) (next uint64, err error) {
	scan := jobclient.Scan{
		Stream: &jsapi.StreamInfo{Config: *r.stream.Config, State: r.stream.State}, Filter: filter,
		From: r.letterSeq, To: cmp.Or(r.letterSeq, r.from), NewestFirst: true, MaxReadAhead: maxReadAhead,
		Labels: r.labels, Tenant: r.tenant,
	}
	scan.Passed = func(m *jsapi.StoredMsg) bool {
		if m.Time.UnixNano() < r.oldest {
			return false
		}
		if r.expired() {
			next = m.Sequence - 1
		}
		return next == 0
	}
	visited := false
	err = r.client.ScanStream(ctx, scan, func(m *jsapi.StoredMsg) bool {
		if m.Time.UnixNano() < r.oldest {
			return false
		}
		outOfTime := visited && r.expired()
		if outOfTime || !visit(m) {
			next = m.Sequence
		}
		visited = true
		return next == 0
	})
	return next, err
}

// describer returns the preview of a message, or nil if it does not match.
type describer func(*jsapi.StoredMsg) *preview

// readPage lists the next messages that match.
func (r *archive) readPage(ctx context.Context, filter string, describe describer) (messagePage, error) {
	page := messagePage{Messages: []preview{}}
	next, err := r.scanMessages(ctx, filter, func(m *jsapi.StoredMsg) bool {
		p := describe(m)
		if p != nil && len(page.Messages) == pageMessages {
			return false
		}
		if p != nil {
			page.Messages = append(page.Messages, *p)
		}
		return true
	})
	page.Next, page.Partial = next, next != 0 && len(page.Messages) < pageMessages
	return page, err
}

// listRecords returns a page of a queue's history, newest first.
func (a *api) listRecords(ctx context.Context, q url.Values) (any, error) {
	r, err := a.openArchive(ctx, q, jobclient.History)
	if err != nil {
		return nil, err
	}
	if r.state != "" && !r.state.Final() {
		return nil, fail(http.StatusBadRequest, "the state of a record is done, dead or cancelled, not %.32q", r.state)
	}
	indexed, err := a.lookUpIndexed(ctx, r.search)
	if err != nil {
		return nil, err
	}
	page, err := r.readPage(ctx, cmp.Or(string(r.state), "*")+"."+r.filter, func(m *jsapi.StoredMsg) *preview {
		info, whole := jobclient.DecodeRecord(m)
		if info == nil || !r.matches(info) {
			return nil
		}
		if !whole && info.State == jsapi.JobDead && info.Errors == nil { // its row must show the last error
			if all, err := a.client(r.Account).GetMessage(ctx, r.stream.Name, m.Sequence); err == nil && all != nil {
				whole = json.Unmarshal(all.Data, info) == nil
			}
		}
		p := newListedJob(info)
		p.Job.Abridged, p.Job.PayloadCut = !whole, p.Job.PayloadCut || !whole
		return p
	})
	page.addIndexed(indexed, func(j *jsapi.JobInfo) *preview {
		if j.Ended.IsZero() {
			return nil
		}
		return newListedJob(j)
	})
	return page, err
}

// deadJob returns the job in a dead letter, or nil if it does not match.
func (r *archive) deadJob(m *jsapi.StoredMsg) *jsapi.JobInfo {
	info := jobclient.DecodeDeadLetter(r.queue.Config, m)
	if r.hidesErrors { // before grouping, because the ID of a group would confirm a guess of its error
		info.Errors[0].Text = ""
	}
	if e := &info.Errors[0]; r.matches(info) && r.matchesError(e) && jobclient.InGroup(r.groupID, e.Reason, e.Text) {
		return info
	}
	return nil
}

// describeLetter returns the preview of a dead letter, or nil if it does not match.
func (r *archive) describeLetter(m *jsapi.StoredMsg) *preview {
	info := r.deadJob(m)
	if info == nil {
		return nil
	}
	p := newPreview(m)
	p.Dead = cmp.Or(p.Dead, &death{})
	p.Dead.ID, p.Dead.Key, p.Dead.Tenant = clip(cmp.Or(info.ID, info.MsgID)), clip(info.Key), clip(info.Tenant)
	p.Dead.Labels = info.Labels
	return &p
}

// listLetters returns a page of a queue's dead letters, newest first.
func (a *api) listLetters(ctx context.Context, q url.Values) (any, error) {
	r, err := a.openArchive(ctx, q, jobclient.DeadLetters)
	if err != nil {
		return nil, err
	}
	indexed, err := a.lookUpIndexed(ctx, r.search)
	if err != nil {
		return nil, err
	}
	page, err := r.readPage(ctx, r.filter, r.describeLetter)
	page.addIndexed(indexed, func(j *jsapi.JobInfo) *preview {
		if j.DeadSeq == 0 {
			return nil
		}
		m, getErr := r.client.GetMessage(ctx, r.stream.Name, j.DeadSeq)
		err = cmp.Or(err, getErr)
		if m == nil {
			return nil
		}
		return r.describeLetter(m)
	})
	return page, err
}

// reasonList groups the dead letters of a search.
type reasonList struct {
	// Seqs are the letters, newest first. Next is where the search continues, if older ones were not read.
	Seqs []string `json:"seqs"`
	Next uint64   `json:"next,string,omitempty"`
	// Groups has the largest first. The page adds up those of a continued search, by their IDs.
	Groups []reasonGroup `json:"groups"`
}

type reasonGroup struct {
	ID     string   `json:"id"`
	Reason string   `json:"reason"`
	Detail string   `json:"detail"`
	Seqs   []string `json:"seqs"`
}

func (a *api) groupReasons(ctx context.Context, q url.Values) (any, error) {
	r, err := a.openArchive(ctx, q, jobclient.DeadLetters)
	if err != nil {
		return nil, err
	}
	var groups jobclient.ErrorGroups
	list, members := reasonList{Seqs: []string{}, Groups: []reasonGroup{}}, make(map[string][]string)
	list.Next, err = r.scanMessages(ctx, r.filter, func(m *jsapi.StoredMsg) bool {
		if len(list.Seqs) == maxGrouped {
			return false
		}
		if info := r.deadJob(m); info != nil {
			id, seq := groups.Add(info.Reason, info.Errors[0].Text), strconv.FormatUint(m.Sequence, 10)
			list.Seqs, members[id] = append(list.Seqs, seq), append(members[id], seq)
		}
		return true
	})
	for _, g := range groups.List() {
		list.Groups = append(list.Groups, reasonGroup{g.ID, clip(g.Reason), clip(g.Error), members[g.ID]})
	}
	return list, err
}
