package deliver

import (
	"time"

	"github.com/holdfast-mq/holdfast/ingress/jsapi"
)

// request is a waiting pull request.
type request struct {
	id           uint64 // unique within its consumer
	reply        string
	origin       *Origin              // nil unless the request came through a service import
	group        *jsapi.PriorityGroup // nil without priority fields
	batchLeft    int
	bytesLeft    int   // 0 if the request has no max_bytes
	expires      int64 // Never if the request does not expire
	received     int64
	heartbeat    int64 // interval; 0 for no heartbeats
	heartbeatDue int64
	served       int // messages delivered
	noWait       bool
	ahead        bool // see jsapi.NextRequest.Ahead; noWait is then set too
	renewsFirst  bool // see jsapi.NextRequest.RenewsFirst
	omitsUnset   bool // see jsapi.NextRequest.OmitsUnset
	maxAttempts  int  // see jsapi.NextRequest.MaxAttempts
	coalesce     bool
	workflows    bool   // the worker supports workflows
	versions     string // see jsapi.NextRequest.Versions
	worker       string
	process      uint64
	workerID     uint64 // see workerID; 0 without a name
}

// requestQueue holds the waiting pull requests in a ring buffer. The request at the head is served next.
type requestQueue struct {
	ring    []request // its length is a power of two
	head    int
	count   int
	due     int64 // no request expires or needs a heartbeat before this time
	sweptAt int64 // when all requests were last checked for a subscriber
	lastID  uint64
	noWaits int // number of no_wait requests

	workflows int // number of requests that support workflows
}

func (w *requestQueue) at(i int) *request { return &w.ring[(w.head+i)&(len(w.ring)-1)] }

func (w *requestQueue) push(r *request) {
	if w.count == len(w.ring) {
		ring := make([]request, max(4, 2*w.count))
		for i := range w.count {
			ring[i] = *w.at(i)
		}
		w.ring, w.head = ring, 0
	}
	w.count++
	*w.at(w.count - 1) = *r
	w.adjustCounts(r, 1)
}

func (w *requestQueue) adjustCounts(r *request, delta int) {
	if r.noWait {
		w.noWaits += delta
	}
	if r.workflows {
		w.workflows += delta
	}
}

func (w *requestQueue) pop() {
	w.adjustCounts(w.at(0), -1)
	*w.at(0) = request{}
	w.head = (w.head + 1) & (len(w.ring) - 1)
	w.count--
}

// rotate moves the head to the tail.
func (w *requestQueue) rotate() {
	r := *w.at(0)
	w.pop()
	w.push(&r)
}

// retain removes the requests for which f returns false, and keeps the order of the others.
func (w *requestQueue) retain(f func(*request) bool) {
	n := 0
	for i := range w.count {
		r := w.at(i)
		if !f(r) {
			w.adjustCounts(r, -1)
			continue
		}
		if n != i {
			*w.at(n) = *r
		}
		n++
	}
	for i := n; i < w.count; i++ {
		*w.at(i) = request{}
	}
	w.count = n
}

// messagesWanted returns how many more messages the waiting requests ask for.
func (w *requestQueue) messagesWanted() uint64 {
	n := 0
	for i := range w.count {
		n += w.at(i).batchLeft
	}
	return uint64(max(n, 0))
}

// Pull handles a pull request: it rejects the request with a status, or queues it for Wake or Dispatch. q and err are
// the results of jsapi.ParseNextRequest. The caller checks a required API level (status 412).
func (c *Consumer) Pull(out []Action, q *jsapi.NextRequest, err error, reply string, now int64) []Action {
	return c.PullFrom(out, q, err, reply, nil, now)
}

// PullFrom is Pull for a request whose origin may be known.
//
//nolint:revive // argument-limit: the arguments of Pull and one more.
func (c *Consumer) PullFrom(
	out []Action, q *jsapi.NextRequest, err error, reply string, origin *Origin, now int64,
) []Action {
	if c.closed || reply == "" {
		return out
	}
	if text := c.checkRequest(q, err); text != "" {
		return append(out, statusAction(reply, text))
	}
	c.markUsed(now)
	group := c.joinGroup(q, now)
	queue := c.ensureRequests()
	if queue.count >= c.cfg.MaxWaiting && now-queue.sweptAt > SweepEvery {
		out = c.sweepRequests(out, now)
	}
	if q.NoWait && c.jobs == nil { // for jobs, only Dispatch finds out whether one is ready
		left := c.numPending + c.queuedRedeliveries()
		if left == 0 && q.Expires == 0 {
			return append(out, statusAction(reply, jsapi.StatusNoMessages))
		}
		if left > 0 {
			out = c.sweepRequests(out, now)
			if left < queue.messagesWanted() {
				return append(out, statusAction(reply, jsapi.StatusRequestsPending))
			}
		}
	}
	if queue.count >= c.cfg.MaxWaiting {
		// After a status the client would retry at once. If it expects heartbeats, it notices their absence instead.
		if q.Heartbeat > 0 {
			return out
		}
		return append(out, statusAction(reply, jsapi.StatusMaxWaiting))
	}
	queue.lastID++
	r := request{
		id: queue.lastID, reply: reply, origin: origin, batchLeft: q.Batch, bytesLeft: max(q.MaxBytes, 0), expires: Never,
		received: now, noWait: q.NoWait, group: group, coalesce: q.Coalesce, worker: q.Worker, workflows: q.Workflows,
		maxAttempts: q.MaxAttempts,
		renewsFirst: q.RenewsFirst,
		omitsUnset:  q.OmitsUnset,
		process:     q.Process,
		versions:    q.Versions,
	}
	if q.Expires != 0 {
		r.expires = jsapi.After(now, int64(q.Expires))
	}
	queue.due = min(queue.due, r.expires)
	if q.Heartbeat > 0 {
		r.heartbeat = int64(max(q.Heartbeat, MinHeartbeat))
		r.heartbeatDue = jsapi.After(now, r.heartbeat)
		queue.due = min(queue.due, r.heartbeatDue)
	}
	c.jobs.identifyWorker(&r)
	c.jobs.noteDefaultIDs(q)
	c.jobs.markAhead(&r, q)
	queue.push(&r)
	c.ready = true
	return out
}

// MinHeartbeat is the shortest interval between two heartbeats of a request. Without it, a request for one nanosecond
// would keep the consumer permanently busy.
const MinHeartbeat = 10 * time.Millisecond

// checkRequest validates a request against the configuration. It returns the status of the first check that fails, or
// "".
func (c *Consumer) checkRequest(q *jsapi.NextRequest, err error) string {
	cfg := &c.cfg
	switch {
	case cfg.Push:
		return jsapi.StatusPushBased
	case err != nil:
		return jsapi.StatusBadRequest(err.Error())
	case cfg.MaxBatch > 0 && q.Batch > cfg.MaxBatch:
		return jsapi.StatusMaxRequestBatch(cfg.MaxBatch)
	case cfg.MaxExpires > 0 && q.Expires > cfg.MaxExpires:
		return jsapi.StatusMaxRequestExpires(cfg.MaxExpires)
	case cfg.MaxBytes > 0 && q.MaxBytes > cfg.MaxBytes:
		return jsapi.StatusMaxRequestMaxBytes(cfg.MaxBytes)
	case q.HasPriority: // the body was JSON
		return c.checkGroup(&q.Priority)
	}
	return ""
}

// sweepRequests ends the requests that expired, drops those whose client is gone, and sends the heartbeats that are
// due.
func (c *Consumer) sweepRequests(out []Action, now int64) []Action {
	if c.requests == nil || c.requests.count == 0 {
		return out
	}
	c.requests.sweptAt = now
	return c.sweepChecking(out, now, func(*request) bool { return true })
}

// fewRequests is the queue length up to which sweepDue checks every request for a subscriber.
const fewRequests = 32

// sweepDue is sweepRequests for Tick. In a long queue, expiries and heartbeats are frequent. It then looks for a
// subscriber only where a heartbeat is due, and for all requests once per SweepEvery.
func (c *Consumer) sweepDue(out []Action, now int64) []Action {
	if queue := c.requests; queue.count <= fewRequests || now-queue.sweptAt > SweepEvery {
		return c.sweepRequests(out, now)
	}
	return c.sweepChecking(out, now, func(r *request) bool { return r.heartbeat > 0 && now >= r.heartbeatDue })
}

// sweepChecking is sweepRequests, but looks for a subscriber only where check returns true.
func (c *Consumer) sweepChecking(out []Action, now int64, check func(*request) bool) []Action {
	queue := c.requests
	queue.due = Never
	queue.retain(func(r *request) bool {
		if now >= r.expires {
			out = c.expireRequest(out, r)
			return false
		}
		if check(r) && !c.hasSubscriber(r.reply, r.origin, r.received) {
			return false
		}
		if r.heartbeat > 0 {
			if now >= r.heartbeatDue {
				out = c.sendHeartbeat(out, r.reply)
				r.heartbeatDue = jsapi.After(now, r.heartbeat)
			}
			queue.due = min(queue.due, r.heartbeatDue)
		}
		queue.due = min(queue.due, r.expires)
		return true
	})
	return out
}

func (c *Consumer) sendHeartbeat(out []Action, to string) []Action {
	hdr := jsapi.AppendHeartbeat(nil, c.state.DeliveredConsumer, c.state.Next-1, "")
	return append(out, Action{Kind: ActStatus, To: to, Header: hdr})
}

// expireRequest sends the timeout status of a request. The caller removes the request from the queue.
func (c *Consumer) expireRequest(out []Action, r *request) []Action {
	c.markUsed(r.expires)
	return c.endRequest(out, r, jsapi.StatusRequestTimeout)
}

// endRequest sends a final status with the request's remaining messages and bytes. The caller removes the request from
// the queue.
func (c *Consumer) endRequest(out []Action, r *request, text string) []Action {
	hdr := jsapi.AppendPendingStatus(nil, text, r.batchLeft, r.bytesLeft)
	return c.sendFinalStatus(out, r, Action{Kind: ActStatus, To: r.reply, Header: hdr})
}

// endNoWaitRequests ends the no_wait requests when no more messages are available. A request that has an expiry and has
// received nothing keeps waiting, unless it asks for jobs ahead.
func (c *Consumer) endNoWaitRequests(out []Action, now int64) []Action {
	if c.requests == nil || c.requests.noWaits == 0 {
		return out
	}
	c.requests.retain(func(r *request) bool {
		if !r.noWait || (r.expires != Never && r.served == 0 && !r.ahead) {
			return true
		}
		if now >= r.expires {
			out = c.expireRequest(out, r)
			return false
		}
		out = c.sendFinalStatus(out, r, statusAction(r.reply, jsapi.StatusNoMessages))
		return false
	})
	return out
}

// selectRequest finds the request that gets a delivery, and leaves it at the head of the queue. The caller has rotated
// a request with room to the head. Requests that have expired, have no subscriber, or have too few bytes left are
// removed on the way. The result is delivered if a request was found.
func (c *Consumer) selectRequest(out []Action, d *delivery, now int64) ([]Action, outcome) {
	if c.push != nil {
		return out, delivered
	}
	if c.cfg.Priority != jsapi.PriorityNone {
		return c.selectByPriority(out, d, now)
	}
	queue := c.requests
	for queue.count > 0 {
		r := queue.at(0)
		switch {
		case now >= r.expires:
			out = c.expireRequest(out, r)
		case !c.jobs.justServed(r, d.tag) && !c.hasSubscriber(r.reply, r.origin, r.received): // the client is gone
		case r.bytesLeft > 0 && c.deliverySize(d) > r.bytesLeft:
			out = c.endRequest(out, r, jsapi.StatusMaxBytes)
		default:
			return out, delivered
		}
		queue.pop()
		if queue.count > 0 && !c.rotateToWritable() {
			return out, noRoom
		}
	}
	return out, noRequest
}

// chargeRequest counts a delivery against the request at the head, which then moves to the tail or ends.
func (c *Consumer) chargeRequest(out []Action, d *delivery, now int64) []Action {
	c.chargeThrottle(d, now)
	if c.push != nil {
		return c.chargePush(out, d, now)
	}
	if d.pin != c.pin {
		out = c.keepPin(out, d.pin)
	}
	queue := c.requests
	r := queue.at(0)
	if r.bytesLeft > 0 {
		r.bytesLeft -= c.deliverySize(d)
		if r.bytesLeft == 0 {
			r.batchLeft = 1 // this delivery is the last
		}
	}
	r.batchLeft--
	r.served++
	if r.batchLeft > 0 {
		if r.heartbeat > 0 {
			r.heartbeatDue = jsapi.After(now, r.heartbeat)
		}
		queue.rotate()
		return out
	}
	// A worker that names its process counts its jobs, and gets no status: that could hide the loss of the next
	// delivery.
	if r.bytesLeft > 0 && r.process == 0 {
		out = c.endRequest(out, r, jsapi.StatusBatchCompleted)
	}
	queue.pop()
	return out
}
