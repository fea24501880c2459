package consumer

import (
	"math"
	"time"

	"github.com/holdfast-mq/holdfast/ingress/jsapi"
	"github.com/holdfast-mq/holdfast/ingress/plan"
	"github.com/holdfast-mq/holdfast/ingress/plan/fair"
	"github.com/holdfast-mq/holdfast/ingress/stream/deliver"
	"github.com/holdfast-mq/holdfast/ingress/stream/leader"
	"github.com/holdfast-mq/holdfast/storage/record"
	"github.com/holdfast-mq/holdfast/storage/timeline"
)

// consumer binds a state machine of package deliver to its engine.
type consumer struct {
	set *Set
	id  record.ConsumerID
	// cfg is the planned configuration, and appliedCfg the applied one. That is nil until the creation is applied;
	// until then the consumer delivers nothing and appears in no reply.
	cfg, appliedCfg *jsapi.ConsumerConfig
	nameless        bool // the server generated the name, so replies omit it from the configuration
	created         time.Time
	timeline        *timeline.Timeline // as of the last syncMachine
	// predecessor is the consumer of the same name whose removal is planned, until this one is applied.
	predecessor *consumer
	machine     *deliver.Consumer
	jobs        Jobs     // nil unless the stream is a job queue
	settling    []uint64 // settled (acked or terminated) messages, which the retention may remove in the next envelope
	dirty       bool     // in Scheduler.dirty
	queued      bool     // in Scheduler.ready
	paused      bool     // in Scheduler.paused
	gone        bool     // its removal is planned, or done
	unloaded    bool     // gone from memory only; see Set.Unload
	used        bool     // it has been used since it was found inactive
	dueAt       int64    // time of a due row that this engine wrote
	firstSeq    uint64   // first sequence of the stream as the machine knows it
	matchRound  uint64   // the last matcher.round that matched it
	finder      plan.Finder
	skipTo      uint64 // where the history of a last_per_subject consumer ends
	starting    bool   // see delayStart
	waking      bool   // the machine is delivering
	covered     int    // deliveries that the last lease check still covers; see mayDeliver
	counts      uint64 // calls of recount; only the last one counts
	purges      int    // searches that will move the cursor behind a purge
	// reset is the cursor of the last planned reset, until that is applied.
	reset *record.ConsumerState
	// inherited is how many messages awaited an ack when the consumer was loaded; extraWindow is what
	// extendWindow adds to max_ack_pending.
	inherited, extraWindow int
	unreleased             int    // its share of Scheduler.unreleased
	warned                 uint64 // the last message that was logged as undeliverable
}

func (c *consumer) config() deliver.Config {
	cfg := deliver.ConfigOf(c.cfg)
	cfg.StreamID, cfg.Stream = c.set.Row.ID, c.set.Row.Name
	cfg.ID = c.id
	cfg.Domain, cfg.Account = c.set.out.AckScope()
	cfg.Settles = c.set.settles()
	cfg.InactiveThreshold = c.inactiveThreshold()
	if cfg.PauseUntil > 0 {
		cfg.PauseUntil = jsapi.After(cfg.PauseUntil, c.set.scheduler.Clock.Timeline().Ahead())
	}
	cfg.AckAnyDelivery = true
	if servesCopy(c.cfg) {
		cfg.MaxFlowWindow = copyWindow
	}
	if cfg.RateLimit > 0 {
		cfg.RateBurst = c.set.rateBurst()
	}
	if cfg.MaxAckPending >= jsapi.DefaultMaxAckPending {
		cfg.MaxAckPending += min(c.extraWindow, math.MaxInt-cfg.MaxAckPending)
	}
	if n, err := jsapi.ParseSampleFrequency(c.cfg.SampleFrequency); err == nil {
		cfg.SampleFreq = n
	}
	return cfg
}

// inactiveThreshold returns how long the consumer may be unused before it is deleted. An ephemeral one always has a limit.
func (c *consumer) inactiveThreshold() time.Duration {
	if c.cfg.InactiveThreshold <= 0 && !c.cfg.IsDurable() {
		return jsapi.DefaultInactiveThreshold
	}
	return c.cfg.InactiveThreshold
}

// minInactiveDue bounds how often a consumer's due row is rewritten.
const minInactiveDue = int64(time.Minute)

// watchInactive stores a due row for the consumer's inactivity threshold, so that the next leader checks the consumer even
// if no client uses it. A push consumer needs no row, because every leader loads it.
func (c *consumer) watchInactive(e *Scheduler) {
	d := c.inactiveThreshold()
	due := jsapi.After(e.Clock.Now(), max(int64(d), minInactiveDue))
	alreadyDue := c.dueAt != 0 && c.dueAt <= due
	if d <= 0 || c.gone || c.cfg.IsPush() || alreadyDue { // a later row predates a lower threshold
		return
	}
	c.dueAt = due
	c.set.WriteDue(leader.DueConsumer, c.dueAt, uint64(c.id))
}

// Due implements leader.Timer.
func (c *consumer) Due(now int64) {
	e := c.set.scheduler
	c.syncMachine(e)
	c.afterCall(e, c.machine.Tick(e.actions[:0], now))
}

// syncMachine updates the machine if the clock was corrected, the retention has changed or the stream's first sequence has
// moved. It is called when the consumer has work to do. Calling it at each such change would cost a step for every consumer
// of the stream.
func (c *consumer) syncMachine(e *Scheduler) {
	if t := e.Clock.Timeline(); t != c.timeline { // a jump of the clock is no inactivity, and a pause ends by wall time
		c.timeline = t
		c.machine.Used(e.Clock.Now())
		c.machine.Update(c.config(), e.Clock.Now())
	}
	if c.jobs != nil {
		return
	}
	if !c.machine.Config().Settles && c.set.settles() { // the retention was changed
		c.machine.Update(c.config(), e.Clock.Now())
	}
	s := c.set.Plan()
	if s == nil || s.Applied().FirstSeq <= c.firstSeq {
		return
	}
	purged := c.firstSeq < s.CutBelow() // other removals were counted one by one
	c.firstSeq = s.Applied().FirstSeq
	out, recount := c.machine.RemovedBelow(e.actions[:0], c.firstSeq, "", e.Clock.Now())
	if recount && purged {
		c.recount(e)
	}
	c.afterCall(e, out)
}

// useConfig makes cfg the consumer's planned configuration, and passes it to the machine.
func (c *consumer) useConfig(p *plan.Planner, cfg *jsapi.ConsumerConfig) {
	st := c.set
	st.match.remove(c)
	c.cfg = cfg
	st.match.add(c)
	if c.machine.Update(c.config(), p.Now()) {
		c.finder.Filter(cfg.Filters(), c.skipTo)
		c.recount(st.scheduler)
	}
	if c.jobs != nil {
		c.jobs.Configure()
	}
	c.watchSubscribers()
	c.afterCall(st.scheduler, nil)
}

// undoCreate removes a consumer whose creation was never applied. The consumer that it was to replace gets the name back,
// and is returned.
func (c *consumer) undoCreate() *consumer {
	e := c.set.scheduler
	c.afterCall(e, c.machine.LeadershipChange(e.actions[:0])) // its workers will pull again
	c.gone = true
	e.Timers.Set(c, 0)
	c.unlist()
	delete(c.set.consumers, c.cfg.Name)
	if c.predecessor != nil {
		c.set.consumers[c.cfg.Name] = c.predecessor
	}
	return c.predecessor
}

// afterCall must follow every call into the machine. It carries out the actions that the call returned, updates the timer,
// marks the consumer for the next Gather, and queues it if it can deliver.
func (c *consumer) afterCall(e *Scheduler, actions []deliver.Action) {
	if actions != nil {
		e.actions = nil // an action may lead to others; these are still being read
		c.runActions(e, actions)
		clear(actions)
		e.actions = actions[:0]
	}
	c.countUnreleased()
	if c.gone {
		return
	}
	due := c.machine.NextDue()
	if due == deliver.Never {
		due = 0
	}
	e.Timers.Set(c, due)
	if c.jobs != nil {
		c.jobs.UpdateTimer()
	} else if !c.dirty {
		c.dirty = true
		e.dirty = append(e.dirty, c)
	}
	c.enqueue(e)
}

// enqueue queues the consumer for a turn if it has something to deliver and is allowed to.
func (c *consumer) enqueue(e *Scheduler) {
	resumed := c.machine.Paused() && !c.paused
	if (c.machine.Ready() || resumed) && !c.queued && c.appliedCfg != nil && !c.starting && !c.isWaiting() {
		c.queued = true
		e.ready.Push(c.set, c, fair.Quantum)
	}
}

func (c *consumer) runActions(e *Scheduler, actions []deliver.Action) {
	a := c.set.out
	for i := range actions {
		act := &actions[i]
		switch act.Kind {
		case deliver.ActDeliver:
			c.sendRecorded(act)
		case deliver.ActStatus:
			c.sendStatus(act)
		case deliver.ActReply:
			a.Send(act.To, nil, nil)
		case deliver.ActSettle:
			c.settling = append(c.settling, act.Seq)
		case deliver.ActExpire:
			if c.jobs != nil && c.jobs.Running() > 0 {
				continue
			}
			c.used = false
			e.Submit(&deleteConsumerOp{set: c.set, idle: c})
		default:
			c.advise(act)
		}
	}
}

// gatherNow calls writeChanges, and registers the consumer to be notified of the envelope's outcome.
func (c *consumer) gatherNow(e *Scheduler, envelopeNumber uint64) {
	if c.writeChanges(e, envelopeNumber) {
		e.gathered[envelopeNumber] = append(e.gathered[envelopeNumber], c)
	}
}

// writeChanges writes the consumer's changes into the open envelope, and returns false if there are none. It writes nothing
// once the removal of the consumer or its stream is planned, because those rows would never be deleted.
func (c *consumer) writeChanges(e *Scheduler, envelopeNumber uint64) bool {
	if c.gone || c.set.Gone || c.reset != nil {
		return false
	}
	settled := len(c.settling) > 0
	if settled {
		c.set.removeSettled(c.settling)
		c.settling = c.settling[:0]
	}
	if !c.machine.TakeChange(&e.change, envelopeNumber) {
		return settled
	}
	e.Planner.Builder().Consumer(&e.change)
	return true
}

func (c *consumer) onApplied(e *Scheduler, envelopeNumber uint64) {
	if c.set.Gone {
		return // its messages can no longer be read
	}
	c.afterCall(e, c.machine.Applied(e.actions[:0], envelopeNumber, e.Clock.Now()))
}

func (c *consumer) onFailed(e *Scheduler, envelopeNumber uint64) {
	c.afterCall(e, c.machine.Failed(e.actions[:0], envelopeNumber))
}

func (c *consumer) onStored(e *Scheduler, seq uint64) {
	c.machine.Stored(seq, true)
	c.enqueue(e)
}

func (c *consumer) onRemoved(e *Scheduler, seq uint64, subject, reason string) {
	if c.set.Gone {
		return // its messages can no longer be read
	}
	if c.gone || c.reset != nil { // it has dropped its deliveries, which may be why the message was removed
		reason = ""
	}
	if c.machine.InHistory(seq) {
		if last, ok := (source{c}).LastOf(subject, c.skipTo); ok && last < seq { // an older message takes its place
			c.finder.Filter(c.cfg.Filters(), c.skipTo)
		}
	}
	c.afterCall(e, c.machine.Removed(e.actions[:0], seq, subject, reason, e.Clock.Now()))
}
