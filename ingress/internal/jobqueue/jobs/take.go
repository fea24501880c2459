package jobs

import "github.com/holdfast-mq/holdfast/ingress/jsapi"

// Status is the result of Peek.
type Status uint8

// The results of Peek.
const (
	// Found means that there is a job to deliver.
	Found Status = iota
	// Empty means that no job is ready, or that only tenants at their cap or rate have one.
	Empty
	// WindowFull means that the consumer holds max_ack_pending leases.
	WindowFull
	// RateLimited means that a job is ready, but the rate delays it until ReadyAt.
	RateLimited
	// Indexing means that the backlog is not indexed yet, or that the index must be rebuilt.
	Indexing
	// Unfinished means that the search used up its steps. The owner calls Peek again in its next turn.
	Unfinished
	// Withheld means that a job is ready, but the waiting workers are kept free for suspects.
	Withheld
)

// Delivery holds the numbers in the reply subject of a delivery.
type Delivery struct {
	Seq, ConsumerSeq uint64
	// Deliveries includes this one.
	Deliveries uint64
	// Pending counts the ready and blocked jobs that remain.
	Pending uint64
}

// Peek returns the next delivery without making it. It may reorganize the index, so the Scheduler can be Dirty
// afterwards. The Pending of the result can be one higher than that of Take.
func (s *Scheduler) Peek(now int64) (Delivery, Status) {
	s.advance(now)
	switch {
	case s.backlog != 0 || s.err != nil:
		return Delivery{}, Indexing
	case s.windowFull():
		return Delivery{}, WindowFull
	}
	if s.roster.trials.Len() == 0 {
		return s.peekLanes(nil)
	}
	switch e, status := s.dueTrial(); {
	case status == Empty:
		return s.peekLanes(nil)
	case status != Found:
		return Delivery{}, status
	case s.Limited(&Job{Tenant: e.lane.tenant}, now) == "" && s.roster.chooseIdle(s.roster.pulls, s.clock):
		return s.nextDelivery(&e), Found
	}
	return s.peekLanes(s.roster.drainLeastBusy(s.clock))
}

// peekLanes is Peek without the trials. The worker that is being drained, if any, gets no job.
func (s *Scheduler) peekLanes(draining *workerProcess) (Delivery, Status) {
	s.supporters.draining = draining
	l, status := s.pick()
	if status != Found {
		return Delivery{}, status
	}
	if s.allowedAt() > s.clock {
		return Delivery{}, RateLimited
	}
	from := l.next(s.clock)
	e := entry{seq: from.head.id}
	if from == &l.resumed {
		var ok bool
		if e, ok = s.jobRow(e.seq); !ok {
			s.corrupt("job")
			return Delivery{}, Empty
		}
	}
	if status = s.chooseWorker(&e, draining); status != Found {
		return Delivery{}, status
	}
	return s.nextDelivery(&e), Found
}

func (s *Scheduler) nextDelivery(e *entry) Delivery {
	return Delivery{Seq: e.seq, ConsumerSeq: s.nextConsumerSeq(), Deliveries: e.deliveries + 1, Pending: s.pending()}
}

func (s *Scheduler) windowFull() bool {
	return s.cfg.MaxAckPending > 0 && len(s.leases) >= s.cfg.MaxAckPending
}

func (s *Scheduler) pending() uint64 { return s.entries - s.delayed + s.blocked }

// pick returns the lane that delivers next.
func (s *Scheduler) pick() (*lane, Status) {
	for l := s.sleeping.first(); l != nil && l.turn.at <= s.clock; l = s.sleeping.first() {
		s.rank(l)
	}
	reservedDue := s.reservedAt() <= s.clock
	supported := reservedDue && s.supporters.choose(&s.roster, &entry{}, s.clock)
	for steps, p := 0, priorities-1; p >= 0 && s.err == nil; {
		l := s.firstOf(uint8(p))
		if supported {
			l = firstLane(l, s.firstOf(uint8(priorities+p)))
		}
		if l == nil {
			p--
			continue
		}
		t := s.tenants[l.id.tenant]
		capped := t != nil && s.capped(t)
		if !capped && !s.throttled(l) {
			return l, Found
		}
		if steps++; steps > MaxStep {
			return nil, Unfinished
		}
		if capped {
			t.adopt(l)
		}
		s.place(l)
	}
	if reservedDue && !supported {
		return nil, Withheld
	}
	return nil, Empty
}

// firstLane returns the lane that delivers first. Both may be nil.
func firstLane(a, b *lane) *lane {
	if a == nil || b != nil && b.before(a) {
		return b
	}
	return a
}

// firstOf returns the lane of a class whose turn is next, or nil if no turn has come.
func (s *Scheduler) firstOf(class uint8) *lane {
	best, turns := s.ready[class].first(), &s.turns[class]
	if turns.due() <= s.clock && (best == nil || best.running > 0 || turns.head.before(best.turn)) {
		return s.firstListed(class)
	}
	return best
}

// firstListed returns the lane of the first turn row of a class, or nil if the index is corrupt.
func (s *Scheduler) firstListed(class uint8) *lane {
	turns := &s.turns[class]
	if value, _ := s.get(turns, turns.head); len(value) == len(Name{}) {
		if l := s.lane(laneOf(Name(value), class)); l.listed && l.turn == turns.head {
			return l
		}
	}
	s.corrupt("turn")
	return nil
}

// peeked returns the entry of the job that Peek has just returned.
func (s *Scheduler) peeked(job *Job) (entry, bool) {
	e := newEntry(job)
	if s.lane(e.lane).startsWith(&e) {
		return e, true
	}
	e, ok := s.jobRow(job.Seq)
	if !ok || e.dead || e.parked || e.at > s.clock && !e.suspect() {
		s.corrupt("job")
		return e, false
	}
	return e, true
}

// Confirm reports whether the index agrees with the stored job that Peek has just returned. Otherwise Err is set, and the
// job must not be delivered.
func (s *Scheduler) Confirm(job *Job) bool {
	s.peeked(job)
	if s.leases[job.Seq] != nil {
		s.corrupt("entry")
	}
	return s.err == nil
}

// Take leases the job that Peek has just returned. Only a Park, Reserve or Route that leaves the job in its place may come
// between the two.
func (s *Scheduler) Take(job *Job, now int64) Delivery {
	s.advance(now)
	e, ok := s.peeked(job)
	if !ok {
		return Delivery{}
	}
	ln := s.dequeue(&e)
	s.endWait(&e)
	if e.deliveries++; e.deliveries == 2 {
		s.redelivered++
	}
	s.deliveredConsumer = s.nextConsumerSeq()
	s.deliveredStream, s.deliveredTime = max(s.deliveredStream, e.seq), s.clock
	s.charge()
	s.chargeTenant(e.lane.tenant)
	l := &lease{
		entry: e, consumerSeq: s.deliveredConsumer, start: s.clock, end: jsapi.After(s.clock, int64(s.cfg.AckWait)),
		heard: s.clock,
	}
	s.assignWorker(l)
	t := s.track(l)
	s.putLease(l)
	if ln.listed {
		s.remove(&s.turns[ln.id.class()], ln.turn)
	}
	ln.listed, ln.turn, ln.resumedNext = false, pos{}, !e.resumed
	s.place(ln)
	if s.capped(t) {
		s.rankTenant(t)
	}
	return Delivery{Seq: e.seq, ConsumerSeq: l.consumerSeq, Deliveries: e.deliveries, Pending: s.pending()}
}

// assignWorker gives a new lease to the worker of the next pull.
func (s *Scheduler) assignWorker(l *lease) {
	r := &s.roster
	if s.tracksWorkers() {
		l.holder = r.holderOf(r.pulls.Next())
	} else {
		l.holder = r.holderOf(0, "")
	}
	l.company = company{l.holder.process.running, l.holder.process.suspects}
	if r.useOffer(&l.entry, s.clock) {
		l.isolated, l.at, l.delayed = true, s.clock, false
	}
	if s.maxAttempts(l.limits) == 1 {
		r.singleAt = s.clock
	}
}

// Return takes back a delivery that could not be sent. The attempt is not counted, and the job regains its position.
// It does nothing if the lease has ended.
func (s *Scheduler) Return(seq, consumerSeq uint64, now int64) {
	l := s.leaseOf(seq, consumerSeq, now)
	if l == nil {
		return
	}
	s.refund(l)
	s.refundTenant(l)
	if !s.endAttempt(l) {
		return
	}
	e := l.entry
	s.uncountDelivery(&e)
	s.lane(e.lane).resumedNext = e.resumed
	if l.isolated {
		s.resume(e, s.roster.offerTrial(e.seq, s.clock))
	} else if s.enqueue(&e); s.inherited(&e) != e.lane.priority {
		s.rerank(e.seq)
	}
	s.offerKey(e.key)
}

func (s *Scheduler) uncountDelivery(e *entry) {
	if e.deliveries--; e.deliveries == 1 {
		s.redelivered--
	}
}

// ReadyAt returns the earliest time at which Peek can find a job, or Never if another call has to change something
// first. A time that has passed is returned as 1, so that it is due on any clock. It reads no rows.
func (s *Scheduler) ReadyAt() int64 {
	if s.backlog != 0 || s.windowFull() || s.err != nil {
		return Never
	}
	at := min(s.roster.trialAt(s.clock), s.firstTurn(0), s.reservedAt())
	if l := s.sleeping.first(); l != nil {
		at = min(at, l.turn.at)
	}
	if at = max(at, s.allowedAt()); at <= s.clock {
		return 1
	}
	return at
}

// firstTurn returns the earliest turn of the ordinary or the reserved lanes, given their lowest class. It leaves out the
// sleeping lanes.
func (s *Scheduler) firstTurn(lowest int) int64 {
	at := Never
	for class := lowest; class < lowest+priorities; class++ {
		if at = min(at, s.turns[class].due()); s.ready[class].Len() > 0 {
			return 0
		}
	}
	return at
}

func (s *Scheduler) nextConsumerSeq() uint64 {
	return max(s.deliveredConsumer, s.cfg.SkipConsumerSeqs) + 1
}
