package deliver

import (
	"slices"
	"time"

	"github.com/holdfast-mq/holdfast/ingress/jsapi"
	"github.com/holdfast-mq/holdfast/storage/record"
)

// Consumer is the state machine of one consumer. Not safe for concurrent
// use. Methods that take out append their actions to it and return it; what the
// actions hold is valid until the owner is done with them.
type Consumer struct {
	cfg      Config
	limits   *Limits
	source   Source
	interest Interest
	outlet   Outlet // nil: Wake returns its deliveries
	outages  Outages

	state        record.ConsumerState
	numPending   uint64
	recordedNext uint64 // cursor as it was last handed over

	// Of a consumer that nobody uses these are nil.
	pending  *pendingTable
	requests *requestQueue
	changes  *changeLog
	sparse   *sparseSeqs
	pin      *Pin

	push     *pushTarget // nil for a pull consumer
	jobs     *dispatcher // nil unless the stream is a job queue
	throttle *throttle   // nil without a rate limit or replay

	lastUsed    int64
	idleDue     int64 // when to look whether the consumer is still used
	pauseDue    int64 // when the pause ends
	retryDue    int64 // when a delayed delivery is tried again
	sendBackoff sendBackoff

	turnBytes int // read by this Wake

	filterEpoch       uint16 // counts changes of the filters
	sampleCredit      int
	ready             bool
	paused            bool
	recordsBeforeSend bool // a delivery is recorded before it is sent
	closed            bool
	// wasReset: an ack at or above the cursor is of a delivery before the reset, not of one that was never recorded.
	wasReset bool
}

// sparseSeqs holds sequences that are few or none in most consumers, in ascending order.
type sparseSeqs struct {
	ahead       []uint64 // settled at or above the cursor
	exhausted   []uint64 // reached max_deliver
	evictedUpTo uint64   // exhausted sequences up to here may have left memory
}

// Loaded is what a consumer starts from: stored rows, or those of a new one.
type Loaded struct {
	Cursor record.ConsumerState
	// Pending are its rows in ascending sequence.
	Pending []record.Pending
	// NumPending is the number of messages at or above the cursor that it delivers (see
	// CountPending), whether or not they are settled ahead of it.
	NumPending uint64
	// Now is the cluster time in nanoseconds.
	Now int64
	// Resumed is set if an earlier leader served the consumer.
	Resumed bool
}

// New makes a consumer of a valid Config.
func New(cfg Config, src Source, interest Interest, from *Loaded) *Consumer {
	c := &Consumer{
		cfg: cfg, source: src, interest: interest,
		state: from.Cursor, recordedNext: from.Cursor.Next,
		lastUsed: from.Now, idleDue: Never, pauseDue: Never, retryDue: Never,
	}
	c.cfg.setDefaults()
	c.state.Next = max(c.state.Next, 1)
	c.applyConfig(from.Now)
	c.startPush(from)
	for i := range from.Pending {
		c.loadRow(&from.Pending[i])
	}
	c.dropPassedAhead()
	c.dropBelow(nil, src.First(), "", from.Now)
	c.SetNumPending(from.NumPending)
	// Messages delivered before may be outside of filters that changed since.
	if len(from.Pending) > 0 {
		c.filterEpoch = 1
	}
	return c
}

// applyConfig derives what depends on the configuration.
func (c *Consumer) applyConfig(now int64) {
	if c.limits = c.cfg.Limits; c.limits == nil {
		c.limits = Limits{}.WithDefaults()
	}
	c.recordsBeforeSend = c.cfg.MaxDeliver == 1 && c.cfg.Ack != jsapi.AckNone && !c.cfg.Volatile
	c.configureThrottle(now)
	if c.cfg.Priority != jsapi.PriorityPinnedClient {
		c.pin = nil
	}
	c.pauseDue = Never
	if c.cfg.PauseUntil > now {
		c.pauseDue = c.cfg.PauseUntil
	}
	c.idleDue = Never
	if d := int64(c.cfg.InactiveThreshold); d > 0 {
		c.idleDue = jsapi.After(c.lastUsed, d)
	}
}

func (c *Consumer) loadRow(p *record.Pending) {
	switch p.Kind {
	case record.PendingSettled:
		r := c.ensureSparse()
		r.ahead = append(r.ahead, p.Seq)
	case record.PendingExhausted:
		c.rememberExhausted(p.Seq)
	case record.PendingAck, record.PendingNak:
		t := c.ensurePending()
		i := t.add(p.Seq)
		s := t.at(i)
		s.firstConsumerSeq, s.lastConsumerSeq = p.ConsumerSeq, p.LastSeq
		s.deliveredAt = p.Delivered
		s.due = p.Due
		s.deliveries = p.Count
		s.kind = p.Kind
		s.stored = true
		if s.deliveries > 1 {
			t.redelivered++
		}
		t.schedule(i)
	}
}

func (c *Consumer) ensurePending() *pendingTable {
	if c.pending == nil {
		c.pending = &pendingTable{}
	}
	return c.pending
}

func (c *Consumer) ensureRequests() *requestQueue {
	if c.requests == nil {
		c.requests = &requestQueue{due: Never, sweptAt: -SweepEvery}
	}
	return c.requests
}

func (c *Consumer) ensureSparse() *sparseSeqs {
	if c.sparse == nil {
		c.sparse = &sparseSeqs{}
	}
	return c.sparse
}

// findPending returns the slot of a pending message, nil if it is not pending.
func (c *Consumer) findPending(seq uint64) (int32, *slot) {
	if c.pending == nil {
		return 0, nil
	}
	i := c.pending.find(seq)
	if i == 0 {
		return 0, nil
	}
	return i, c.pending.at(i)
}

// queuedRedeliveries is how many messages wait for their redelivery.
func (c *Consumer) queuedRedeliveries() uint64 {
	if c.pending == nil {
		return 0
	}
	return uint64(c.pending.queued)
}

// markUsed notes that somebody uses the consumer.
func (c *Consumer) markUsed(at int64) {
	c.lastUsed = max(c.lastUsed, at)
	if c.idleDue != Never {
		c.idleDue = min(c.idleDue, jsapi.After(c.lastUsed, int64(c.cfg.InactiveThreshold)))
	}
}

// Ready says that Wake has something to do. The owner keeps a list of the
// consumers that became ready and wakes them in turn.
func (c *Consumer) Ready() bool { return c.ready }

// NextDue is the time at which Tick has something to do, Never if there is none.
// It may be early, never late.
func (c *Consumer) NextDue() int64 {
	if c.closed {
		return Never
	}
	due := min(c.idleDue, c.pauseDue, c.retryDue, c.heartbeatDue(), c.pinDue())
	if c.pending != nil {
		if i := c.pending.firstDue(); i != 0 {
			due = min(due, c.pending.at(i).due)
		}
	}
	if c.requests != nil && c.requests.count > 0 {
		due = min(due, c.requests.due)
	}
	if c.changes != nil && len(c.changes.held) > 0 {
		due = min(due, c.changes.held[0].until)
	}
	return due
}

// Matches says whether a message of this subject is for the consumer.
func (c *Consumer) Matches(subject string) bool { return c.cfg.matches(subject) }

// Config returns the configuration in force.
func (c *Consumer) Config() *Config { return &c.cfg }

// Trim gives memory back that a consumer at rest does not need.
func (c *Consumer) Trim() {
	if c.pending != nil && c.pending.count == 0 {
		c.pending = nil
	}
	if c.requests != nil && c.requests.count == 0 {
		c.requests = nil
	}
	if c.changes != nil && c.changes.isIdle() {
		c.changes = nil
	}
	if r := c.sparse; r != nil && len(r.ahead) == 0 && len(r.exhausted) == 0 && r.evictedUpTo == 0 {
		c.sparse = nil
	}
}

// Info is what ConsumerInfo shows of the state.
type Info struct {
	// State is the cursor; DeliveredStream, AckFloorStream and the others are what ConsumerInfo shows.
	State          record.ConsumerState
	NumAckPending  int
	NumRedelivered int
	NumWaiting     int
	NumPending     uint64
	Paused         bool
	PauseRemaining time.Duration
}

// Info returns the counts of the consumer as planned. Requests that are over are not counted.
func (c *Consumer) Info(now int64) Info {
	in := Info{State: c.state, NumPending: c.numPending}
	if c.pending != nil {
		in.NumAckPending = c.pending.count
		in.NumRedelivered = c.pending.redelivered
	}
	in.NumRedelivered += int(c.state.Redelivered)
	if c.cfg.MaxDeliver == 1 {
		in.NumRedelivered = 0
	}
	if c.requests != nil {
		for i := range c.requests.count {
			if r := c.requests.at(i); now < r.expires && c.hasSubscriber(r.reply, r.origin, r.received) {
				in.NumWaiting++
			}
		}
	}
	if c.cfg.PauseUntil > now {
		in.Paused, in.PauseRemaining = true, time.Duration(c.cfg.PauseUntil-now)
	}
	return in
}

// Need says whether a consumer still needs a message.
type Need uint8

// The answers of Needs.
const (
	NeedNo Need = iota
	NeedYes
	// NeedStored: the stored row of the message says: it is needed if there is
	// one. Only for sequences below the cursor of a consumer that gave up more
	// messages than it keeps in memory.
	NeedStored
)

// Needs says whether the consumer still needs a message that it did not settle:
// it has not delivered it, waits for its ack, or gave it up after max_deliver.
// Interest retention removes a message that no consumer needs.
func (c *Consumer) Needs(seq uint64, subject string) Need {
	_, s := c.findPending(seq)
	switch {
	case s != nil:
		return NeedYes
	case c.isAhead(seq):
		return NeedNo
	case seq >= c.state.Next && c.Matches(subject) && passesLastPerSubject(c.source, c.state.SkipTo, seq, subject):
		return NeedYes
	case seq >= c.state.Next:
		return NeedNo
	case c.isExhausted(seq):
		return NeedYes
	case c.sparse != nil && seq <= c.sparse.evictedUpTo:
		return NeedStored
	}
	return NeedNo
}

func (c *Consumer) isAhead(seq uint64) bool {
	if c.sparse == nil {
		return false
	}
	_, ok := slices.BinarySearch(c.sparse.ahead, seq)
	return ok
}

func (c *Consumer) isExhausted(seq uint64) bool {
	if c.sparse == nil {
		return false
	}
	_, ok := slices.BinarySearch(c.sparse.exhausted, seq)
	return ok
}

// rememberExhausted keeps a sequence that reached max_deliver, forgetting the lowest if there are too many.
func (c *Consumer) rememberExhausted(seq uint64) {
	r := c.ensureSparse()
	if at, ok := slices.BinarySearch(r.exhausted, seq); !ok {
		r.exhausted = slices.Insert(r.exhausted, at, seq)
	}
	if len(r.exhausted) > c.limits.MaxExhausted {
		r.evictedUpTo = max(r.evictedUpTo, r.exhausted[0])
		r.exhausted = slices.Delete(r.exhausted, 0, 1)
	}
}
