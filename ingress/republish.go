package ingress

import (
	"errors"
	"fmt"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"go.uber.org/zap"

	"github.com/holdfast-mq/holdfast/ingress/internal/accounts"
	"github.com/holdfast-mq/holdfast/ingress/internal/fair"
	"github.com/holdfast-mq/holdfast/ingress/internal/leader"
	"github.com/holdfast-mq/holdfast/ingress/internal/pace"
	"github.com/holdfast-mq/holdfast/ingress/internal/ports"
	"github.com/holdfast-mq/holdfast/ingress/jsapi"
	"github.com/holdfast-mq/holdfast/ingress/link"
	"github.com/holdfast-mq/holdfast/storage/record"
)

// republisher sends the copies that streams with republish make of committed messages, at most once each and in the
// order of their stream. A committed message stays true, so the copies need no lease and outlive their term. They wait
// for the pacer in a queue of Config.QueueBytes, of which a stream may use half. What does not fit is dropped and
// counted: subscribers must not be able to hold up publishers.
type republisher struct {
	srv           *Server
	wake          chan struct{} // capacity one
	sent, dropped atomic.Uint64

	mu     sync.Mutex
	sender *pace.Sender
	queue  fair.Queue[record.StreamID, *streamCopy]
	next   *streamCopy // taken from the queue and not sent yet; nil only if the queue is empty
	bytes  int         // in the queue
	warned time.Time
}

// streamCopy is one message to republish.
type streamCopy struct {
	ports.Outgoing
	acct   *accounts.Account
	stream string
}

func (c *streamCopy) size() int {
	return len(c.Subject) + len(c.Header) + len(c.Body) + leader.EventOverhead
}

var (
	errCopyQueueFull = errors.New("subscribers are too slow, and the queue is full")
	errCopyShutdown  = errors.New("the node is shutting down")
)

func newRepublisher(s *Server) *republisher {
	r := &republisher{srv: s, wake: make(chan struct{}, 1)}
	r.sender = s.pacer.NewSender(func() {
		select {
		case r.wake <- struct{}{}:
		default:
		}
	})
	return r
}

// Republished returns how many copies of stored messages this node has sent, and how many it had to drop.
func (s *Server) Republished() (sent, dropped uint64) {
	return s.copies.sent.Load(), s.copies.dropped.Load()
}

// Republish implements publish.Republisher.
func (st *stream) Republish(subject string, header, body []byte) {
	st.e.srv.copies.add(st.Row.ID, &streamCopy{ports.Outgoing{Subject: subject, Header: header, Body: body}, st.acct, st.name})
}

func (r *republisher) add(stream record.StreamID, c *streamCopy) {
	r.mu.Lock()
	defer r.mu.Unlock()
	limit := r.srv.cfg.QueueBytes
	switch {
	case !republishable(c.Subject):
		r.drop(c, fmt.Errorf("the destination %q is invalid or reserved", c.Subject))
	case r.next == nil:
		if !r.send(c) {
			r.next = c
		}
	case r.bytes+c.size() > limit, r.queue.Bytes(stream) > limit/2:
		r.drop(c, errCopyQueueFull)
	default:
		r.bytes += c.size()
		r.queue.Push(stream, c, c.size())
	}
}

// republishable reports whether a subject can be published to, and is none that makes a server act.
func republishable(subject string) bool {
	if !jsapi.ValidSubject(subject) || jsapi.HasWildcards(subject) {
		return false
	}
	first, rest, _ := strings.Cut(subject, ".")
	if first != "$JS" {
		return rest == "" || first != "_R_" && first != "_GR_" && first != "$GR"
	}
	second, rest, _ := strings.Cut(rest, ".")
	third, _, _ := strings.Cut(rest, ".")
	switch second {
	case "API", "ACK", "FC", "SNAPSHOT", "EVENT":
		return false
	}
	return third != "API" // of a domain
}

// send returns false if the copy has to wait; run is then woken. The lock is held.
func (r *republisher) send(c *streamCopy) bool {
	// No subject is named, so one slow subscriber does not hold up the others. The hub treats it as in core NATS.
	if r.sender.Room(c.acct.Name, "") && r.hand(c) {
		return true
	}
	r.sender.Wait()
	return false
}

// hand gives a copy to the link, and returns false if the link is full. The lock is held.
func (r *republisher) hand(c *streamCopy) bool {
	err := c.acct.Link.Send(&c.Outgoing)
	c.acct.NoteDelivery()
	switch {
	case errors.Is(err, link.ErrOverflow):
		return false
	case err != nil:
		r.drop(c, err)
	default:
		r.sent.Add(1)
		r.sender.Sent(c.size())
	}
	return true
}

// drop counts a copy that is not sent, and logs one every ten seconds. The lock is held.
func (r *republisher) drop(c *streamCopy, why error) {
	total := r.dropped.Add(1)
	if time.Since(r.warned) >= 10*time.Second {
		r.warned = time.Now()
		r.srv.log.Warn("a stored message was not republished", zap.String("account", c.acct.Name),
			zap.String("stream", c.stream), zap.Uint64("total", total), zap.Error(why))
	}
}

// run sends the copies that wait. When the server closes, it sends what the links still take.
func (r *republisher) run() {
	for {
		select {
		case <-r.wake:
			r.drain(r.send)
		case <-r.srv.scope.Ctx.Done():
			r.drain(func(c *streamCopy) bool {
				if !r.hand(c) {
					r.drop(c, errCopyShutdown)
				}
				return true
			})
			return
		}
	}
}

func (r *republisher) drain(send func(*streamCopy) bool) {
	for more := true; more; {
		r.mu.Lock()
		if more = r.next != nil && send(r.next); more {
			if r.next = nil; r.queue.Len() > 0 {
				r.next = r.queue.Pop()
				r.bytes -= r.next.size()
			}
		}
		r.mu.Unlock()
	}
}
