package deliver

import (
	"time"

	"github.com/holdfast-mq/holdfast/ingress/jsapi"
)

// request is a waiting pull request.
type request struct {
	id        uint64 // unique within its consumer
	reply     string
	origin    *Origin              // nil unless the request came through a service import
	group     *jsapi.PriorityGroup // nil without priority fields
	batch     int                  // messages left
	bytes     int                  // budget left; 0 = none was given
	expires   int64                // Never = for ever
	received  int64
	heartbeat int64 // 0 = none
	beat      int64 // when the next heartbeat is due
	served    int   // messages delivered
	noWait    bool
	attempts  int // see jsapi.NextRequest.MaxAttempts
	coalesce  bool
	workflows bool
	versions  string // see jsapi.NextRequest.Versions
	worker    string
	process   uint64
	workerID  uint64 // see workerID; 0 without a name
}

// waiting is the queue of pull requests: a ring, oldest turn first.
type waiting struct {
	ring  []request
	head  int
	n     int
	due   int64  // nothing falls due before
	swept int64  // when dead requests were last looked for
	ids   uint64 // see request.id
	shots int    // requests that do not wait

	workflows int // requests that support them
}

func (w *waiting) at(i int) *request { return &w.ring[(w.head+i)&(len(w.ring)-1)] }

func (w *waiting) push(r *request) {
	if w.n == len(w.ring) {
		ring := make([]request, max(4, 2*w.n))
		for i := range w.n {
			ring[i] = *w.at(i)
		}
		w.ring, w.head = ring, 0
	}
	w.n++
	*w.at(w.n - 1) = *r
	w.count(r, 1)
}

func (w *waiting) count(r *request, delta int) {
	if r.noWait {
		w.shots += delta
	}
	if r.workflows {
		w.workflows += delta
	}
}

func (w *waiting) pop() {
	w.count(w.at(0), -1)
	*w.at(0) = request{}
	w.head = (w.head + 1) & (len(w.ring) - 1)
	w.n--
}

// turn moves the head to the tail.
func (w *waiting) turn() {
	r := *w.at(0)
	w.pop()
	w.push(&r)
}

// keep keeps the requests for which f says so.
func (w *waiting) keep(f func(*request) bool) {
	n := 0
	for i := range w.n {
		r := w.at(i)
		if !f(r) {
			w.count(r, -1)
			continue
		}
		if n != i {
			*w.at(n) = *r
		}
		n++
	}
	for i := n; i < w.n; i++ {
		*w.at(i) = request{}
	}
	w.n = n
}

// wanted is how many messages the waiting requests ask for.
func (w *waiting) wanted() uint64 {
	n := 0
	for i := range w.n {
		n += w.at(i).batch
	}
	return uint64(max(n, 0))
}

// Pull takes a pull request. err is that of jsapi.ParseNextRequest; a required
// API level (412) is the caller's to judge. A request that waits is served by Wake.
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
	if text := c.refuse(q, err); text != "" {
		return append(out, status(reply, text))
	}
	c.used(now)
	group := c.joinGroup(q, now)
	w := c.waiting()
	if w.n >= c.cfg.MaxWaiting && now-w.swept > SweepEvery {
		out = c.sweep(out, now)
	}
	if q.NoWait && c.jobs == nil { // only the index knows whether a job is ready
		left := c.numPending + c.queued()
		if left == 0 && q.Expires == 0 {
			return append(out, status(reply, jsapi.StatusNoMessages))
		}
		if left > 0 {
			out = c.sweep(out, now)
			if left < w.wanted() {
				return append(out, status(reply, jsapi.StatusRequestsPending))
			}
		}
	}
	if w.n >= c.cfg.MaxWaiting {
		// A client that expects heartbeats misses them; told at once it would ask again at once.
		if q.Heartbeat > 0 {
			return out
		}
		return append(out, status(reply, jsapi.StatusMaxWaiting))
	}
	w.ids++
	r := request{
		id: w.ids, reply: reply, origin: origin, batch: q.Batch, bytes: max(q.MaxBytes, 0), expires: Never,
		received: now, noWait: q.NoWait, group: group, coalesce: q.Coalesce, worker: q.Worker, workflows: q.Workflows,
		attempts: q.MaxAttempts,
		process:  q.Process,
		versions: q.Versions,
	}
	if q.Expires != 0 {
		r.expires = jsapi.After(now, int64(q.Expires))
	}
	w.due = min(w.due, r.expires)
	if q.Heartbeat > 0 {
		r.heartbeat = int64(max(q.Heartbeat, MinHeartbeat))
		r.beat = jsapi.After(now, r.heartbeat)
		w.due = min(w.due, r.beat)
	}
	c.jobs.identify(&r)
	w.push(&r)
	c.ready = true
	return out
}

// MinHeartbeat is the shortest pause between two heartbeats of a request, whatever it asks for:
// one nanosecond would keep the consumer busy with nothing else.
const MinHeartbeat = 10 * time.Millisecond

// refuse returns the status that refuses a request by the configuration, in the
// order of the checks, or "".
func (c *Consumer) refuse(q *jsapi.NextRequest, err error) string {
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
	case q.HasPriority:
		return c.checkGroup(&q.Priority)
	}
	return ""
}

// sweep ends the requests that expired, drops those whose client is gone, and
// sends the heartbeats that are due.
func (c *Consumer) sweep(out []Action, now int64) []Action {
	if c.reqs == nil || c.reqs.n == 0 {
		return out
	}
	c.reqs.swept = now
	return c.sweepChecking(out, now, func(*request) bool { return true })
}

// fewRequests is up to how many waiting requests each expiry and heartbeat checks the clients of all.
const fewRequests = 32

// sweepDue is sweep for an expiry or a heartbeat. Many requests make those frequent, so it checks the clients of the
// other requests only once in SweepEvery.
func (c *Consumer) sweepDue(out []Action, now int64) []Action {
	if w := c.reqs; w.n <= fewRequests || now-w.swept > SweepEvery {
		return c.sweep(out, now)
	}
	return c.sweepChecking(out, now, func(r *request) bool { return r.heartbeat > 0 && now >= r.beat })
}

// sweepChecking is sweep, but looks for the clients of only some requests.
func (c *Consumer) sweepChecking(out []Action, now int64, check func(*request) bool) []Action {
	w := c.reqs
	w.due = Never
	w.keep(func(r *request) bool {
		if now >= r.expires {
			out = c.timeout(out, r)
			return false
		}
		if check(r) && !c.listening(r.reply, r.origin, r.received) {
			return false
		}
		if r.heartbeat > 0 {
			if now >= r.beat {
				out = c.heartbeat(out, r.reply)
				r.beat = jsapi.After(now, r.heartbeat)
			}
			w.due = min(w.due, r.beat)
		}
		w.due = min(w.due, r.expires)
		return true
	})
	return out
}

func (c *Consumer) heartbeat(out []Action, to string) []Action {
	hdr := jsapi.AppendHeartbeat(nil, c.state.DeliveredConsumer, c.state.Next-1, "")
	return append(out, Action{Kind: ActStatus, To: to, Header: hdr})
}

// timeout ends an expired request.
func (c *Consumer) timeout(out []Action, r *request) []Action {
	c.used(r.expires)
	return c.end(out, r, jsapi.StatusRequestTimeout)
}

// end sends the status that ends a request, with what is left of it.
func (c *Consumer) end(out []Action, r *request, text string) []Action {
	hdr := jsapi.AppendPendingStatus(nil, text, r.batch, r.bytes)
	return c.finish(out, r, Action{Kind: ActStatus, To: r.reply, Header: hdr})
}

// noMore ends the one-shot requests: there are no more messages.
func (c *Consumer) noMore(out []Action, now int64) []Action {
	if c.reqs == nil || c.reqs.shots == 0 {
		return out
	}
	c.reqs.keep(func(r *request) bool {
		if !r.noWait || (r.expires != Never && r.served == 0) {
			return true
		}
		if now >= r.expires {
			out = c.timeout(out, r)
			return false
		}
		out = c.finish(out, r, status(r.reply, jsapi.StatusNoMessages))
		return false
	})
	return out
}

// take moves the request that a delivery goes to to the head, whose receiver
// has room. Requests that can not take it end on the way; only the one that gets
// the message pays for it.
func (c *Consumer) take(out []Action, l *letter, now int64) ([]Action, outcome) {
	if c.push != nil {
		return out, delivered
	}
	if c.cfg.Priority != jsapi.PriorityNone {
		return c.takeByPolicy(out, l, now)
	}
	w := c.reqs
	for w.n > 0 {
		r := w.at(0)
		switch {
		case now >= r.expires:
			out = c.timeout(out, r)
		case !c.jobs.served(r, l.tag) && !c.listening(r.reply, r.origin, r.received):
		case r.bytes > 0 && c.size(l) > r.bytes:
			out = c.end(out, r, jsapi.StatusMaxBytes)
		default:
			return out, delivered
		}
		if w.pop(); w.n > 0 && !c.turnToRoom() {
			return out, noRoom
		}
	}
	return out, noRequest
}

// charge books a delivery to the head request, which moves to the tail or ends.
func (c *Consumer) charge(out []Action, l *letter, now int64) []Action {
	c.spend(l, now)
	if c.push != nil {
		return c.pushed(out, l, now)
	}
	if l.pin != c.pin {
		out = c.keepPin(out, l.pin)
	}
	w := c.reqs
	r := w.at(0)
	if r.bytes > 0 {
		if r.bytes -= c.size(l); r.bytes == 0 {
			r.batch = 1
		}
	}
	r.batch--
	r.served++
	if r.batch > 0 {
		if r.heartbeat > 0 {
			r.beat = jsapi.After(now, r.heartbeat)
		}
		w.turn()
		return out
	}
	// A worker that names its process counts its jobs. A status in its inbox could hide the loss of the next delivery.
	if r.bytes > 0 && r.process == 0 {
		out = c.end(out, r, jsapi.StatusBatchCompleted)
	}
	w.pop()
	return out
}
