package console

import (
	"context"
	"errors"
	"net/http"

	"github.com/holdfast-mq/holdfast/ingress/jobclient"
	"github.com/holdfast-mq/holdfast/ingress/jsapi"
)

// timeline is a page of a workflow's journal, with its values as previews.
type timeline struct {
	*jobclient.Timeline
	Events []event `json:"events"`
	Limit  int     `json:"limit"`
}

type event struct {
	*jobclient.Event
	Value *content         `json:"value,omitempty"`
	Spans []jobclient.Span `json:"spans"`
	Child uint64           `json:"child,string,omitempty"`
	Names []string         `json:"names,omitempty"`
}

// quarantinedBytes is how much of a quarantined value is shown.
const quarantinedBytes = 16 << 10

// wait is an open wait with its description.
type wait struct {
	jsapi.JobWait
	Text string `json:"text"`
}

// readTimeline returns the page that begins at the entry first, or the newest page if there is no such entry.
func (a *api) readTimeline(ctx context.Context, t target, info *jsapi.JobInfo, first uint64) (*timeline, error) {
	if info.Journal == nil || first > uint64(info.Journal.Entries) { // as after a restart
		first = 0
	}
	page, err := a.client(t.Account).ReadTimeline(ctx, t.Stream, info, int(first), jobclient.TimelinePage)
	if page == nil {
		return nil, err
	}
	shown := &timeline{Timeline: page, Events: make([]event, len(page.Events)), Limit: jobclient.TimelinePage}
	for i, e := range page.Events {
		shown.Events[i] = event{Event: e, Spans: e.Spans, Child: e.Child, Names: e.Names}
		if len(e.Value) > 0 {
			shown.Events[i].Value = new(newContent(e.Value, textBytes))
		} else if len(e.Data) > 0 { // all of a small quarantined value, so that it can be sent again
			shown.Events[i].Value = new(newContent(e.Data, quarantinedBytes))
		}
		e.Data = nil
	}
	return shown, nil
}

// checkForget rejects an action that would forget a step that its job does not have.
func (a *api) checkForget(ctx context.Context, name string, act *action) (err error) {
	isOtherAction := name != "forget" && name != "redrive"
	switch client := a.client(act.Account); {
	case name != "forget" && act.Forget == "":
		return nil
	case act.Seq == 0 || act.Restart || isOtherAction:
		return fail(http.StatusBadRequest, "a step is forgotten for one job or dead letter in seq, and without a restart")
	case name == "forget":
		err = client.CheckSteps(ctx, act.Stream, act.Seq, act.Forget)
	default:
		err = client.CheckSteps(ctx, act.Stream, act.Job, act.Forget)
	}
	if errors.Is(err, jobclient.ErrNoStep) {
		return fail(http.StatusBadRequest, "%v", err)
	}
	return err
}
