package api

import (
	"sync/atomic"

	"github.com/holdfast-mq/holdfast/ingress/jsapi"
)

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

// Error replies with an error.
func (c *Call) Error(e *jsapi.Error) { c.sendError(c.ErrorBody(e)) }

// Abandon ends a call that was interrupted by the end of the leader's term. Unless Resubmit takes the request, it replies
// with error 10008 (temporarily unavailable).
func (c *Call) Abandon() {
	if c.Resubmit != nil && c.Resubmit() {
		return
	}
	c.Error(jsapi.NewError(jsapi.CodeClusterNotAvail))
}

// sendError is sendOnce for a reply that is an error.
func (c *Call) sendError(body []byte) {
	sent := c.sendOnce(body)
	if sent && c.Failed != nil {
		c.Failed()
	}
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
