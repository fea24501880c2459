package console

import (
	"cmp"
	"context"
	"net/url"
	"time"

	"github.com/holdfast-mq/holdfast/ingress/jsapi"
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
}

func newAsk(open *jsapi.JobAsk, seq uint64, tenant string) shownAsk {
	shown := shownAsk{ID: open.ID, Name: open.Name, Asked: open.Asked, Deadline: open.Deadline, Seq: seq, Tenant: tenant}
	if len(open.Question) > 0 {
		shown.Question = new(newContent(open.Question, len(open.Question)))
	}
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
		open := &found.Asks[i]
		page.Asks = append(page.Asks, newAsk(&open.JobAsk, open.Seq, open.Tenant))
	}
	return page, err
}

func hideQuestions(asks []shownAsk) {
	for i := range asks {
		asks[i].Question = nil
	}
}
