package ingress

import (
	"github.com/holdfast-mq/holdfast/ingress/internal/directory"
	"github.com/holdfast-mq/holdfast/ingress/jsapi"
)

// maxReads bounds the read requests of one stream that wait for their turn, in bytes.
const maxReads = 4 << 20

// request handles an API request. Requests that only read wait for a later turn once this one has used its time, so a
// client that sends many at once delays its own stream's reads and nothing else.
func (e *engine) request(c *call) {
	reads := holdable(c.req.Verb) && !creates(c.req.Verb)
	if !reads || e.reads.Len() == 0 && !e.Overtime() {
		e.api(c)
		return
	}
	key, size := c.stream(), c.msg.size()
	if e.reads.Bytes(key) >= maxReads || e.reads.Total() >= e.srv.cfg.QueueBytes {
		e.srv.dropped.Add(1)
		e.srv.apiCall(c).Error(jsapi.NewError(jsapi.CodeStreamTooManyRequests))
		return
	}
	e.reads.Push(key, c, size)
}

// answerReads answers waiting read requests for one slice of time.
func (e *engine) answerReads() {
	e.BeginSlice()
	for e.reads.Len() > 0 {
		c := e.reads.Pop()
		e.api(c)
		if e.Overtime() {
			e.reads.Yield(c.stream())
			return
		}
	}
}

func (c *call) stream() directory.Key { return directory.Key{Account: c.acct.Name, Name: c.req.Stream} }
