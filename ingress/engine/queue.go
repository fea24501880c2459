package engine

import (
	"strings"
	"sync"
	"time"

	"github.com/holdfast-mq/holdfast/ingress/accounts"
	"github.com/holdfast-mq/holdfast/ingress/engine/request"
	"github.com/holdfast-mq/holdfast/ingress/jsapi"
	"github.com/holdfast-mq/holdfast/ingress/plan"
	"github.com/holdfast-mq/holdfast/ingress/ports"
)

type eventKind uint8

const (
	evPublish eventKind = iota
	evAck
	evPull
	evAPI // call
	evRun // fn
	evEnded
	evDurable
)

// event is one item in an engine's queue.
type event struct {
	kind       eventKind
	stream     *stream
	msg        *ports.Msg
	at         time.Time // of arrival
	call       *request.Call
	fn         func(*Engine)
	result     plan.Result
	passedGate bool // a pull that has been counted and has passed the gate
}

// size returns how many bytes a client's request counts in a queue.
func (ev *event) size() int {
	if ev.kind == evAPI {
		return ev.call.Msg.Size()
	}
	return ev.msg.Size()
}

// account returns the account of a client's request.
func (ev *event) account() *accounts.Account {
	if ev.kind == evAPI {
		return ev.call.Account
	}
	return ev.stream.account
}

// queue passes events from many goroutines to one, in order. offer is bounded by bytes. push is not, and is for events
// that must not be lost, such as the outcomes of proposals.
type queue struct {
	wake  chan struct{}
	limit int

	mu struct {
		sync.Mutex
		events []event
		bytes  int
		closed bool
		spare  publishReserve
	}
}

// offerResult is the result of queue.offer.
type offerResult uint8

const (
	taken offerResult = iota
	full
	closed // the engine has stopped
)

func newQueue(limit int) *queue {
	return &queue{wake: make(chan struct{}, 1), limit: limit}
}

// offer adds an event of the given size if it fits. Events other than publishes may exceed the limit by a quarter, so
// that workers can drain a flooded stream. A small queue also takes eight large publishes, up to three times its limit.
func (q *queue) offer(ev event, size int) offerResult {
	limit := q.limit
	if ev.kind != evPublish {
		limit += limit / 4
	} else if size >= largeUpload {
		limit = min(max(limit, 8*size), 3*limit)
	}
	q.mu.Lock()
	defer q.mu.Unlock()
	switch {
	case q.mu.closed:
		return closed
	case q.mu.bytes+size > limit && (ev.kind != evPublish || !q.mu.spare.admit(&ev, size, limit)):
		return full
	}
	q.mu.events = append(q.mu.events, ev)
	q.mu.bytes += size
	q.signal()
	return taken
}

// push adds an event regardless of the limit. A closed queue drops it.
func (q *queue) push(ev event) {
	q.mu.Lock()
	defer q.mu.Unlock()
	if q.mu.closed {
		return
	}
	q.mu.events = append(q.mu.events, ev)
	q.signal()
}

func (q *queue) signal() {
	select {
	case q.wake <- struct{}{}:
	default:
	}
}

// size is the sum of the sizes of the events offered and not taken.
func (q *queue) size() int {
	q.mu.Lock()
	defer q.mu.Unlock()
	return q.mu.bytes
}

// take returns all events, and reuses buf for the next ones.
func (q *queue) take(buf []event) []event {
	clear(buf)
	q.mu.Lock()
	defer q.mu.Unlock()
	evs := q.mu.events
	q.mu.events, q.mu.bytes = buf[:0], 0
	q.mu.spare = publishReserve{}
	return evs
}

// close rejects further events and returns those that are left.
func (q *queue) close() []event {
	q.mu.Lock()
	defer q.mu.Unlock()
	q.mu.closed = true
	evs := q.mu.events
	q.mu.events, q.mu.bytes = nil, 0
	return evs
}

// rejectOverloaded rejects a request that found the group's queue full.
func (mgr *Manager) rejectOverloaded(term plan.Term, ev *event) {
	ev.account().CountRejected()
	st, m := ev.stream, ev.msg
	leading := term.Check() == nil
	switch {
	case ev.kind == evAPI:
		ev.call.API().Error(jsapi.NewError(jsapi.CodeStreamTooManyRequests))
	case ev.kind == evPull:
		st.account.Send(m.Reply, jsapi.AppendStatus(nil, jsapi.StatusTooManyRequests), nil)
	case ev.kind == evAck && leading: // clients take any other reply for a confirmation
		st.account.NoResponders(m.Subject, m.Reply)
	case ev.kind == evAck:
	case leading:
		e := jsapi.NewError(jsapi.CodeStreamTooManyRequests)
		st.account.Send(m.Reply, jsapi.AppendStatus(nil, jsapi.StatusTooManyRequests), jsapi.AppendPubError(nil, st.name, e))
		st.countRejectedEarly(m, e)
	default: // another leader may have stored it
		mgr.addToLimbo(ev)
	}
}

// publishReserve admits publishes to a full queue, so that a flood does not get other clients rejected. Each stream gets
// a small share of it, and beyond that each client gets one message. It is reset when the queue is emptied.
type publishReserve struct {
	used    int
	streams map[*stream]int // bytes admitted
	clients map[string]bool // by reply subject up to the last token
}

const (
	// reserveShare is the ratio of a queue's limit to its reserve, and of the reserve to one stream's share.
	reserveShare = 8
	// reserveMargin keeps large messages from using up the reserve: it must have this many times their size free.
	reserveMargin = 4
)

// admit reports whether the reserve takes a publish that exceeds the queue's limit.
func (r *publishReserve) admit(ev *event, size, limit int) bool {
	reserve := limit / reserveShare
	if r.used+size > reserve {
		return false
	}
	if r.streams == nil {
		r.streams, r.clients = make(map[*stream]int), make(map[string]bool)
	}
	if r.streams[ev.stream]+size > reserve/reserveShare {
		client := ev.msg.Reply[:max(strings.LastIndexByte(ev.msg.Reply, '.'), 0)]
		if r.clients[client] || r.used+size*reserveMargin > reserve {
			return false
		}
		r.clients[client] = true
	}
	r.used += size
	r.streams[ev.stream] += size
	return true
}
