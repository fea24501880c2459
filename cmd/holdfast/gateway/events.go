package gateway

import (
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"net/http"
	"slices"
	"strconv"
	"time"

	"github.com/holdfast-mq/holdfast/cmd/holdfast/gateway/fairshare"
	"github.com/holdfast-mq/holdfast/ingress/jobclient"
	"github.com/holdfast-mq/holdfast/ingress/jsapi"
)

const (
	headerLastEvent = "Last-Event-Id"
	// endID is the ID of a stream's last event.
	endID = "end"
	// heartbeatTime keeps proxies from closing a silent stream.
	heartbeatTime = 10 * time.Second
	// Silent streams together send about idlePollsPerSecond requests, but each at least one in maxPollTime.
	idlePollsPerSecond, maxPollTime = 200, 25 * time.Second
)

// A follower sends a job's output as server-sent events.
type follower struct {
	*exchange
	next     jobclient.OutputRequest
	wait     time.Duration // of the next request
	lastSent time.Time
	shown    *shownSteps // nil unless a link selects topics
	// turn orders the streams that have stored output to read. It is as old as this stream's backlog, or nil without one.
	turn *fairshare.Claim
}

func (x *exchange) serveEvents(ctx context.Context) error {
	position := cmp.Or(x.request.Header.Get(headerLastEvent), x.query.Get("after"), "0")
	if position == endID {
		x.writeHeader(http.StatusNoContent, "") // this stops an EventSource
		return nil
	}
	after, err := strconv.ParseUint(position, 10, 53)
	if err != nil {
		return invalid("Last-Event-ID and after must be the ID of an event")
	}
	if x.job.ID != "" {
		job, err := x.readJob(ctx, x.job, 0)
		if err != nil {
			return err
		}
		x.job = jsapi.JobRef{Seq: job.Seq, Follow: true}
	}
	f := follower{exchange: x, next: jobclient.OutputRequest{Seq: x.job.Seq, After: after}}
	f.next.Topics = x.listParameter("topics")
	if x.link != nil && len(f.next.Topics) > 0 {
		f.shown = newShownSteps(after)
	}
	ended, err := f.sendPage(ctx)
	if ended || err != nil || x.request.Method == http.MethodHead {
		return err
	}
	return f.sendLaterPages(ctx)
}

// sendLaterPages continues through outages of the cluster.
func (f *follower) sendLaterPages(ctx context.Context) error {
	waiting, release := f.waitContext(ctx)
	defer release()
	for {
		switch ended, err := f.sendPage(waiting); {
		case ended:
			return nil
		case waiting.Err() != nil:
			return cmp.Or(f.checkExpiry(), f.waitEviction.check())
		case err == nil:
		case !problemOf(err).isTemporary(), f.session.HasEnded():
			return err
		default:
			f.log.printf("Warning: event streams are delayed: %s.", err.Error())
			if !f.sendEvents([]byte(":\n\n")) {
				return nil
			}
		}
	}
}

// sendPage reports whether the stream is over, because the job has ended or the caller has left.
func (f *follower) sendPage(ctx context.Context) (ended bool, err error) {
	events, ended, err := f.preparePage(ctx)
	if err != nil {
		return false, err
	}
	if len(events) == 0 {
		if time.Since(f.lastSent) < heartbeatTime {
			return false, nil
		}
		events = []byte(":\n\n")
	}
	f.lastSent = time.Now()
	return !f.sendEvents(events) || ended, nil
}

// preparePage returns the events of the next page, and whether the job has ended.
func (f *follower) preparePage(ctx context.Context) (events []byte, ended bool, _ error) {
	endTurn, err := f.awaitTurn(ctx)
	if err != nil {
		return nil, false, err
	}
	defer endTurn()
	page, err := f.readPage(ctx)
	if err == nil && f.shown != nil {
		err = f.hideOtherSteps(ctx, page)
	}
	if err != nil {
		return nil, false, err
	}
	events = f.encodePage(page)
	f.next.Seq, f.next.After, f.wait = page.Seq, page.Next, f.waitAfter(page)
	return events, page.End != nil, nil
}

// waitAfter lets silent streams poll less often the more followers there are.
func (f *follower) waitAfter(page *jobclient.OutputPage) time.Duration {
	switch {
	case page.More:
		return 0
	case len(page.Lines) > 0:
		return pollTime
	}
	spread := time.Duration(f.followers.Used()) * time.Second / idlePollsPerSecond
	return min(max(spread, pollTime), maxPollTime)
}

func (f *follower) readPage(ctx context.Context) (*jobclient.OutputPage, error) {
	page := new(jobclient.OutputPage)
	err := f.readInfo(ctx, f.wait, func(wait string) any {
		f.next.Wait = wait
		return f.next
	}, page)
	if err == nil && page.End != nil && page.End.State == "" { // the outcome did not fit into the page
		if len(page.Lines) > 0 {
			page.End, page.More = nil, true
		} else {
			page.End, err = f.readJob(ctx, f.job, 0)
		}
	}
	// A known position proves that the page is of the same job. Otherwise the queue may have been replaced meanwhile.
	isFirstOutput := f.next.After == 0 && page.Next != 0
	if err == nil && f.streaming && (isFirstOutput || page.Gap || page.End != nil) {
		err = f.checkQueueAge()
	}
	return page, err
}

func (f *follower) encodePage(page *jobclient.OutputPage) (events []byte) {
	if !f.streaming { // with an ID, a browser's next request is recognized as a reconnect
		events = fmt.Appendf(events, "retry: 1000\nid: %d\n\n", f.next.After)
	}
	if f.link == nil || len(f.next.Topics) > 0 {
		if page.Gap {
			events = appendEvent(events, "reset", "0", struct{}{})
		}
		for i := range page.Lines {
			if line := &page.Lines[i]; slices.Contains([]string{"", jobclient.LineVoid, jobclient.LineGap}, line.Type) {
				events = appendEvent(events, line.Type, strconv.FormatUint(line.Position, 10), line)
			}
		}
	}
	if page.End != nil {
		view := f.viewOf(page.End)
		view.Incomplete = page.Incomplete
		events = appendEvent(events, "end", endID, view)
	}
	return events
}

// appendEvent writes the data as compact JSON, which has no line break.
func appendEvent(events []byte, name, id string, data any) []byte {
	if name != "" {
		events = append(events, "event: "+name+"\n"...)
	}
	if id != "" {
		events = append(events, "id: "+id+"\n"...)
	}
	encoded, _ := json.Marshal(data) // its raw values have been validated
	return fmt.Appendf(events, "data: %s\n\n", encoded)
}

// sendEvents reports whether the caller has taken the events in time.
func (x *exchange) sendEvents(events []byte) bool {
	if !x.streaming {
		x.streaming = true
		x.writer.Header().Set("X-Accel-Buffering", "no") // for nginx
		x.writeHeader(http.StatusOK, "text/event-stream; charset=utf-8")
	}
	control := http.NewResponseController(x.writer)
	deadlineErr := control.SetWriteDeadline(time.Now().Add(transferTimeout))
	x.limitWriteOnEviction(evictedPageTime)
	_, err := x.writer.Write(events)
	err = cmp.Or(deadlineErr, err, control.Flush())
	x.writeEviction.setInterrupt(nil)
	return err == nil && control.SetWriteDeadline(time.Time{}) == nil
}
