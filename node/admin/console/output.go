package console

import (
	"cmp"
	"context"
	"net/url"

	"github.com/holdfast-mq/holdfast/ingress/jobclient"
)

// outputPage is a page of a job's output. Positions are small enough to be JSON numbers.
type outputPage struct {
	Lines      []outputLine `json:"lines"`
	Next       uint64       `json:"next"`
	More       bool         `json:"more"`
	Gap        bool         `json:"gap"`
	Ended      bool         `json:"ended"`
	Incomplete bool         `json:"incomplete"`
}

// outputLine has its value as text, because JavaScript would round large numbers.
type outputLine struct {
	jobclient.OutputLine
	Content  string `json:"text"`
	IsString bool   `json:"is_string,omitempty"`
}

// getOutput does not wait for lines, because it would hold one of the few readers.
func (a *api) getOutput(ctx context.Context, q url.Values) (any, error) {
	t, targetErr := targetOf(q)
	seq, seqErr := parseNumber(q, "seq")
	after, afterErr := parseNumber(q, "after")
	if err := cmp.Or(targetErr, seqErr, afterErr); err != nil {
		return nil, err
	}
	page, err := a.client(t.Account).ReadOutput(ctx, t.Stream, jobclient.OutputRequest{Seq: seq, After: after})
	if err != nil {
		return nil, err
	}
	lines := make([]outputLine, len(page.Lines))
	for i, line := range page.Lines {
		text, isString := line.Text()
		line.Value = nil
		lines[i] = outputLine{OutputLine: line, Content: text, IsString: isString}
	}
	return outputPage{
		Lines: lines, Next: page.Next, More: page.More, Gap: page.Gap, Ended: page.End != nil, Incomplete: page.Incomplete,
	}, nil
}
