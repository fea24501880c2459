package console

import (
	"cmp"
	"context"
	"encoding/json"
	"maps"
	"net/http"
	"net/url"
	"slices"
	"strconv"
	"strings"

	"github.com/holdfast-mq/holdfast/cmd/internal/jobclient"
	"github.com/holdfast-mq/holdfast/ingress"
	"github.com/holdfast-mq/holdfast/ingress/jsapi"
)

const (
	// maxGrouped is how many dead letters are grouped by reason, and maxGroups how many of the groups are listed.
	maxGrouped = 20_000
	maxGroups  = 8
	// maxReadAhead is how many messages a search reads at once, which bounds its memory.
	maxReadAhead = 16
)

// archive is a search in the history or the dead-letter stream of a queue.
type archive struct {
	*search
	api           *api
	queue, stream *ingress.StreamReport
	// oldest is the time in Unix nanoseconds of the oldest message that may match.
	oldest int64
}

func (a *api) archive(ctx context.Context, q url.Values, kind jobclient.Companion) (*archive, error) {
	s, err := searchOf(q)
	if err != nil {
		return nil, err
	}
	report, err := a.reportOf(ctx, s.target)
	if err != nil {
		return nil, err
	}
	out := &archive{search: s, api: a, queue: &report.Streams[0]}
	if s.within > 0 {
		out.oldest = report.Now.Add(-s.within).UnixNano()
	}
	if out.stream, err = a.companionOf(ctx, out.queue, kind); out.stream == nil {
		return nil, cmp.Or(err, fail(http.StatusNotFound, "the stream in the setting %s of %s is missing", kind, s.Stream))
	}
	return out, nil
}

// scan visits messages newest first, until visit rejects one or the search expires. It returns the sequence at which to
// continue, or 0 at the end.
func (r *archive) scan(ctx context.Context, filter string, visit func(*jsapi.StoredMsg) bool) (next uint64, err error) {
	scan := jobclient.Scan{
		Stream: &jsapi.StreamInfo{Config: *r.stream.Config, State: r.stream.State}, Filter: filter,
		From: r.letterSeq, To: cmp.Or(r.letterSeq, r.from), NewestFirst: true, MaxReadAhead: maxReadAhead,
	}
	visited := false
	err = r.api.client(r.Account).ScanStream(ctx, scan, func(m *jsapi.StoredMsg) bool {
		if m.Time.UnixNano() < r.oldest {
			return false
		}
		if visited && r.expired() || !visit(m) {
			next = m.Sequence
		}
		visited = true
		return next == 0
	})
	return next, err
}

// describer returns the preview of a message, or nil if it does not match.
type describer func(*jsapi.StoredMsg) *preview

// page lists the next messages that match.
func (r *archive) page(ctx context.Context, filter string, describe describer) (messagePage, error) {
	page := messagePage{Messages: []preview{}}
	next, err := r.scan(ctx, filter, func(m *jsapi.StoredMsg) bool {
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

// records returns a page of a queue's history, newest first.
func (a *api) records(ctx context.Context, q url.Values) (any, error) {
	r, err := a.archive(ctx, q, jobclient.History)
	if err != nil {
		return nil, err
	}
	if r.state != "" && !r.state.Final() {
		return nil, fail(http.StatusBadRequest, "the state of a record is done, dead or cancelled, not %.32q", r.state)
	}
	indexed, err := a.lookUp(ctx, r.search)
	if err != nil {
		return nil, err
	}
	page, err := r.page(ctx, cmp.Or(string(r.state), "*")+"."+r.filter, func(m *jsapi.StoredMsg) *preview {
		var info jsapi.JobInfo
		if json.Unmarshal(m.Data, &info) != nil || !r.matches(&info) {
			return nil
		}
		info.Result = info.Result[:min(len(info.Result), textBytes)] // the job's page has all of it
		return new(newJobPreview(&info))
	})
	for i := range indexed {
		j := &indexed[i]
		if !j.Ended.IsZero() && !slices.ContainsFunc(page.Messages, func(p preview) bool { return p.Seq == j.Seq }) {
			page.Messages = append(page.Messages, newJobPreview(j))
		}
	}
	return page, err
}

// letter returns the preview of a dead letter, or nil if it does not match.
func (r *archive) letter(m *jsapi.StoredMsg) *preview {
	p := newPreview(m)
	if p.Dead == nil {
		p.Dead = &death{}
	}
	info := jobclient.DecodeDeadLetter(r.queue.Config, m)
	if !r.matches(info) || !r.matchesDeath(p.Dead) {
		return nil
	}
	p.Dead.ID, p.Dead.Key, p.Dead.Tenant = clip(cmp.Or(info.ID, info.MsgID)), clip(info.Key), clip(info.Tenant)
	return &p
}

// letters returns a page of a queue's dead letters, newest first.
func (a *api) letters(ctx context.Context, q url.Values) (any, error) {
	r, err := a.archive(ctx, q, jobclient.DeadLetters)
	if err != nil {
		return nil, err
	}
	return r.page(ctx, r.filter, r.letter)
}

// reasonList groups the dead letters of a search.
type reasonList struct {
	// Seqs are all the letters, newest first. With Partial, older ones were not read.
	Seqs    []string `json:"seqs"`
	Partial bool     `json:"partial"`
	// Groups are the largest ones, largest first.
	Groups []*reasonGroup `json:"groups"`
}

type reasonGroup struct {
	Reason string   `json:"reason"`
	Detail string   `json:"detail"`
	Seqs   []string `json:"seqs"`
}

func (a *api) reasons(ctx context.Context, q url.Values) (any, error) {
	r, err := a.archive(ctx, q, jobclient.DeadLetters)
	if err != nil {
		return nil, err
	}
	list, groups := reasonList{Seqs: []string{}, Groups: []*reasonGroup{}}, make(map[[2]string]*reasonGroup)
	next, err := r.scan(ctx, r.filter, func(m *jsapi.StoredMsg) bool {
		if len(list.Seqs) == maxGrouped {
			return false
		}
		if p := r.letter(m); p != nil {
			key, seq := [2]string{p.Dead.Reason, p.Dead.Detail}, strconv.FormatUint(m.Sequence, 10)
			if groups[key] == nil {
				groups[key] = &reasonGroup{Reason: key[0], Detail: key[1]}
			}
			list.Seqs, groups[key].Seqs = append(list.Seqs, seq), append(groups[key].Seqs, seq)
		}
		return true
	})
	list.Groups = slices.AppendSeq(list.Groups, maps.Values(groups))
	slices.SortFunc(list.Groups, func(a, b *reasonGroup) int {
		return cmp.Or(len(b.Seqs)-len(a.Seqs), strings.Compare(a.Detail, b.Detail), strings.Compare(a.Reason, b.Reason))
	})
	list.Groups, list.Partial = list.Groups[:min(len(groups), maxGroups)], next != 0
	return list, err
}
