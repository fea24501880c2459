package deliver

import (
	"cmp"
	"strconv"
	"time"

	"github.com/holdfast-mq/holdfast/ingress/jsapi"
	"github.com/holdfast-mq/holdfast/storage/record"
)

const (
	// The flow control window, in bytes of deliveries. It doubles with each reply.
	firstFlowWindow, maxFlowWindow = 2 << 20, 32 << 20
	// resumeHeartbeat bounds the wait for a new leader's first heartbeat, because the subscriber has already waited
	// through the election.
	resumeHeartbeat = int64(100 * time.Millisecond)
	// undeliverablePause is the time between two tries of a message that the outlet rejects.
	undeliverablePause = int64(time.Second)
	// restartedSeq is the consumer sequence from which a new leader continues an ordered consumer. See cursorRow.
	restartedSeq = 1 << 40
)

// pushTarget is where a push consumer delivers, and how much it may send there.
type pushTarget struct {
	bound        bool                 // the deliver subject has a subscriber
	resumed      bool                 // an earlier leader served the consumer, and this one has not been bound yet
	heartbeatDue int64                // when the next heartbeat is due, while bound
	start        record.ConsumerState // the cursor when the consumer was loaded or reset; see cursorRow

	window      int    // 0 without flow control
	outstanding int    // bytes sent and not confirmed
	requested   int    // the part of outstanding that the open request covers
	flowSubject string // reply subject of the open flow control request, or empty
	lastFlowID  int64  // starts at the current time, so that leaders do not share IDs
}

func (c *Consumer) startPush(from *Loaded) {
	if c.cfg.DeliverSubject == "" {
		return
	}
	c.push = &pushTarget{start: c.state, resumed: from.Resumed, lastFlowID: from.Now}
	c.resetFlow()
}

func (c *Consumer) resetFlow() {
	p := c.push
	p.outstanding, p.requested = 0, 0
	p.flowSubject = ""
	if c.cfg.FlowControl {
		p.window = min(firstFlowWindow, c.maxWindow())
	}
}

func (c *Consumer) maxWindow() int { return cmp.Or(max(c.cfg.MaxFlowWindow, 0), maxFlowWindow) }

// Bound reports whether this is a push consumer whose deliver subject has a subscriber.
func (c *Consumer) Bound() bool { return c.push != nil && c.push.bound }

// Bind tells a push consumer that its deliver subject has a subscriber.
func (c *Consumer) Bind(now int64) {
	p := c.push
	if p == nil || p.bound || c.closed {
		return
	}
	p.bound, c.ready = true, true
	c.postponeHeartbeat(now)
	if p.resumed && p.heartbeatDue != Never {
		p.heartbeatDue = min(p.heartbeatDue, now+resumeHeartbeat)
	}
	p.resumed = false
	if c.cfg.Ack == jsapi.AckFlowControl { // this policy has no ack wait, and the next ack would cover lost messages
		c.requeuePending()
	}
}

// Unbind tells a push consumer that the last subscriber has left. The inactive threshold counts from now.
func (c *Consumer) Unbind(now int64) {
	if !c.Bound() {
		return
	}
	c.push.bound = false
	c.resetFlow() // the next subscriber has not seen the open request
	c.markUsed(now)
	if d := int64(c.cfg.InactiveThreshold); d > 0 {
		c.idleDue = jsapi.After(now, d)
	}
}

// followDeliverSubject handles a change of the deliver subject: unacknowledged messages go to the new subject at once.
func (c *Consumer) followDeliverSubject(old *Config, now int64) {
	if c.push != nil && old.DeliverSubject != c.cfg.DeliverSubject {
		c.Unbind(now)
		c.requeuePending()
	}
}

// requeuePending ends every ack wait, and queues the messages for redelivery.
func (c *Consumer) requeuePending() {
	if c.pending == nil {
		return
	}
	for _, r := range c.pending.order[c.pending.head:] {
		if r.slot == 0 {
			continue
		}
		if home := c.pending.at(r.slot).place; home == placeWaitList || home == placeWaitHeap {
			c.pending.requeue(r.slot)
		}
	}
}

// hasReceiver reports whether a request waits, or a push subscriber is within its flow control window.
func (c *Consumer) hasReceiver() bool {
	if p := c.push; p != nil {
		return p.bound && p.outstanding <= p.window
	}
	return c.requests != nil && c.requests.count > 0
}

// destination returns the receiver that selectRequest has chosen, and when its request arrived.
func (c *Consumer) destination() (to string, origin *Origin, since int64) {
	if c.push != nil {
		return c.cfg.DeliverSubject, nil, 0
	}
	r := c.requests.at(0)
	return r.reply, r.origin, r.received
}

// chargePush is chargeRequest for a push consumer. It counts the delivery against the flow control window.
func (c *Consumer) chargePush(out []Action, d *delivery, now int64) []Action {
	p := c.push
	c.postponeHeartbeat(now)
	if d.consumerSeq == 1 && c.isOrdered() {
		c.ensureChanges().dirty = true // record the cursor once, although it is volatile; see cursorRow
	}
	if p.window == 0 {
		return out
	}
	p.outstanding += c.deliverySize(d) - len(d.msg.Subject) + len(c.cfg.DeliverSubject)
	needsAcks := c.cfg.Ack == jsapi.AckFlowControl && c.ackWindowFull()
	if p.outstanding > p.window/2 || needsAcks {
		return c.requestFlow(out)
	}
	return out
}

// isOrdered reports whether this is the kind of consumer that client libraries create for ordered delivery.
func (c *Consumer) isOrdered() bool { return c.push != nil && c.cfg.Volatile && c.cfg.FlowControl }

// cursorRow returns the cursor to record.
//
// The position of an ordered consumer is not recorded, so the next leader starts over. Its client must notice that and
// recreate the consumer. Counting from 1 again could hide a gap: if messages were removed meanwhile and deliveries are
// lost, a later message arrives with the very number that the client expects. So the first delivery records a consumer
// sequence that no client expects. A consumer that has delivered nothing continues unnoticed.
func (c *Consumer) cursorRow() record.ConsumerState {
	if !c.isOrdered() {
		return c.state
	}
	row := c.push.start
	row.DeliveredConsumer, row.AckFloorConsumer = restartedSeq, restartedSeq
	return row
}

// requestFlow sends a flow control request, unless one is open.
func (c *Consumer) requestFlow(out []Action) []Action {
	p := c.push
	if p.flowSubject != "" {
		return out
	}
	p.lastFlowID++
	p.requested = p.outstanding
	p.flowSubject = string(jsapi.AppendFlowControl(nil, &jsapi.FlowControl{
		Domain: c.cfg.Domain, Account: c.cfg.Account, Stream: c.cfg.Stream, Consumer: c.cfg.Name,
		ID: strconv.FormatInt(p.lastFlowID, 36),
	}))
	a := statusAction(c.cfg.DeliverSubject, jsapi.StatusFlowControl)
	a.Reply = p.flowSubject
	return c.sendStatusInOrder(out, a)
}

// FlowReply handles a message to a flow control subject. Only the reply to the open request counts. Under the ack
// policy flow_control its header acknowledges messages.
func (c *Consumer) FlowReply(out []Action, subject string, header []byte, now int64) []Action {
	p := c.push
	if c.closed || p == nil || p.flowSubject == "" || subject != p.flowSubject {
		return out
	}
	p.window = min(2*p.window, c.maxWindow())
	p.outstanding -= p.requested
	p.requested, p.flowSubject = 0, ""
	if seq := headerUint(header, jsapi.HdrLastStream); seq > 0 && c.cfg.Ack == jsapi.AckFlowControl {
		out, _ = c.ackUpTo(out, min(seq, c.state.Next-1), headerUint(header, jsapi.HdrLastConsumer), now)
	}
	if p.outstanding > p.window { // the window is still full, so no delivery will trigger the next request
		out = c.requestFlow(out)
	}
	c.markReady()
	return out
}

// headerUint returns 0 if the header is missing or not a number.
func headerUint(header []byte, key string) uint64 {
	value, _ := jsapi.HeaderGet(header, key)
	n, err := strconv.ParseUint(string(value), 10, 64)
	if err != nil {
		return 0
	}
	return n
}

func (c *Consumer) postponeHeartbeat(now int64) {
	c.push.heartbeatDue = Never
	if d := int64(c.cfg.Heartbeat); d > 0 {
		c.push.heartbeatDue = jsapi.After(now, d)
	}
}

// heartbeatDue is when a push consumer sends its next heartbeat.
func (c *Consumer) heartbeatDue() int64 {
	if !c.Bound() {
		return Never
	}
	return c.push.heartbeatDue
}

// pushHeartbeat sends the heartbeat of a push consumer if it is due. It names the open flow control request, so a lost
// request or reply stalls the consumer for one interval only.
func (c *Consumer) pushHeartbeat(out []Action, now int64) []Action {
	if now < c.heartbeatDue() {
		return out
	}
	c.postponeHeartbeat(now)
	header := jsapi.AppendHeartbeat(nil, c.state.DeliveredConsumer, c.state.Next-1, c.push.flowSubject)
	out = c.sendStatusInOrder(out, Action{Kind: ActStatus, To: c.cfg.DeliverSubject, Header: header})
	if c.cfg.Ack == jsapi.AckFlowControl && c.pending != nil && c.pending.count > 0 {
		out = c.requestFlow(out)
	}
	return out
}
