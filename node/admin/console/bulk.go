package console

import (
	"cmp"
	"context"
	"encoding/json"
	"net/http"
	"net/url"
	"strconv"

	"go.uber.org/zap"

	"github.com/holdfast-mq/holdfast/ingress/jsapi"
)

// matchList is a part of the stored jobs that a search selects. Next and To are the parameters from and to of the rest.
type matchList struct {
	// Groups may have a state and a place more than once.
	Groups []matchGroup `json:"groups"`
	Next   uint64       `json:"next,string,omitempty"`
	To     uint64       `json:"to,string"`
}

type matchGroup struct {
	jsapi.JobGroup
	Seqs []string `json:"seqs"`
}

func (a *api) listMatches(ctx context.Context, q url.Values) (any, error) {
	s, searchErr := searchOf(q)
	to, toErr := parseNumber(q, "to")
	if err := cmp.Or(searchErr, toErr); err != nil {
		return nil, err
	}
	request := jsapi.JobSearchRequest{JobListRequest: s.conditions(), Text: s.text, To: to, Group: true}
	groups := []matchGroup{}
	for {
		page, err := a.client(s.Account).SearchJobs(ctx, s.Stream, request)
		for _, group := range page.Groups {
			groups = append(groups, matchGroup{group, formatSeqs(group.Seqs)})
		}
		request.From, request.To = page.Next, page.To
		if err != nil || page.Next == 0 || s.expired() {
			return matchList{groups, page.Next, page.To}, err
		}
	}
}

// formatSeqs returns sequences as strings, because the page would round large numbers.
func formatSeqs(seqs []uint64) (texts []string) {
	for _, seq := range seqs {
		texts = append(texts, strconv.FormatUint(seq, 10))
	}
	return texts
}

// changeMatches runs, cancels or purges jobs of a matchList, if they still meet the state and the text of its search.
func (a *api) changeMatches(r *http.Request) (any, error) {
	var act struct {
		target
		Action   string                `json:"action"`
		State    jsapi.JobState        `json:"state"`
		Text     string                `json:"text"`
		In       []jsapi.TextPlace     `json:"in"`
		Seqs     []json.Number         `json:"seqs"`
		Children bool                  `json:"children"`
		Removal  *jsapi.RemovalOptions `json:"removal"`
		// After makes the request the second pass of a cancel by label. It is the To of the first pass's matchList.
		After uint64 `json:"after,string"`
	}
	if err := readAction(r, &act); err != nil {
		return nil, err
	}
	request := jsapi.JobBulkRequest{
		Action: act.Action, Text: act.Text, In: act.In, Children: act.Children, Removal: act.Removal,
	}
	request.State, request.View = stateOrView(act.State)
	for _, text := range act.Seqs {
		seq, err := strconv.ParseUint(text.String(), 10, 64)
		if err != nil {
			return nil, fail(http.StatusBadRequest, "%.32q in seqs is not a sequence", text)
		}
		request.Seqs = append(request.Seqs, seq)
	}
	timeout := readTimeout
	if act.After != 0 && act.Removal != nil && act.Removal.Selection != nil {
		s := act.Removal.Selection
		request.SecondPass = &jsapi.JobListRequest{
			Filter:     s.Filter,
			Tenant:     s.Tenant,
			Key:        s.Key,
			Labels:     s.Labels,
			AllTenants: s.Tenant == "",
			From:       act.After + 1,
		}
		timeout += jsapi.MaxJobWait
	}
	ctx, cancel := context.WithTimeout(r.Context(), timeout)
	defer cancel()
	reply, err := a.client(act.Account).ChangeJobs(ctx, act.Stream, request)
	a.logAction(r, clip(act.Action)+"-all", act.target, err, zap.String("state", clip(string(act.State))),
		zap.Uint64("changed", reply.Changed), zap.Stringers("seqs", act.Seqs), zap.Bool("children", request.Children),
		zap.Uint64("removal", cmp.Or(reply.Removal, new(jsapi.JobRemoval)).Number))
	return outcome{
		Changed: reply.Changed, Skipped: reply.Skipped, Why: reply.Why, UnfinishedChildren: reply.UnfinishedChildren,
		Unmatched: formatSeqs(reply.Unmatched), Removal: newRemoval(reply.Removal), FailureJobs: reply.FailureJobs,
		Stopping: formatSeqs(reply.Stopping),
	}, err
}
