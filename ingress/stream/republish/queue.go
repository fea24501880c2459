package republish

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"go.uber.org/zap"

	"github.com/holdfast-mq/holdfast/ingress/accounts"
	"github.com/holdfast-mq/holdfast/ingress/jsapi"
	"github.com/holdfast-mq/holdfast/ingress/link"
	"github.com/holdfast-mq/holdfast/ingress/plan"
	"github.com/holdfast-mq/holdfast/ingress/plan/fair"
	"github.com/holdfast-mq/holdfast/ingress/ports"
	"github.com/holdfast-mq/holdfast/ingress/stream/pace"
	"github.com/holdfast-mq/holdfast/storage/record"
)

// Queue sends the copies that streams with republish make of committed messages, at most once each and in the
// order of their stream. A committed message stays true, so the copies need no lease and outlive their term. They wait
// for the pacer in a queue of limited size, of which a stream may use half. What does not fit is dropped and
// counted: subscribers must not be able to hold up publishers.
type Queue struct {
	limit         int
	log           *zap.Logger
	wake          chan struct{} // capacity one
	sent, dropped atomic.Uint64

	mu     sync.Mutex
	sender *pace.Sender
	queue  fair.Queue[record.StreamID, *Copy]
	next   *Copy // taken from the queue and not sent yet; nil only if the queue is empty
	bytes  int   // in the queue
	warned time.Time
}

// Copy is one message to republish.
type Copy struct {
	ports.Outgoing
	Account *accounts.Account
	Stream  string
}

func (c *Copy) size() int {
	return len(c.Subject) + len(c.Header) + len(c.Body) + plan.EventOverhead
}

var (
	errCopyQueueFull = errors.New("subscribers are too slow, and the queue is full")
	errCopyShutdown  = errors.New("the node is shutting down")
)

// New returns a queue of at most limit bytes. The caller must call Run.
func New(pacer *pace.Pacer, limit int, log *zap.Logger) *Queue {
	q := &Queue{limit: limit, log: log, wake: make(chan struct{}, 1)}
	q.sender = pacer.NewSender(func() {
		select {
		case q.wake <- struct{}{}:
		default:
		}
	})
	return q
}

// Counts returns how many copies were sent, and how many were dropped.
func (q *Queue) Counts() (sent, dropped uint64) { return q.sent.Load(), q.dropped.Load() }

// Add sends a copy, queues it, or drops it. It does not block.
func (q *Queue) Add(stream record.StreamID, c *Copy) {
	q.mu.Lock()
	defer q.mu.Unlock()
	switch {
	case !republishable(c.Subject):
		q.drop(c, fmt.Errorf("the destination %q is invalid or reserved", c.Subject))
	case q.next == nil:
		if !q.send(c) {
			q.next = c
		}
	case q.bytes+c.size() > q.limit, q.queue.Bytes(stream) > q.limit/2:
		q.drop(c, errCopyQueueFull)
	default:
		q.bytes += c.size()
		q.queue.Push(stream, c, c.size())
	}
}

// republishable reports whether a subject can be published to, and is none that makes a server act.
func republishable(subject string) bool {
	if !jsapi.ValidSubject(subject) || jsapi.HasWildcards(subject) {
		return false
	}
	first, rest, _ := strings.Cut(subject, ".")
	if first != "$JS" {
		isUnreserved := first != "_R_" && first != "_GR_" && first != "$GR"
		return rest == "" || isUnreserved
	}
	second, rest, _ := strings.Cut(rest, ".")
	third, _, _ := strings.Cut(rest, ".")
	switch second {
	case "API", "ACK", "FC", "SNAPSHOT", "EVENT":
		return false
	}
	return third != "API" // of a domain
}

// send returns false if the copy has to wait; Run is then woken. The lock is held.
func (q *Queue) send(c *Copy) bool {
	// No subject is named, so one slow subscriber does not hold up the others. The hub treats it as in core NATS.
	if q.sender.Room(c.Account.Name, "") && q.writeToLink(c) {
		return true
	}
	q.sender.Wait()
	return false
}

// writeToLink gives a copy to the link, and returns false if the link is full. The lock is held.
func (q *Queue) writeToLink(c *Copy) bool {
	err := c.Account.Link.Send(&c.Outgoing)
	c.Account.NoteDelivery()
	switch {
	case errors.Is(err, link.ErrOverflow):
		return false
	case err != nil:
		q.drop(c, err)
	default:
		q.sent.Add(1)
		q.sender.Sent(c.size())
	}
	return true
}

// drop counts a copy that is not sent, and logs one every ten seconds. The lock is held.
func (q *Queue) drop(c *Copy, why error) {
	total := q.dropped.Add(1)
	if time.Since(q.warned) >= 10*time.Second {
		q.warned = time.Now()
		q.log.Warn("a stored message was not republished", zap.String("account", c.Account.Name),
			zap.String("stream", c.Stream), zap.Uint64("total", total), zap.Error(why))
	}
}

// Run sends the copies that wait. When ctx ends, it sends what the links still take.
func (q *Queue) Run(ctx context.Context) {
	for {
		select {
		case <-q.wake:
			q.drain(q.send)
		case <-ctx.Done():
			q.drain(func(c *Copy) bool {
				if !q.writeToLink(c) {
					q.drop(c, errCopyShutdown)
				}
				return true
			})
			return
		}
	}
}

func (q *Queue) drain(send func(*Copy) bool) {
	for more := true; more; {
		q.mu.Lock()
		more = q.next != nil && send(q.next)
		if more {
			q.next = nil
			if q.queue.Len() > 0 {
				q.next = q.queue.Pop()
				q.bytes -= q.next.size()
			}
		}
		q.mu.Unlock()
	}
}
