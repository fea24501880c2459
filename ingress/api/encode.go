package api

import (
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/holdfast-mq/holdfast/ingress/jsapi"
	"github.com/holdfast-mq/holdfast/ingress/jsapi/reason"
)

// encodeWithinLimit returns the reply as JSON. A page that exceeds the call's limit is shortened. Any other reply that
// exceeds it is replaced by an error, and fits is false.
func (c *Call) encodeWithinLimit(v any) (body []byte, fits bool) {
	body = jsapi.MustMarshal(v)
	if c.Limit == nil {
		return body, true
	}
	limit, text := c.Limit()
	for len(body) > limit {
		shorter, ok := shortenPage(v, float64(limit)/float64(len(body)))
		if !ok {
			return c.ErrorBody(jsapi.WithText(jsapi.CodeStreamGeneral,
				fmt.Sprintf("the reply is too large: %d bytes, and the server's %s", len(body), text))), false
		}
		v = shorter
		body = jsapi.MustMarshal(v)
	}
	return body, true
}

// ErrorBody returns the reply that Error would send.
func (c *Call) ErrorBody(e *jsapi.Error) []byte {
	if c.isJobProtocolRequest() {
		e = reason.Add(e)
	}
	return jsapi.MustMarshal(errorResponse(jsapi.NewErrorResponse(c.Req.Verb, e), c.Req.Verb))
}

// isJobProtocolRequest reports whether the call is one of Holdfast's job requests, which no stock client sends. Only their
// errors get the additional field "reason".
func (c *Call) isJobProtocolRequest() bool {
	name := c.Req.Verb.String()
	if c.Req.Verb == jsapi.VerbUnknown {
		name = c.Req.Rest
	}
	return strings.HasPrefix(name, "JOB.") || c.Req.Verb == jsapi.VerbStreamRedrive
}

// shortenPage returns a page with about the given share of its items, or false if v is not a page of several items.
func shortenPage(v any, share float64) (_ any, ok bool) {
	switch r := v.(type) {
	case jsapi.StreamNamesResponse:
		r.Streams, ok = truncateItems(r.Streams, share, &r.Paged)
		return r, ok
	case jsapi.StreamListResponse:
		r.Streams, ok = truncateItems(r.Streams, share, &r.Paged)
		return r, ok
	case jsapi.ConsumerNamesResponse:
		r.Consumers, ok = truncateItems(r.Consumers, share, &r.Paged)
		return r, ok
	case jsapi.ConsumerListResponse:
		r.Consumers, ok = truncateItems(r.Consumers, share, &r.Paged)
		return r, ok
	case jsapi.JobListResponse:
		all := r.Jobs
		r.Jobs, ok = truncateItems(all, share, new(jsapi.Paged))
		if ok {
			r.Next = all[len(r.Jobs)].Seq
		}
		return r, ok
	case jsapi.StreamInfoResponse:
		if r.StreamInfo == nil {
			return nil, false
		}
		info, all := *r.StreamInfo, r.State.Subjects
		var kept []string
		kept, ok = truncateItems(slices.Sorted(maps.Keys(all)), share, &r.Paged)
		info.State.Subjects = make(map[string]uint64, len(kept))
		for _, subject := range kept {
			info.State.Subjects[subject] = all[subject]
		}
		r.StreamInfo = &info
		return r, ok
	}
	return nil, false
}

// truncateItems keeps a little less than the given share of the items, and at least one. It sets the page's limit to their
// number, because some clients advance their offset by the limit, not by the number of items received.
func truncateItems[T any](items []T, share float64, page *jsapi.Paged) ([]T, bool) {
	if len(items) < 2 {
		return items, false
	}
	page.Limit = max(int(float64(len(items))*share*0.95), 1)
	return items[:page.Limit], true
}

// errorResponse wraps the error r in the response type of verb v, if JetStream's error replies to that verb include the
// type's empty fields, such as "purged":0.
func errorResponse(r jsapi.Response, v jsapi.Verb) any {
	switch v {
	case jsapi.VerbStreamInfo:
		return jsapi.StreamInfoResponse{Response: r}
	case jsapi.VerbStreamNames:
		return jsapi.StreamNamesResponse{Response: r}
	case jsapi.VerbStreamList:
		return jsapi.StreamListResponse{Response: r, Streams: []*jsapi.StreamInfo{}}
	case jsapi.VerbStreamPurge:
		return jsapi.PurgeResponse{Response: r}
	case jsapi.VerbStreamRedrive:
		return jsapi.RedriveResponse{Response: r}
	case jsapi.VerbStreamRestore:
		return jsapi.RestoreResponse{Response: r}
	case jsapi.VerbConsumerNames:
		return jsapi.ConsumerNamesResponse{Response: r, Consumers: []string{}}
	case jsapi.VerbConsumerList:
		return jsapi.ConsumerListResponse{Response: r, Consumers: []*jsapi.ConsumerInfo{}}
	case jsapi.VerbConsumerPause:
		return jsapi.PauseResponse{Response: r}
	case jsapi.VerbConsumerReset:
		return jsapi.ResetResponse{Response: r}
	default:
		return r
	}
}
