package consumer

import "time"

// receiptDelay is how long after a delivery its subscription is checked. By then the hub has usually processed it, and
// the link need not be flushed.
const receiptDelay = 5 * time.Millisecond

// Receivers knows the subscriptions of an account on this node's hub; see ingress.Receivers.
type Receivers interface {
	// FindReceiver reports whether a message may reach anybody. The subscription is nil if it cannot be counted.
	FindReceiver(inbox string) (subscription any, reachable bool)
	// ExceedsLeafLimit reports whether a message of a size is too large for the account's leafnodes.
	ExceedsLeafLimit(size int) bool
	// CheckLeaf returns an error if a message of a size would close a leafnode connection on its way to an inbox.
	CheckLeaf(inbox string, size int) error
	// Received returns how many messages the hub has passed to a subscription.
	Received(subscription any) uint64
	// ReceiverName returns the name of a subscription's connection, where known.
	ReceiverName(subscription any) string
	// ReceiverLanguage returns the language of its client library, where known.
	ReceiverLanguage(subscription any) string
	// Routed reports whether a subscription stands for one on another node, which Config.AskReceived can ask.
	Routed(subscription any) bool
	// AfterFlush calls done on another goroutine, with whether the hub has processed everything sent since a time.
	AfterFlush(since time.Time, done func(processed bool))
}

// receipts takes back the deliveries of one account whose subscription ended while they were on their way to the hub.
//
// The end of a subscription alone proves nothing, because a fetch unsubscribes while its messages are being worked on.
// But the hub counts the messages of each subscription, and they arrive in order: if the count is short by n, the last
// n reached nobody. The statuses of pulls are expected too. Other messages to the inbox can only hide a loss.
type receipts struct {
	e     *Scheduler
	out   Receivers
	open  map[any]*receipt // by subscription; a check is scheduled or running unless it is nil
	since time.Time        // when open was created
}

// receipt holds the deliveries that a subscription is not yet known to have received.
type receipt struct {
	inbox   string
	count   uint64 // of the subscription, before the first of sent
	sent    []sentMessage
	flushed int // how many of sent precede the running flush
}

// sentMessage is one message to a subscription. Only a coalesced one has other deliveries. The zero value is a status.
type sentMessage struct {
	delivery

	c      *consumer
	others []delivery
}

type delivery struct{ seq, consumerSeq uint64 }

func (m *sentMessage) isStatus() bool { return m.c == nil }

// takeBack takes back all deliveries of a message that reached nobody.
func (m *sentMessage) takeBack() {
	if m.isStatus() {
		return
	}
	m.c.takeBack(m.seq, m.consumerSeq)
	for _, d := range m.others {
		m.c.takeBack(d.seq, d.consumerSeq)
	}
}

// receiptsOf returns the receipts of an account.
func (e *Scheduler) receiptsOf(out Receivers) *receipts {
	if e.receipts[out] == nil {
		e.receipts[out] = &receipts{e: e, out: out}
	}
	return e.receipts[out]
}

// expect returns the receipt of a subscription. It is called before a message is sent.
func (rs *receipts) expect(subscription any, inbox string) *receipt {
	if rs.open == nil {
		rs.open, rs.since = make(map[any]*receipt), time.Now()
		rs.e.Later(receiptDelay, rs.check)
	}
	r := rs.open[subscription]
	if r == nil {
		r = &receipt{inbox: inbox, count: rs.out.Received(subscription)}
		rs.open[subscription] = r
	}
	return r
}

// check forgets the deliveries that have arrived, and flushes the link if there are others.
func (rs *receipts) check() {
	rs.confirm()
	if len(rs.open) == 0 {
		rs.open = nil
		return
	}
	for _, r := range rs.open {
		r.flushed = len(r.sent)
	}
	rs.out.AfterFlush(rs.since, func(processed bool) {
		rs.e.Post(func() {
			if !processed { // the link has lost messages, so the counts do not say which
				rs.open = nil
				return
			}
			rs.takeBack()
			rs.e.Later(receiptDelay, rs.check)
		})
	})
}

// confirm forgets the deliveries that have arrived.
func (rs *receipts) confirm() {
	for subscription, r := range rs.open {
		arrived := int(min(rs.out.Received(subscription)-r.count, uint64(len(r.sent))))
		if arrived > 0 && rs.out.Routed(subscription) {
			rs.e.followRoute(subscription, receipt{inbox: r.inbox, count: r.count, sent: r.sent[:arrived]})
		}
		r.count += uint64(arrived)
		r.flushed = max(r.flushed-arrived, 0)
		r.sent = r.sent[arrived:]
		if len(r.sent) == 0 {
			delete(rs.open, subscription)
		}
	}
}

// takeBack returns the deliveries that the hub has processed without counting them.
func (rs *receipts) takeBack() {
	rs.confirm()
	var lost []sentMessage
	for subscription, r := range rs.open {
		if r.flushed == 0 {
			continue
		}
		if _, reachable := rs.out.FindReceiver(r.inbox); reachable { // a new subscription may have received them
			delete(rs.open, subscription)
			continue
		}
		lost = append(lost, r.sent[:r.flushed]...)
		r.sent, r.flushed = r.sent[r.flushed:], 0
	}
	for _, d := range lost {
		d.takeBack()
	}
}

// takeBack makes a delivery that reached nobody due again, without using an attempt.
func (c *consumer) takeBack(seq, consumerSeq uint64) {
	switch {
	case c.gone || c.set.Gone:
	case c.jobs != nil:
		c.jobs.TakeBack(seq, consumerSeq)
	default:
		c.machine.Unreceived(seq, consumerSeq, c.set.scheduler.Clock.Now())
		c.afterCall(c.set.scheduler, nil)
	}
}
