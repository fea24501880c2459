package ingress

import (
	"github.com/holdfast-mq/holdfast/ingress/api"
	"github.com/holdfast-mq/holdfast/ingress/internal/directory"
	"github.com/holdfast-mq/holdfast/ingress/internal/fair"
	"github.com/holdfast-mq/holdfast/ingress/internal/pace"
	"github.com/holdfast-mq/holdfast/ingress/internal/ports"
	"github.com/holdfast-mq/holdfast/ingress/internal/request"
)

const (
	// maxReads bounds the read requests of one stream that wait for their turn, and those of a group that wait for
	// their clients, in bytes.
	maxReads = 4 << 20
	// largeReply is the size above which a reply counts against the window of the pacer.
	largeReply = 4 << 10
)

// readQueue holds the read requests that cannot be answered at once.
type readQueue struct {
	lanes fair.Queue[directory.Key, *request.Call]
	pace  *pace.Sender
	// paused wait until their clients have received earlier replies.
	paused      []*request.Call
	pausedBytes int
}

// request handles an API request. Requests that only read wait for a later turn once this one has used its time, so a
// client that sends many at once delays its own stream's reads and nothing else.
func (e *engine) request(c *request.Call) {
	q := &e.reads.lanes
	switch {
	case !c.ReadOnly():
		e.api(c)
	case q.Len() == 0 && !e.Overtime():
		e.read(c)
	case q.Bytes(c.StreamKey()) < maxReads && q.Total() < e.srv.cfg.QueueBytes:
		q.Push(c.StreamKey(), c, ports.Size(c.Msg))
	default:
		e.srv.overloaded(e.Term, &event{kind: evAPI, call: c})
	}
}

// answerReads answers waiting read requests for one slice of time.
func (e *engine) answerReads() {
	e.BeginSlice()
	for q := &e.reads.lanes; q.Len() > 0; {
		c := q.Pop()
		e.read(c)
		if e.Overtime() {
			q.Yield(c.StreamKey())
			return
		}
	}
}

// read answers a read request, unless its reply might overrun the client.
func (e *engine) read(c *request.Call) {
	r := &e.reads
	switch {
	case r.pace.Room(c.Account.Name, c.Msg.Reply):
		e.api(c)
	case r.pausedBytes < maxReads:
		if len(r.paused) == 0 {
			r.pace.Wait()
		}
		r.paused, r.pausedBytes = append(r.paused, c), r.pausedBytes+ports.Size(c.Msg)
	default:
		e.srv.overloaded(e.Term, &event{kind: evAPI, call: c})
	}
}

// meter makes a large reply to a read request count against the window of the pacer.
func (r *readQueue) meter(c *request.Call, ac *api.Call) {
	if !c.ReadOnly() {
		return
	}
	reply := ac.Reply
	ac.Reply = func(body []byte) {
		reply(body)
		if len(body) > largeReply {
			c.Account.NoteDelivery()
			r.pace.Sent(len(body))
		}
	}
}

// resume lines the paused requests up again.
func (r *readQueue) resume() {
	for _, c := range r.paused {
		r.lanes.Push(c.StreamKey(), c, ports.Size(c.Msg))
	}
	r.paused, r.pausedBytes = nil, 0
}
