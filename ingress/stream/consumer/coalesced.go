package consumer

import (
	"errors"
	"slices"
	"strconv"
	"strings"

	"github.com/holdfast-mq/holdfast/clients/go/wire"
	"github.com/holdfast-mq/holdfast/ingress/jsapi"
	"github.com/holdfast-mq/holdfast/ingress/jsapi/coalesce"
	"github.com/holdfast-mq/holdfast/ingress/link"
	"github.com/holdfast-mq/holdfast/ingress/stream/deliver"
)

const (
	// maxCoalesced bounds a coalesced delivery, in bytes. A larger job is sent alone, which saves a copy.
	maxCoalesced = 256 << 10
	// headerRoom holds the header block of a coalesced delivery.
	headerRoom = 40
	// hdrQueueAttempts has the consumer's max_deliver, for a worker that knows an outdated one.
	hdrQueueAttempts = "X-Holdfast-Queue-Attempts"
)

// SendJobs is deliver.Outlet.Send for the first of some jobs of one pull, and for as many others as fit in its message.
func (c *consumer) SendJobs(earlier, jobs []deliver.Action, pull *jsapi.NextRequest) (sent int, err error) {
	e := c.set.scheduler
	c.runActions(e, earlier)
	if pull.OmitsUnset {
		for i := range jobs {
			jobs[i].Message = c.jobs.WithoutUnsetFields(jobs[i].Message)
		}
	}
	if pull.Coalesce && !c.cfg.HeadersOnly && jobs[0].Pin == nil {
		var added []byte
		if pull.MaxAttempts != 0 && pull.MaxAttempts != c.cfg.MaxDeliver {
			added = jsapi.AppendHeader(nil, hdrQueueAttempts, strconv.Itoa(c.cfg.MaxDeliver))
		}
		sent = c.pack(jobs, added)
	}
	if sent > 0 {
		err = c.sendPacked(jobs[:sent])
	} else {
		sent, err = 1, c.send(&jobs[0])
	}
	if err != nil {
		return 0, err
	}
	if pull.Worker != "" {
		name := any(pull.Worker)
		for i := range sent {
			c.jobs.SetReceiver(jobs[i].Seq, jobs[i].ConsumerSeq, name)
		}
	}
	return sent, nil
}

// pack writes the body of a coalesced delivery to Scheduler.packed, and returns how many of the jobs it holds.
// Each job also gets the header lines in added.
func (c *consumer) pack(jobs []deliver.Action, added []byte) int {
	const fields = 4
	e, limit := c.set.scheduler, min(maxCoalesced, c.set.out.MaxPayload())-headerRoom
	e.packed = e.packed[:0]
	for i := range jobs {
		m, reply := jobs[i].Message, c.machine.AckReply(&jobs[i])
		e.ackBuf = jsapi.AppendAckReply(e.ackBuf[:0], &reply)
		size := fields*coalesce.FieldOverhead + len(m.Subject) + len(e.ackBuf) + len(m.Header) + len(m.Payload)
		headers := coalesce.Headers(m.Header)
		if added != nil {
			headers, size = slices.Concat(added, headers), size+len(added)
		}
		if i == coalesce.MaxEntries || len(e.packed)+size > limit {
			return i
		}
		e.packed = wire.AppendField(e.packed, m.Subject)
		for _, field := range [...][]byte{e.ackBuf, headers, m.Payload} {
			e.packed = wire.AppendField(e.packed, field)
		}
	}
	return len(jobs)
}

// sendPacked is send for the jobs that pack has written.
func (c *consumer) sendPacked(jobs []deliver.Action) error {
	e, to := c.set.scheduler, jobs[0].To
	if !c.mayDeliver() {
		return deliver.ErrNoRoom
	}
	subscription, reachable := c.set.out.FindReceiver(to)
	if !reachable {
		return deliver.ErrNoReceiver
	}
	var expected *receipt
	if subscription != nil {
		expected = e.receiptsOf(c.set.out).expect(subscription, to)
	}
	// An ack subject that is empty but not nil gives a message without a reply subject that is buffered as a delivery.
	e.ackBuf = coalesce.AppendHeader(e.ackBuf[:0], len(jobs))
	switch err := c.set.out.Deliver(to, []byte{}, "", e.ackBuf, e.packed); {
	case errors.Is(err, link.ErrDown), errors.Is(err, link.ErrOverflow):
		return deliver.ErrNoRoom
	case err != nil:
		return err //nolint:wrapcheck // its text goes to the worker
	}
	e.cfg.Deliveries.Add(uint64(len(jobs)))
	e.pace.Sent(len(to) + len(e.ackBuf) + len(e.packed))
	if expected != nil {
		all := make([]delivery, len(jobs))
		for i := range jobs {
			all[i] = delivery{jobs[i].Seq, jobs[i].ConsumerSeq}
			c.jobs.SetReceiver(jobs[i].Seq, jobs[i].ConsumerSeq, subscription)
		}
		expected.sent = append(expected.sent, sentMessage{c: c, delivery: all[0], others: all[1:]})
	}
	return nil
}

// ackMany handles a coalesced message of replies, and reports whether its subject is that of a job queue's consumer.
func (st *Set) ackMany(subject, reply string, header, body []byte) bool {
	prefix, ok := strings.CutSuffix(subject, coalesce.RepliesSuffix)
	if !ok {
		return false
	}
	// The stream's subscription has matched the tokens up to its name.
	dots := strings.Count("$JS.ACK.stream.consumer", ".")
	if _, hash := st.out.AckScope(); hash != "" {
		dots += strings.Count("domain.hash.", ".")
	}
	c := st.consumerOfPull(prefix)
	if strings.Count(prefix, ".") != dots || c == nil || c.gone || c.jobs == nil {
		return false
	}
	c.used = true
	c.jobs.AckMany(prefix, header, body, reply)
	return true
}

// IsStale reports whether a reply is for a job that this queue never had.
func (h Handle) IsStale(tok *jsapi.AckReply) bool { return h.c.set.isStale(h.c, tok) }
