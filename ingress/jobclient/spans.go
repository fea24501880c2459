package jobclient

// Span is a stretch of time in the life of an Event, in Unix milliseconds. To is 0 if the page does not have its end.
type Span struct {
	// State is "done", "retrying" or "failed" for a try or an outcome, "backoff" between two tries, "waiting" during a wait,
	// "overdue" between its deadline and its outcome, and "note" for an entry that is not a call.
	State string `json:"state"`
	From  int64  `json:"from"`
	To    int64  `json:"to,omitempty"`
}

// minOverdue is how many milliseconds after its deadline a wait must end to be shown as overdue.
const minOverdue = 1000

// appendSpans ends the open span of an event, and adds those of its next entry. deadline is that of the open span, or 0.
func appendSpans(spans []Span, e *entry, deadline int64) []Span {
	now := e.time.UnixMilli()
	began := now - max(e.Took, 0)
	if n := len(spans); n > 0 && spans[n-1].To == 0 {
		open := &spans[n-1]
		began = max(began, open.From)
		open.To = began
		if deadline >= open.From && began-deadline >= minOverdue && e.Signal+e.Topic+e.Ask == "" {
			open.To = deadline
			spans = append(spans, Span{"overdue", deadline, began})
		}
	}
	switch {
	case !e.isCall():
		return append(spans, Span{"note", now, now})
	case e.State == "starting", e.State == "waiting":
		return append(spans, Span{"waiting", now, 0})
	case e.State == "retrying":
		return append(spans, Span{e.State, began, now}, Span{"backoff", now, 0})
	case e.State == "failed":
		return append(spans, Span{e.State, began, now})
	}
	return append(spans, Span{"done", began, now})
}
