package consumer

import (
	"time"

	"github.com/holdfast-mq/holdfast/ingress/api"
	"github.com/holdfast-mq/holdfast/ingress/jsapi"
	"github.com/holdfast-mq/holdfast/ingress/plan"
	"github.com/holdfast-mq/holdfast/ingress/stream/leader"
)

// deleteConsumerOp is CONSUMER.DELETE, or the end of an inactive consumer (no call).
type deleteConsumerOp struct {
	plan.OpBase
	set *Set
	ac  *api.Call
	// idle is the consumer that was unused for its inactivity threshold.
	idle *consumer
	// The results of Plan.
	c   *consumer
	err *jsapi.Error
}

// Plan implements plan.Op.
func (o *deleteConsumerOp) Plan(p *plan.Planner) uint64 {
	o.c, o.err = nil, nil
	c := o.idle
	switch {
	case o.set.Gone:
		o.err = jsapi.NewError(jsapi.CodeStreamNotFound)
		return 0
	case c == nil:
		c = o.set.consumers[o.ac.Req.Consumer]
	case c.used: // it was used while this operation waited
		c = nil
	}
	if c == nil || c.gone {
		o.err = jsapi.NewError(jsapi.CodeConsumerNotFound)
		return o.set.DependsOn()
	}
	c.gatherNow(o.set.scheduler, p.OpenEnvelope()) // its acks have happened, and may remove messages
	o.c, c.gone = c, true                          // none of its rows is written from now on
	p.Builder().DeleteConsumer(o.set.Row.ID, c.id)
	if c.jobs != nil {
		c.jobs.Drop()
	}
	o.set.removeUnneededFrom(c.lowestNeeded())
	return o.set.Changed(p)
}

// Done implements plan.Op.
func (o *deleteConsumerOp) Done(*plan.Planner) {
	if o.c != nil {
		st, name := o.set, o.c.cfg.Name
		o.c.endDeleted(st.scheduler)
		st.out.Advise(jsapi.SubjectConsumerDeleted+st.Row.Name+"."+name, &jsapi.ConsumerActionAdvisory{
			Event: leader.Event(jsapi.AdvisoryConsumerAction), Stream: st.Row.Name, Consumer: name,
			Action: jsapi.ActionDeleted,
		})
	}
	switch {
	case o.ac == nil:
	case o.err != nil:
		o.ac.Error(o.err)
	default:
		o.ac.Answer(jsapi.SuccessResponse{Response: jsapi.NewResponse(o.ac.Req.Verb), Success: true})
	}
}

// Fail implements plan.Op.
func (o *deleteConsumerOp) Fail(bool) {
	if o.ac != nil {
		o.ac.Error(jsapi.NewError(jsapi.CodeClusterNotAvail))
	}
}

// pauseConsumer is CONSUMER.PAUSE.
func (e *Scheduler) pauseConsumer(st *Set, ac *api.Call) {
	var req jsapi.PauseRequest
	if bad := jsapi.DecodeOptional(ac.Body, &req); bad != nil {
		ac.Error(bad)
		return
	}
	st.SubmitCall(&pauseOp{set: st, ac: ac, until: req.PauseUntil}, ac)
}

type pauseOp struct {
	plan.OpBase
	set   *Set
	ac    *api.Call
	until time.Time
	// The results of Plan; c is nil if there is no such consumer.
	c    *consumer
	cfg  *jsapi.ConsumerConfig
	same bool // it was already paused until that time
}

// Plan implements plan.Op.
func (o *pauseOp) Plan(p *plan.Planner) uint64 {
	o.c = o.set.consumers[o.ac.Req.Consumer]
	if o.set.Gone || o.c == nil || o.c.gone {
		o.c = nil
		return o.set.DependsOn()
	}
	cfg := o.c.cfg.Clone()
	before := time.Time{}
	if cfg.PauseUntil != nil {
		before = *cfg.PauseUntil
	}
	o.same = before.Equal(o.until)
	cfg.PauseUntil = nil
	if !o.until.IsZero() {
		until := o.until.UTC()
		cfg.PauseUntil = &until
	}
	if o.until.IsZero() && o.c.jobs != nil {
		o.c.jobs.LiftHolds()
	}
	o.cfg = cfg.WithStaticMetadata()
	return o.c.describe(p, &plan.ConsumerDescription{
		Config: o.cfg, Created: o.c.created, Nameless: o.c.nameless,
	})
}

// Done implements plan.Op.
func (o *pauseOp) Done(*plan.Planner) {
	c, st := o.c, o.set
	if c == nil {
		o.ac.Error(jsapi.NewError(jsapi.CodeConsumerNotFound))
		return
	}
	c.appliedCfg = o.cfg
	in := c.machine.Info(st.scheduler.Term.Now())
	o.ac.Answer(jsapi.PauseResponse{
		Response: jsapi.NewResponse(o.ac.Req.Verb), Paused: in.Paused, PauseUntil: o.until,
		PauseRemaining: in.PauseRemaining,
	})
	if !o.same {
		c.advisePause(o.until, in.Paused)
	}
}

// advisePause publishes the advisory that the consumer was paused or has resumed.
func (c *consumer) advisePause(until time.Time, paused bool) {
	st := c.set
	st.out.Advise(jsapi.SubjectConsumerPause+st.Row.Name+"."+c.cfg.Name, &jsapi.ConsumerPauseAdvisory{
		Event: leader.Event(jsapi.AdvisoryConsumerPause), Stream: st.Row.Name, Consumer: c.cfg.Name,
		Paused: paused, PauseUntil: until,
	})
}

// Fail implements plan.Op.
func (o *pauseOp) Fail(bool) { o.ac.Error(jsapi.NewError(jsapi.CodeClusterNotAvail)) }
