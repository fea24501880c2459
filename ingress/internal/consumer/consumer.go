package consumer

import (
	"math"
	"time"

	"github.com/holdfast-mq/holdfast/ingress/deliver"
	"github.com/holdfast-mq/holdfast/ingress/internal/fair"
	"github.com/holdfast-mq/holdfast/ingress/internal/leader"
	"github.com/holdfast-mq/holdfast/ingress/jsapi"
	"github.com/holdfast-mq/holdfast/ingress/plan"
	"github.com/holdfast-mq/holdfast/storage/record"
	"github.com/holdfast-mq/holdfast/storage/timeline"
)

// consumer binds a state machine of package deliver to its engine.
type consumer struct {
	st *Set
	id record.ConsumerID
	// cfg is the planned configuration, and shown the applied one. shown is nil until the consumer's creation is applied;
	// until then the consumer delivers nothing and appears in no reply.
	cfg, shown *jsapi.ConsumerConfig
	nameless   bool // the server generated the name, so replies omit it from the configuration
	created    time.Time
	timeline   *timeline.Timeline // as of the last sync
	// before is the consumer of the same name whose removal is planned, until this one is applied.
	before   *consumer
	m        *deliver.Consumer
	jobs     Jobs     // nil unless the stream is a job queue
	settling []uint64 // settled (acked or terminated) messages, which the retention may remove in the next envelope
	dirty    bool     // in Scheduler.dirty
	queued   bool     // in Scheduler.ready
	paused   bool     // in Scheduler.paused
	gone     bool     // its removal is planned, or done
	unloaded bool     // gone from memory only; see Set.Unload
	used     bool     // it has been used since it was found inactive
	dueAt    int64    // time of a due row that this engine wrote
	first    uint64   // first sequence of the stream as the machine knows it
	found    uint64   // the last matcher.round that matched it
	finder   plan.Finder
	skipTo   uint64 // where the history of a last_per_subject consumer ends
	starting bool   // see delayStart
	waking   bool   // the machine is delivering
	covered  int    // deliveries that the last lease check still covers; see mayDeliver
	counts   uint64 // calls of recount; only the last one counts
	purges   int    // searches that will move the cursor behind a purge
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
	cfg.StreamID, cfg.Stream = c.st.Row.ID, c.st.Row.Name
	cfg.ID = c.id
	cfg.Domain, cfg.Account = c.st.out.AckScope()
	cfg.Settles = c.st.settles()
	cfg.InactiveThreshold = c.inactive()
	if cfg.PauseUntil > 0 {
		cfg.PauseUntil = jsapi.After(cfg.PauseUntil, c.st.e.Clock.Timeline().Ahead())
	}
	cfg.AckAnyDelivery = true
	if copies(c.cfg) {
		cfg.MaxFlowWindow = copyWindow
	}
	if cfg.RateLimit > 0 {
		cfg.RateBurst = c.st.rateBurst()
	}
	if cfg.MaxAckPending >= jsapi.DefaultMaxAckPending {
		cfg.MaxAckPending += min(c.extraWindow, math.MaxInt-cfg.MaxAckPending)
	}
	if n, err := jsapi.ParseSampleFrequency(c.cfg.SampleFrequency); err == nil {
		cfg.SampleFreq = n
	}
	return cfg
}

// inactive returns how long the consumer may be unused before it is deleted. An ephemeral consumer always has a limit.
func (c *consumer) inactive() time.Duration {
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
	d := c.inactive()
	due := jsapi.After(e.Clock.Now(), max(int64(d), minInactiveDue))
	if d <= 0 || c.gone || c.cfg.IsPush() || c.dueAt != 0 && c.dueAt <= due { // a later row predates a lower threshold
		return
	}
	c.dueAt = due
	c.st.WriteDue(leader.DueConsumer, c.dueAt, uint64(c.id))
}

// Due implements leader.Timer.
func (c *consumer) Due(now int64) {
	e := c.st.e
	c.sync(e)
	c.after(e, c.m.Tick(e.actions[:0], now))
}

// sync updates the machine if the clock was corrected, the retention has changed or the stream's first sequence has moved.
// It is called when the consumer has work to do. Calling it at each such change would cost a step for every consumer of
// the stream.
func (c *consumer) sync(e *Scheduler) {
	if t := e.Clock.Timeline(); t != c.timeline { // a jump of the clock is no inactivity, and a pause ends by wall time
		c.timeline = t
		c.m.Used(e.Clock.Now())
		c.m.Update(c.config(), e.Clock.Now())
	}
	if c.jobs != nil {
		return
	}
	if !c.m.Config().Settles && c.st.settles() { // the retention was changed
		c.m.Update(c.config(), e.Clock.Now())
	}
	s := c.st.Plan()
	if s == nil || s.Applied().FirstSeq <= c.first {
		return
	}
	untold := c.first < s.CutBelow() // other removals were counted one by one
	c.first = s.Applied().FirstSeq
	out, recount := c.m.RemovedBelow(e.actions[:0], c.first, "", e.Clock.Now())
	if recount && untold {
		c.recount(e)
	}
	c.after(e, out)
}

// use makes cfg the consumer's planned configuration, and passes it to the machine.
func (c *consumer) use(p *plan.Planner, cfg *jsapi.ConsumerConfig) {
	st := c.st
	st.match.remove(c)
	c.cfg = cfg
	st.match.add(c)
	if c.m.Update(c.config(), p.Now()) {
		c.finder.Filter(cfg.Filters(), c.skipTo)
		c.recount(st.e)
	}
	if c.jobs != nil {
		c.jobs.Configure()
	}
	c.watchSubscribers()
	c.after(st.e, nil)
}

// forget removes a consumer whose creation was never applied. The consumer that it was to replace gets the name back, and
// is returned.
func (c *consumer) forget() *consumer {
	e := c.st.e
	c.after(e, c.m.LeadershipChange(e.actions[:0])) // its workers will pull again
	c.gone = true
	e.Timers.Set(c, 0)
	c.unlist()
	delete(c.st.consumers, c.cfg.Name)
	if c.before != nil {
		c.st.consumers[c.cfg.Name] = c.before
	}
	return c.before
}

// after must follow every call into the machine. It carries out the actions that the call returned, updates the timer,
// marks the consumer for the next Gather, and queues it if it can deliver.
func (c *consumer) after(e *Scheduler, actions []deliver.Action) {
	if actions != nil {
		e.actions = nil // an action may lead to others; these are still being read
		c.act(e, actions)
		clear(actions)
		e.actions = actions[:0]
	}
	c.countUnreleased()
	if c.gone {
		return
	}
	due := c.m.NextDue()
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
	resumed := c.m.Paused() && !c.paused
	if (c.m.Ready() || resumed) && !c.queued && c.shown != nil && !c.starting && !c.reading() {
		c.queued = true
		e.ready.Push(c.st, c, fair.Quantum)
	}
}

func (c *consumer) act(e *Scheduler, actions []deliver.Action) {
	a := c.st.out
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
			e.Submit(&deleteConsumerOp{st: c.st, idle: c})
		default:
			c.advise(act)
		}
	}
}

// take writes the consumer's changes into the open envelope, and registers it to be notified of that envelope's outcome.
func (c *consumer) take(e *Scheduler, tick uint64) {
	if c.gather(e, tick) {
		e.gathered[tick] = append(e.gathered[tick], c)
	}
}

// gather writes the consumer's changes into the open envelope, and returns false if there are none. It writes nothing once
// the removal of the consumer or its stream is planned, because those rows would never be deleted.
func (c *consumer) gather(e *Scheduler, tick uint64) bool {
	if c.gone || c.st.Gone || c.reset != nil {
		return false
	}
	settled := len(c.settling) > 0
	if settled {
		c.st.removeSettled(c.settling)
		c.settling = c.settling[:0]
	}
	if !c.m.TakeChange(&e.change, tick) {
		return settled
	}
	e.Planner.Builder().Consumer(&e.change)
	return true
}

func (c *consumer) applied(e *Scheduler, tick uint64) {
	if c.st.Gone {
		return // its messages can no longer be read
	}
	c.after(e, c.m.Applied(e.actions[:0], tick, e.Clock.Now()))
}

func (c *consumer) failed(e *Scheduler, tick uint64) { c.after(e, c.m.Failed(e.actions[:0], tick)) }

func (c *consumer) stored(e *Scheduler, seq uint64) {
	c.m.Stored(seq, true)
	c.enqueue(e)
}

func (c *consumer) removed(e *Scheduler, seq uint64, subject, reason string) {
	if c.st.Gone {
		return // its messages can no longer be read
	}
	if c.gone || c.reset != nil { // it has dropped its deliveries, which may be why the message was removed
		reason = ""
	}
	if c.m.InHistory(seq) {
		if last, ok := (source{c}).LastOf(subject, c.skipTo); ok && last < seq { // an older message takes its place
			c.finder.Filter(c.cfg.Filters(), c.skipTo)
		}
	}
	c.after(e, c.m.Removed(e.actions[:0], seq, subject, reason, e.Clock.Now()))
}
