package deliver

import (
	"errors"

	"github.com/holdfast-mq/holdfast/ingress/jsapi"
)

// ErrNoRoom is returned by an Outlet that cannot send now but may later.
var ErrNoRoom = errors.New("deliver: no room for the message")

// ErrNoReceiver is returned by an Outlet if the reply subject of a request has no subscriber.
var ErrNoReceiver = errors.New("deliver: the receiver has left")

// Origin is the subscription behind a reply subject that a service import has replaced.
type Origin struct{ Account, Inbox string }

// Outlet sends a consumer's messages before they count as delivered, and so can apply back-pressure. Its methods must
// not call the consumer's event methods.
type Outlet interface {
	// Room reports whether a receiver can take a delivery now. origin may be nil.
	Room(to string, origin *Origin) bool
	// Listening is Interest for an origin.
	Listening(origin *Origin, since int64) bool
	// Send executes the earlier actions and then sends an ActDeliver. Any error means that the delivery was not sent.
	// After ErrNoRoom the request keeps waiting, and ErrNoReceiver drops it. Any other error ends the request with a
	// status that holds the error's text.
	Send(earlier []Action, a Action) error
	// SendJobs is Send for jobs[0]. It may coalesce further jobs, which belong to the same request, into the same
	// message, and returns how many it sent.
	SendJobs(earlier, jobs []Action, pull *jsapi.NextRequest) (sent int, err error)
}

// SetOutlet makes Wake send through o instead of returning ActDeliver. Deliveries that are recorded before they are
// sent still come from Applied.
func (c *Consumer) SetOutlet(o Outlet) { c.outlet = o }

// Paused reports whether the last Wake delivered nothing because all receivers were full. The owner calls Wake again
// when a receiver may have room.
func (c *Consumer) Paused() bool { return c.paused }

// Unreleased is the size in bytes of the deliveries that wait for their record.
func (c *Consumer) Unreleased() int {
	if c.jobs != nil {
		return c.jobs.unreleased
	}
	if c.changes == nil {
		return 0
	}
	return c.changes.unreleased
}

// AppendUndeliverable appends the status that tells a requester why a message cannot be sent to it.
func AppendUndeliverable(dst []byte, err error) []byte {
	return jsapi.AppendStatus(dst, undeliverableStatus(err))
}

func undeliverableStatus(err error) string { return "409 Message Cannot Be Delivered - " + err.Error() }

// hasSubscriber reports whether the client of a request or of a push consumer still listens.
func (c *Consumer) hasSubscriber(to string, origin *Origin, since int64) bool {
	if c.push != nil {
		return c.push.bound && to == c.cfg.DeliverSubject
	}
	if origin != nil && c.outlet != nil {
		return c.outlet.Listening(origin, since)
	}
	return c.interest(to, since)
}

// rotateToWritable rotates the queue until the request at its head has a receiver with room. It returns false if no
// receiver has room.
func (c *Consumer) rotateToWritable() bool {
	if c.outlet == nil {
		return true
	}
	if c.push != nil {
		return c.outlet.Room(c.cfg.DeliverSubject, nil)
	}
	queue := c.requests
	for range queue.count {
		if r := queue.at(0); c.outlet.Room(r.reply, r.origin) {
			return true
		}
		queue.rotate()
	}
	return false
}

// offerDelivery selects the request for a delivery, and sends the delivery through the Outlet, if there is one and the
// delivery need not be recorded first. If the result is delivered, the request is at the head of the queue, and the
// caller must track the delivery and charge the request.
func (c *Consumer) offerDelivery(out []Action, d *delivery, now int64) ([]Action, outcome) {
	c.turnBytes += len(d.msg.Subject) + len(d.msg.Header) + len(d.msg.Payload)
	if c.throttleDelivery(d, now) {
		return out, delayed
	}
	out, res := c.selectRequest(out, d, now)
	if res != delivered || c.outlet == nil || c.recordsBeforeSend {
		return out, res
	}
	to, _, _ := c.destination()
	err := c.outlet.Send(out, d.toAction(to))
	clear(out)
	out = out[:0] // the outlet has executed these actions
	switch {
	case err == nil:
		return out, delivered
	case errors.Is(err, ErrNoRoom):
		return out, noRoom
	case c.push != nil:
		c.retryDue = jsapi.After(now, undeliverablePause)
		return out, delayed
	}
	if !errors.Is(err, ErrNoReceiver) {
		out = c.endRequest(out, c.requests.at(0), undeliverableStatus(err))
	}
	c.requests.pop()
	return out, unfinished
}

func (d *delivery) toAction(to string) Action {
	return Action{
		Kind: ActDeliver, To: to, Message: d.msg, Pin: d.pin,
		Seq: d.seq, ConsumerSeq: d.consumerSeq, Delivered: d.deliveries, Pending: d.pending,
	}
}
