package console

import (
	"context"
	"net/http"
	"slices"

	"github.com/holdfast-mq/holdfast/ingress/jsapi"
)

type hiddenKey struct{}

// WithHiddenPayloads returns the context of a request that must not learn the payloads, headers, labels, results, errors,
// progress, output or saved state of any message.
func WithHiddenPayloads(ctx context.Context) context.Context {
	return context.WithValue(ctx, hiddenKey{}, true)
}

func hidesPayloads(ctx context.Context) bool { return ctx.Value(hiddenKey{}) != nil }

// callHidingPayloads calls an endpoint. For such a request, it rejects a response of an unknown type, so that a new route is
// closed until it is added here.
func callHidingPayloads(next endpoint, r *http.Request) (any, error) {
	if !hidesPayloads(r.Context()) {
		return next(r)
	}
	denied := fail(http.StatusForbidden, "--admin-hide-payloads keeps this token from reading or searching payloads, "+
		"labels and errors; use the admin token, or start the nodes with --admin-hide-payloads=false")
	if q := r.URL.Query(); q.Get("text")+q.Get("error")+q.Get("label") != "" { // the matches would reveal them
		return nil, denied
	}
	body, err := next(r)
	if err != nil {
		return nil, err
	}
	if hidden, known := withoutContents(body); known {
		return hidden, nil
	}
	return nil, denied
}

// withoutContents hides the contents of a response, and reports whether it knows its type.
func withoutContents(body any) (hidden any, known bool) {
	switch b := body.(type) {
	case preview:
		b.hideContents()
		return b, true
	case messagePage:
		for i := range b.Messages {
			b.Messages[i].hideContents()
		}
	case childPage:
		for i := range b.Jobs {
			b.Jobs[i].hideContents()
		}
	case idMatches:
		for i := range b.Matches {
			b.Matches[i].hideContents()
		}
	case askPage:
		hideQuestions(b.Asks)
	case relatives:
		b.hideContents()
	case cancelEffects, reasonList: // for the latter, see archive.deadJob
	case nil, Session, Cluster, matchList, queueList, queueDetail, series, workerList, tenantList, limitList, workflow,
		removalList, jsapi.JobStatsResponse:
	default:
		return nil, false
	}
	return body, true
}

func (r *relatives) hideContents() {
	for _, p := range append([]*preview{r.Failure, r.FailureOf}, r.Ancestors...) {
		if p != nil {
			p.hideContents()
		}
	}
}

func (p *preview) hideContents() {
	p.content, p.MoreHeaders, p.Error = content{}, 0, ""
	// The page of a dead job needs these headers, which the server has written.
	needed := []string{jsapi.HdrDeadPublished, jsapi.HdrDeadPrefix + "Journal", jsapi.HdrDeadPrefix + "Failure"}
	p.Headers = slices.DeleteFunc(p.Headers, func(h [2]string) bool { return !slices.Contains(needed, h[0]) })
	if p.Dead != nil {
		p.Dead.Detail, p.Dead.Labels = "", ""
	}
	j := p.Job
	if j == nil {
		return
	}
	j.Result, j.Progress, j.UnreadMessages, j.ErrorFields, j.PutOff = nil, "", nil, "", ""
	j.Labels = ""
	if j.Limit != nil {
		j.Limit.Value = ""
	}
	hideQuestions(j.Asks)
	for i := range j.Errors {
		j.Errors[i].Text = ""
	}
	for i := range j.Saved {
		j.Saved[i].Value = nil
	}
	if j.Timeline != nil {
		for i := range j.Timeline.Events {
			e := &j.Timeline.Events[i]
			e.Value, e.Error = nil, ""
		}
	}
}
