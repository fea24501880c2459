package api

import (
	"sync/atomic"

	"github.com/holdfast-mq/holdfast/ingress/jsapi"
)

// Level is the JetStream API level that is reported. It is the highest that requests can express, so that clients
// offer every supported feature, and a request for any other one reaches the check that names it.
const Level = jsapi.MaxAPILevel

// Call is one request. Reply is called at most once: the first answer counts, and
// what comes after it (a late success behind a timeout) is dropped. Failed, if set,
// is told that the answer is an error. Answers may come from any goroutine.
type Call struct {
	Req    jsapi.Request
	Header []byte
	Body   []byte
	Reply  func(body []byte)
	Failed func()
	// ReplyHeader, if set before the answer, is the header block of the reply.
	ReplyHeader []byte
	// Fence, if set, is asked right before an answer leaves: one that only a leader may
	// give. If it returns an error there is no answer, and Lost, if set, is called.
	Fence func() error
	Lost  func()
	// Resubmit, if set, is asked before Abandon answers; true means that somebody else
	// answers, or this node later.
	Resubmit func() bool
	// Limit, if set, returns the largest reply in bytes, and a clause that names the setting behind it.
	Limit func() (bytes int, text string)

	replied atomic.Bool
}

// Error answers with an error.
func (c *Call) Error(e *jsapi.Error) { c.sendError(c.ErrorBody(e)) }

func (c *Call) sendError(body []byte) {
	if c.sendOnce(body) && c.Failed != nil {
		c.Failed()
	}
}

// Abandon answers 10008 to a call that the end of a term interrupted.
func (c *Call) Abandon() {
	if c.Resubmit == nil || !c.Resubmit() {
		c.Error(jsapi.NewError(jsapi.CodeClusterNotAvail))
	}
}

// errorResponse adds what the answers of some verbs have even if they are errors.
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

// Answer answers with a response.
func (c *Call) Answer(v any) {
	if body, fits := c.encodeWithinLimit(v); fits {
		c.sendOnce(body)
	} else {
		c.sendError(body)
	}
}

// sendOnce says whether it was the first answer, and could be given.
func (c *Call) sendOnce(body []byte) bool {
	if c.replied.Swap(true) {
		return false
	}
	if c.Fence != nil && c.Fence() != nil {
		if c.Lost != nil {
			c.Lost()
		}
		return false
	}
	c.Reply(body)
	return true
}

// Empty judges a call that takes no body: 10038.
func (c *Call) Empty() *jsapi.Error {
	if jsapi.IsEmptyRequest(c.Body) {
		return nil
	}
	return jsapi.NewError(jsapi.CodeNotEmptyRequest)
}

// CheckLevel judges the API level that a request demands: 10185.
func (c *Call) CheckLevel() *jsapi.Error {
	v, _ := jsapi.HeaderGet(c.Header, jsapi.HdrRequiredLevel)
	if jsapi.APILevelSupported(v, Level) {
		return nil
	}
	return jsapi.NewError(jsapi.CodeRequiredAPILevel)
}
