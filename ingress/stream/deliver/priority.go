package deliver

import (
	"slices"

	"github.com/nats-io/nuid"

	"github.com/holdfast-mq/holdfast/ingress/jsapi"
)

// Pin is the client that gets all messages under the policy pinned_client. It is not stored.
type Pin struct {
	ID, Group string
	// Since is when the client was pinned, in nanoseconds.
	Since int64

	due int64 // when it ends, unless the client pulls again
}

// Pin returns the current pin, or nil.
func (c *Consumer) Pin() *Pin { return c.pin }

// Unpin ends the pin, if there is one. The next request that is served gets a new one.
func (c *Consumer) Unpin() {
	c.pin = nil
	c.markReady()
}

func (c *Consumer) pinDue() int64 {
	if c.pin == nil {
		return Never
	}
	return c.pin.due
}

// expirePin ends the pin of a client that has stopped pulling.
func (c *Consumer) expirePin(out []Action, now int64) []Action {
	if c.pinDue() > now {
		return out
	}
	out = append(out, Action{Kind: ActUnpinned, Pin: c.pin})
	c.Unpin()
	return out
}

// checkGroup returns the status that rejects the priority fields of a request, or "".
func (c *Consumer) checkGroup(p *jsapi.PriorityGroup) string {
	switch policy := c.cfg.Priority; {
	case (p.MinPending != 0 || p.MinAckPending != 0) && policy != jsapi.PriorityOverflow:
		return jsapi.StatusBadRequest(jsapi.TextNotOverflow)
	case p.ID != "" && policy != jsapi.PriorityPinnedClient:
		return jsapi.StatusBadRequest(jsapi.TextNotPinned)
	case p.Priority < 0 || p.Priority > jsapi.MaxRequestPriority:
		return jsapi.StatusBadRequest(jsapi.TextPriorityRange)
	case policy == jsapi.PriorityNone:
	case p.Group == "":
		return jsapi.StatusBadRequest(jsapi.TextGroupMissing)
	case !slices.Contains(c.cfg.Groups, p.Group):
		return jsapi.StatusBadRequest(jsapi.TextGroupInvalid)
	case c.pin != nil && p.ID != "" && p.ID != c.pin.ID:
		return jsapi.StatusPinMismatch
	}
	return ""
}

// joinGroup returns a copy of a valid request's priority fields, or nil if it has none. It renews the client's pin.
func (c *Consumer) joinGroup(q *jsapi.NextRequest, now int64) *jsapi.PriorityGroup {
	if q.Priority == (jsapi.PriorityGroup{}) {
		return nil
	}
	if c.pin != nil && c.pin.ID == q.Priority.ID {
		c.pin.due = jsapi.After(now, int64(c.cfg.PinTimeout))
	}
	group := q.Priority
	return &group
}

// selectByPriority is selectRequest for a consumer with a priority policy.
func (c *Consumer) selectByPriority(out []Action, d *delivery, now int64) ([]Action, outcome) {
	queue := c.requests
	for {
		if res := c.chooseByPriority(d); res != delivered {
			return out, res
		}
		switch r := queue.at(0); {
		case now >= r.expires:
			out = c.expireRequest(out, r)
		case c.hasStalePin(r):
			out = c.endRequest(out, r, jsapi.StatusWrongPin)
		case !c.hasSubscriber(r.reply, r.origin, r.received): // the client is gone
		case r.bytesLeft > 0 && c.deliverySize(d) > r.bytesLeft:
			out = c.endRequest(out, r, jsapi.StatusMaxBytes)
		default:
			d.pin = c.pinFor(r, now)
			return out, delivered
		}
		queue.pop()
	}
}

// chooseByPriority moves the request that the policy serves next, among those whose receiver has room, to the head.
func (c *Consumer) chooseByPriority(d *delivery) outcome {
	queue := c.requests
	best, res := -1, noRequest
	for i := range queue.count {
		r := queue.at(i)
		switch {
		case best >= 0 && c.requestRank(r) >= c.requestRank(queue.at(best)), c.mustStandBy(r, d):
		case c.outlet != nil && !c.outlet.Room(r.reply, r.origin):
			res = noRoom
		default:
			best = i
		}
		if best == i && c.requestRank(r) == 0 {
			break
		}
	}
	if best < 0 {
		return res
	}
	if c.cfg.Priority == jsapi.PriorityPrioritized {
		queue.moveToHead(best)
		return delivered
	}
	for range best { // the skipped requests move to the tail
		queue.rotate()
	}
	return delivered
}

// moveToHead moves a request to the head and keeps the order of the others.
func (w *requestQueue) moveToHead(i int) {
	r := *w.at(i)
	for ; i > 0; i-- {
		*w.at(i) = *w.at(i - 1)
	}
	*w.at(0) = r
}

// requestRank orders requests: the lowest is served first.
func (c *Consumer) requestRank(r *request) int {
	if r.group == nil || c.cfg.Priority != jsapi.PriorityPrioritized {
		return 0
	}
	return r.group.Priority
}

// mustStandBy reports whether a request must leave a delivery to others and keep waiting.
func (c *Consumer) mustStandBy(r *request, d *delivery) bool {
	g := r.group
	if c.pin != nil {
		return g == nil || g.ID == ""
	}
	if g == nil || c.cfg.Priority != jsapi.PriorityOverflow || (g.MinPending <= 0 && g.MinAckPending <= 0) {
		return false
	}
	backlog := g.MinPending > 0 && uint64(g.MinPending) <= d.pending+1
	unacked := g.MinAckPending > 0 && c.pending != nil && g.MinAckPending <= int64(c.pending.count)
	return !backlog && !unacked
}

// hasStalePin reports whether a request carries the id of a pin that has ended.
func (c *Consumer) hasStalePin(r *request) bool {
	if c.cfg.Priority != jsapi.PriorityPinnedClient || r.group == nil || r.group.ID == "" {
		return false
	}
	return c.pin == nil || c.pin.ID != r.group.ID
}

// pinFor returns the pin of a delivery to r. A new pin takes effect only once the delivery has succeeded (see keepPin),
// because a client that never learns its ID would block the group until the timeout.
func (c *Consumer) pinFor(r *request, now int64) *Pin {
	if c.pin != nil || c.cfg.Priority != jsapi.PriorityPinnedClient || r.group == nil || r.group.Group == "" {
		return c.pin
	}
	return &Pin{ID: nuid.Next(), Group: r.group.Group, Since: now, due: jsapi.After(now, int64(c.cfg.PinTimeout))}
}

// keepPin pins the client of the head request, which got the first delivery under a new pin.
func (c *Consumer) keepPin(out []Action, pin *Pin) []Action {
	c.pin, c.requests.at(0).group.ID = pin, pin.ID
	return append(out, Action{Kind: ActPinned, Pin: pin})
}
