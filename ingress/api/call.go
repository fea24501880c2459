package api

import (
	"sync/atomic"

	"github.com/holdfast-mq/holdfast/ingress/jsapi"
)

// Level is the JetStream API level that the server reports. It is the highest that requests can express, so clients offer
// every supported feature. A request for an unsupported feature then gets an error that names the feature.
const Level = jsapi.MaxAPILevel

// Call is one API request, together with the callbacks that deliver its reply. The code that receives the request sets the
// fields. Only Req and Reply are required. The handler then ends the call with Answer, Error or Abandon.
//
// Those methods may be called from any goroutine. Only the first reply is sent: a success that follows a timeout, for
// example, is dropped.
type Call struct {
	// Req is the parsed subject. Header and Body are the request's header block and payload.
	Req    jsapi.Request
	Header []byte
	Body   []byte

	// Reply sends the encoded reply to the client. It is called at most once.
	Reply func(body []byte)
	// Failed is called after Reply if the reply was an error. The server uses it to count API errors.
	Failed func()
	// ReplyHeader is a header block for Reply to send with the body. The handler may set it before it replies.
	ReplyHeader []byte

	// Fence is set for a reply that only the leader may send, because a former leader's state may be stale. It is called
	// right before Reply, and returns an error if this node's lease has expired. The reply is then dropped.
	Fence func() error
	// Lost is called instead of Reply if Fence has returned an error. It passes the request on to the next leader.
	Lost func()
	// Resubmit is called by Abandon. It returns true if it has queued the request again, for this node or another leader.
	Resubmit func() bool
	// Limit returns the size of the largest reply in bytes, and a clause for error texts that names the limiting setting.
	Limit func() (bytes int, text string)

	replied atomic.Bool // set by the first call of sendOnce
}

// Error replies with an error.
func (c *Call) Error(e *jsapi.Error) { c.sendError(c.ErrorBody(e)) }

// sendError is sendOnce for a reply that is an error.
func (c *Call) sendError(body []byte) {
	sent := c.sendOnce(body)
	if sent && c.Failed != nil {
		c.Failed()
	}
}

// Abandon ends a call that was interrupted by the end of the leader's term. Unless Resubmit takes the request, it replies
// with error 10008 (temporarily unavailable).
func (c *Call) Abandon() {
	if c.Resubmit != nil && c.Resubmit() {
		return
	}
	c.Error(jsapi.NewError(jsapi.CodeClusterNotAvail))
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

// Answer replies with the JSON encoding of v. If that exceeds Limit, a page is shortened, and any other response is
// replaced by an error.
func (c *Call) Answer(v any) {
	body, fits := c.encodeWithinLimit(v)
	if !fits {
		c.sendError(body)
		return
	}
	c.sendOnce(body)
}

// sendOnce passes body to Reply, and reports whether it did. It does not if the call has had a reply, or if Fence fails.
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

// Empty returns error 10038 if the request has a body.
func (c *Call) Empty() *jsapi.Error {
	if jsapi.IsEmptyRequest(c.Body) {
		return nil
	}
	return jsapi.NewError(jsapi.CodeNotEmptyRequest)
}

// CheckLevel returns error 10185 if the request's Nats-Required-Api-Level is invalid or above Level.
func (c *Call) CheckLevel() *jsapi.Error {
	v, _ := jsapi.HeaderGet(c.Header, jsapi.HdrRequiredLevel)
	if jsapi.APILevelSupported(v, Level) {
		return nil
	}
	return jsapi.NewError(jsapi.CodeRequiredAPILevel)
}
