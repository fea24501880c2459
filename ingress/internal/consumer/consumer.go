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
	// cfg is the configuration as planned; shown the one that is applied, nil until
	// the consumer itself is: before that it delivers nothing and no answer shows it.
	cfg, shown *jsapi.ConsumerConfig
	nameless   bool // the server made the name, so the configuration that is shown has none
	created    time.Time
	timeline   *timeline.Timeline // as of the last sync
	// before is the consumer of the same name whose removal is planned, until this one is applied.
	before   *consumer
	m        *deliver.Consumer
	jobs     Jobs     // nil unless the stream is a job queue
	settling []uint64 // to be removed from the stream with the next change
	dirty    bool     // in Scheduler.dirty
	queued   bool     // in Scheduler.ready
	paused   bool     // in Scheduler.paused
	gone     bool     // its removal is planned, or done
	unloaded bool     // gone from memory only; see Set.Unload
	used     bool     // since it was found inactive
	dueAt    int64    // time of a due row that this engine wrote
	first    uint64   // first sequence of the stream as the machine knows it
	found    uint64   // round of the matcher that found it last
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
	cfg.StreamID, cfg.ID, cfg.Stream = c.st.Row.ID, c.id, c.st.Row.Name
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

// inactive is how long a consumer may be unused: an ephemeral one always has a bound.
func (c *consumer) inactive() time.Duration {
	if c.cfg.InactiveThreshold <= 0 && !c.cfg.IsDurable() {
		return jsapi.DefaultInactiveThreshold
	}
	return c.cfg.InactiveThreshold
}

// minInactiveDue bounds how often a consumer's due row is written anew.
const minInactiveDue = int64(time.Minute)

// watchInactive keeps a due row behind the inactivity of a consumer, so that the
// next leader comes back to one that nobody touches. It loads push consumers anyway.
func (c *consumer) watchInactive(e *Scheduler) {
	d := c.inactive()
	due := jsapi.After(e.Clock.Now(), max(int64(d), minInactiveDue))
	if d <= 0 || c.gone || c.cfg.IsPush() || c.dueAt != 0 && c.dueAt <= due { // later: the threshold was lowered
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

// sync tells the machine of the stream's first sequence, if that moved. It is told
// when the consumer has something to do, not when the sequence moves: that would
// cost a step for every consumer of the stream.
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

// use puts a configuration in force.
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

// forget takes a consumer that was never applied out of its stream. It returns the one
// whose place it was to take, which has it again.
func (c *consumer) forget() *consumer {
	e := c.st.e
	c.after(e, c.m.LeadershipChange(e.actions[:0])) // its requests come again
	c.gone = true
	e.Timers.Set(c, 0)
	c.unlist()
	delete(c.st.consumers, c.cfg.Name)
	if c.before != nil {
		c.st.consumers[c.cfg.Name] = c.before
	}
	return c.before
}

// after carries out the actions of a call and notes what the machine wants next.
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

// enqueue lines the consumer up for a turn if it has something to deliver, and may.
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

// take writes what changed into the envelope of tick and has its fate told.
func (c *consumer) take(e *Scheduler, tick uint64) {
	if c.gather(e, tick) {
		e.gathered[tick] = append(e.gathered[tick], c)
	}
}

// gather writes what changed into the envelope of tick; false if nothing did. Nothing is
// written behind the removal of the consumer or of its stream: nobody would remove it.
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
		return // its messages can not be read any more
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
		return // its messages can not be read any more
	}
	if c.gone || c.reset != nil { // it has given up its deliveries, which may be why the message left
		reason = ""
	}
	if c.m.InHistory(seq) {
		if last, ok := (source{c}).LastOf(subject, c.skipTo); ok && last < seq { // an older message takes its place
			c.finder.Filter(c.cfg.Filters(), c.skipTo)
		}
	}
	c.after(e, c.m.Removed(e.actions[:0], seq, subject, reason, e.Clock.Now()))
}
