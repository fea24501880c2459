package console

import (
	"cmp"
	"context"
	"net/url"
	"time"

	"github.com/holdfast-mq/holdfast/ingress/jobclient"
)

// asksPerPage is about how many asks a page has.
const asksPerPage = 50

// shownAsk is an open ask for the page. Its question is text, because the page would round large numbers.
type shownAsk struct {
	ID       string    `json:"id"`
	Name     string    `json:"name"`
	Question *content  `json:"question,omitempty"`
	Asked    time.Time `json:"asked"`
	Deadline time.Time `json:"deadline,omitzero"`
	Seq      uint64    `json:"seq,string"`
	Tenant   string    `json:"tenant,omitempty"`
	// Subject and JobID are set only in the list of a queue's asks.
	Subject string `json:"subject,omitempty"`
	JobID   string `json:"job_id,omitempty"`
	// Takes describes the answer, and Rejected is the worker's reason for rejecting the last one.
	Takes    string `json:"takes,omitempty"`
	Rejected string `json:"rejected,omitempty"`
}

func newAsk(open *jobclient.OpenAsk) shownAsk {
	shown := shownAsk{
		ID: open.ID, Name: open.Name, Asked: open.Asked, Deadline: open.Deadline, Seq: open.Seq, Tenant: open.Tenant,
		Subject: clip(open.Subject), JobID: open.JobID, Takes: jobclient.DescribeAnswer(&open.JobAsk),
		Rejected: open.Rejected,
	}
	if len(open.Question) == 0 {
		return shown
	}
	text := jobclient.QuestionText(open.Question, "  ")
	if !isText(text) { // JSON escapes its control characters
		text = string(open.Question)
	}
	shown.Question = new(newContent([]byte(text), len(text)))
	return shown
}

type askPage struct {
	Asks []shownAsk `json:"asks"`
	Next uint64     `json:"next,string,omitempty"`
}

func (a *api) listAsks(ctx context.Context, q url.Values) (any, error) {
	t, targetErr := targetOf(q)
	from, fromErr := parseNumber(q, "from")
	if err := cmp.Or(targetErr, fromErr); err != nil {
		return nil, err
	}
	found, err := a.client(t.Account).ListAsks(ctx, t.Stream, q.Get("tenant"), from, asksPerPage)
	page := askPage{Asks: []shownAsk{}, Next: found.Next}
	for i := range found.Asks {
		page.Asks = append(page.Asks, newAsk(&found.Asks[i]))
	}
	return page, err
}

func hideQuestions(asks []shownAsk) {
	for i := range asks {
		asks[i].Question, asks[i].Rejected = nil, ""
	}
}
