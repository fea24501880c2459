package deliver

import (
	"slices"
	"time"

	"github.com/holdfast-mq/holdfast/ingress/jsapi"
	"github.com/holdfast-mq/holdfast/storage/record"
)

// Consumer is the state machine of one consumer. It is not safe for concurrent use. Methods with a parameter out append
// their actions to it and return it. The data that the actions refer to stays valid until the owner has executed them.
type Consumer struct {
	cfg      Config
	limits   *Limits
	source   Source
	interest Interest
	outlet   Outlet // nil: Wake returns its deliveries
	outages  Outages

	state        record.ConsumerState
	numPending   uint64 // matching messages that have never been delivered
	recordedNext uint64 // state.Next at the last TakeChange

	// These are allocated on first use, so that an idle consumer is small.
	pending  *pendingTable
	requests *requestQueue
	changes  *changeLog
	sparse   *sparseSeqs
	pin      *Pin

	push     *pushTarget // nil for a pull consumer
	jobs     *dispatcher // nil unless the stream is a job queue
	throttle *throttle   // nil without a rate limit or replay

	lastUsed    int64
	idleDue     int64 // when to check the inactive threshold
	pauseDue    int64 // when the pause ends
	retryDue    int64 // when a delayed delivery is tried again
	sendBackoff sendBackoff

	turnBytes int // size of the messages that the current Wake or Dispatch has read

	filterEpoch       uint16 // counts changes of the filters
	sampleCredit      int    // see takeSample
	ready             bool
	paused            bool // see Paused; unrelated to Config.PauseUntil
	recordsBeforeSend bool // max_deliver is 1, so deliveries wait in the outbox until they are recorded
	closed            bool
	// wasReset is set by Reset. An ack at or above the cursor then belongs to a delivery before the reset, not to an
	// unrecorded delivery, and is ignored.
	wasReset bool
}

// sparseSeqs holds the sequences that have a row but are not pending, in ascending order. Most consumers have none.
type sparseSeqs struct {
	ahead       []uint64 // settled at or above the cursor
	exhausted   []uint64 // reached max_deliver
	evictedUpTo uint64   // exhausted sequences up to this one may exist only as stored rows
}

// Loaded is the initial state of a consumer: its stored rows, or the cursor that Begin returned.
type Loaded struct {
	Cursor record.ConsumerState
	// Pending are its rows in ascending sequence.
	Pending []record.Pending
	// NumPending is the number of messages to deliver at or above the cursor (see CountPending), including those that
	// are already settled.
	NumPending uint64
	// Now is the cluster time in nanoseconds.
	Now int64
	// Resumed is set if an earlier leader served the consumer.
	Resumed bool
}

// New returns a consumer.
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
	// The filters may have changed since the loaded messages were delivered.
	if len(from.Pending) > 0 {
		c.filterEpoch = 1
	}
	return c
}

// applyConfig sets the fields that are derived from the configuration.
func (c *Consumer) applyConfig(now int64) {
	c.limits = c.cfg.Limits
	if c.limits == nil {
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

// loadRow restores one stored row into memory.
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

// findPending returns the index and the slot of a pending message, or 0 and nil if it is not pending.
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

// queuedRedeliveries returns how many messages wait for redelivery.
func (c *Consumer) queuedRedeliveries() uint64 {
	if c.pending == nil {
		return 0
	}
	return uint64(c.pending.queued)
}

// markUsed restarts the inactive threshold from the given time.
func (c *Consumer) markUsed(at int64) {
	c.lastUsed = max(c.lastUsed, at)
	if c.idleDue != Never {
		c.idleDue = min(c.idleDue, jsapi.After(c.lastUsed, int64(c.cfg.InactiveThreshold)))
	}
}

// Ready reports whether Wake has work to do. The owner keeps a list of the ready consumers and wakes them in turn.
func (c *Consumer) Ready() bool { return c.ready }

// NextDue returns when Tick must next be called, or Never. The time may be early, but is never late.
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

// Matches reports whether a subject matches the consumer's filters.
func (c *Consumer) Matches(subject string) bool { return c.cfg.matches(subject) }

// Config returns the configuration in force.
func (c *Consumer) Config() *Config { return &c.cfg }

// Info is the part of the state that JetStream's ConsumerInfo shows.
type Info struct {
	// State holds the cursor, the last delivery and the ack floor.
	State          record.ConsumerState
	NumAckPending  int
	NumRedelivered int
	NumWaiting     int
	NumPending     uint64
	Paused         bool
	PauseRemaining time.Duration
}

// Info returns the consumer's counts, including changes that are not yet applied. It does not count requests that have
// expired or whose client is gone.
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

// Need is the result of Needs.
type Need uint8

// The results of Needs.
const (
	NeedNo Need = iota
	NeedYes
	// NeedStored means that the message is needed if the store has a pending row for it. It occurs only below the
	// cursor of a consumer that has more exhausted messages than it keeps in memory.
	NeedStored
)

// Needs reports whether the consumer still needs a message: the message is undelivered, pending or exhausted. Interest
// retention removes a message that no consumer needs.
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

// rememberExhausted adds a sequence that reached max_deliver. Above Limits.MaxExhausted it evicts the lowest from
// memory.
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
