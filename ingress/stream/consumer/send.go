package consumer

import (
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"go.uber.org/zap"

	"github.com/holdfast-mq/holdfast/ingress/jsapi"
	"github.com/holdfast-mq/holdfast/ingress/link"
	"github.com/holdfast-mq/holdfast/ingress/stream/deliver"
)

// maxUnreleased bounds the bytes of a group's deliveries that wait for their record (jobs, and max_deliver 1).
// They are sent when that is applied, even if their receivers are behind.
const maxUnreleased = 4 << 20

// originOf returns the requester of a pull that came through a service import, or nil. The server sets the header and
// does not let clients use such a reply subject.
func originOf(m *Pull) *deliver.Origin {
	if !strings.HasPrefix(m.Reply, "_R_.") {
		return nil
	}
	var info struct {
		Account string `json:"acc"`
		Reply   string `json:"reply"`
	}
	value, _ := jsapi.HeaderGet(m.Header, jsapi.HdrRequestInfo)
	if json.Unmarshal(value, &info) != nil || info.Account == "" || info.Reply == "" {
		return nil
	}
	return &deliver.Origin{Account: info.Account, Inbox: info.Reply}
}

// Listening implements deliver.Outlet.
func (c *consumer) Listening(origin *deliver.Origin, since int64) bool {
	age := time.Duration(c.set.scheduler.Clock.Now() - since)
	return c.set.out.InterestIn(origin.Account, origin.Inbox, time.Now().Add(-age))
}

// Room implements deliver.Outlet.
func (c *consumer) Room(to string, origin *deliver.Origin) bool {
	e := c.set.scheduler
	deliversOnce := c.cfg.MaxDeliver == 1 && c.cfg.AckPolicy != jsapi.AckNone
	switch {
	case e.unreleased >= maxUnreleased && (c.jobs != nil || deliversOnce):
		return false
	case origin != nil:
		return e.pace.Room(origin.Account, origin.Inbox)
	}
	return e.pace.Room(c.set.Row.Account, to)
}

// Send implements deliver.Outlet.
func (c *consumer) Send(earlier []deliver.Action, act deliver.Action) error {
	c.runActions(c.set.scheduler, earlier)
	if c.jobs != nil { // the pulls of Holdfast's own workers are served by SendJobs
		act.Message = c.jobs.ForStockClient(act.Message, act.To)
	}
	return c.send(&act)
}

// send returns deliver.ErrNoRoom if a later try may succeed.
func (c *consumer) send(act *deliver.Action) error {
	e, m := c.set.scheduler, act.Message
	if !c.mayDeliver() { // the lease may be valid again before the term is over
		return deliver.ErrNoRoom
	}
	var expected *receipt
	if !c.cfg.IsPush() {
		subscription, reachable := c.set.out.FindReceiver(act.To)
		if !reachable {
			return deliver.ErrNoReceiver
		}
		if subscription != nil && c.cfg.AckPolicy != jsapi.AckNone {
			expected = e.receiptsOf(c.set.out).expect(subscription, act.To)
		}
		if subscription != nil && c.jobs != nil {
			c.jobs.SetReceiver(act.Seq, act.ConsumerSeq, subscription)
		}
	}
	reply := c.machine.AckReply(act)
	e.ackBuf = jsapi.AppendAckReply(e.ackBuf[:0], &reply)
	header, body := m.Header, m.Payload
	if c.cfg.HeadersOnly {
		header, body = deliver.AppendHeadersOnly(nil, m), nil
	}
	if act.Pin != nil {
		header = withPin(header, act.Pin)
	}
	switch err := c.set.out.Deliver(act.To, e.ackBuf, m.Subject, header, body); {
	case err == nil:
		if expected != nil {
			expected.sent = append(expected.sent, sentMessage{c: c, delivery: delivery{act.Seq, act.ConsumerSeq}})
		}
		e.cfg.Deliveries.Add(1)
		e.pace.Sent(len(act.To) + len(e.ackBuf) + len(m.Subject) + len(header) + len(body))
		return nil
	case errors.Is(err, link.ErrDown), errors.Is(err, link.ErrOverflow):
		return deliver.ErrNoRoom
	default:
		if c.warned != m.Seq {
			c.warned = m.Seq
			e.Log.Warn("cannot deliver a message; its consumer waits until the limit is raised or the message is deleted",
				zap.String("stream", c.set.Row.Name), zap.String("consumer", c.cfg.Name), zap.Uint64("seq", m.Seq),
				zap.Error(err))
		}
		return fmt.Errorf("sequence %d: %w", m.Seq, err)
	}
}

// deliveriesPerCheck is how many deliveries without acks share a lease check, which costs a system call.
const deliveriesPerCheck = 32

// mayDeliver checks the leader's lease. The check keeps a deposed leader from delivering a message whose ack its
// successor has confirmed, so a consumer without acks need not repeat it for every message of one turn.
func (c *consumer) mayDeliver() bool {
	if c.covered > 0 {
		c.covered--
		return true
	}
	if c.set.scheduler.Term.Check() != nil {
		return false
	}
	if c.waking && c.cfg.AckPolicy == jsapi.AckNone {
		c.covered = deliveriesPerCheck - 1
	}
	return true
}

// sendRecorded sends a delivery that is recorded already, and takes the record back if that fails.
func (c *consumer) sendRecorded(act *deliver.Action) {
	err := c.send(act)
	if err == nil {
		return
	}
	if errors.Is(err, deliver.ErrNoReceiver) {
		c.machine.DropRequests(act.To)
		c.machine.Unreceived(act.Seq, act.ConsumerSeq, c.set.scheduler.Clock.Now())
		return
	}
	c.machine.Unsent(act, c.set.scheduler.Clock.Now())
	if !errors.Is(err, deliver.ErrNoRoom) && !c.cfg.IsPush() {
		c.set.out.SendFenced(act.To, deliver.AppendUndeliverable(nil, err), nil)
	}
}

// sendStatus sends a status if the lease is valid.
func (c *consumer) sendStatus(act *deliver.Action) {
	switch {
	case c.set.scheduler.Term.Check() != nil:
	case act.Reply != "":
		c.set.out.RequestFenced(act.To, act.Reply, act.Header)
	case c.cfg.IsPush() || c.cfg.AckPolicy == jsapi.AckNone:
		c.set.out.SendStatus(act.To, act.Header)
	default:
		c.sendCountedStatus(act.To, act.Header)
	}
}

// sendCountedStatus notes a status in the receipt of its subscription, so that it is not mistaken for a later delivery.
func (c *consumer) sendCountedStatus(to string, header []byte) {
	var expected *receipt
	if subscription, _ := c.set.out.FindReceiver(to); subscription != nil {
		expected = c.set.scheduler.receiptsOf(c.set.out).expect(subscription, to)
	}
	if c.set.out.SendStatus(to, header) && expected != nil {
		expected.sent = append(expected.sent, sentMessage{})
	}
}

// countUnreleased updates the consumer's share of Scheduler.unreleased.
func (c *consumer) countUnreleased() {
	e, now := c.set.scheduler, c.machine.Unreleased()
	wasFull := e.unreleased >= maxUnreleased
	e.unreleased += now - c.unreleased
	c.unreleased = now
	if wasFull && e.unreleased < maxUnreleased {
		e.resume()
	}
}

// pauseIfFull pauses the consumer if its turn ended because its receivers are behind.
func (c *consumer) pauseIfFull() {
	if e := c.set.scheduler; c.machine.Paused() && !c.paused {
		if len(e.paused) == 0 {
			e.pace.Wait()
		}
		c.paused = true
		e.paused = append(e.paused, c)
	}
}

// resume queues the paused consumers again, ahead of those that have had a turn since.
func (e *Scheduler) resume() {
	front := slices.DeleteFunc(e.paused, func(c *consumer) bool {
		queued := c.queued
		c.paused, c.queued = false, true
		return queued
	})
	e.resumed, e.paused = append(e.resumed, front...), nil
}
