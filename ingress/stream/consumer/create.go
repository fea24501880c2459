package consumer

import (
	"slices"
	"time"

	"github.com/nats-io/nuid"

	"github.com/holdfast-mq/holdfast/ingress/api"
	"github.com/holdfast-mq/holdfast/ingress/jsapi"
	"github.com/holdfast-mq/holdfast/ingress/plan"
	"github.com/holdfast-mq/holdfast/ingress/stream/deliver"
	"github.com/holdfast-mq/holdfast/ingress/stream/leader"
	"github.com/holdfast-mq/holdfast/replication/command"
	"github.com/holdfast-mq/holdfast/storage/record"
)

// DecodeCreate decodes a request to create a consumer, and validates its form.
func DecodeCreate(ac *api.Call) (*jsapi.CreateConsumerRequest, *jsapi.Error) {
	req := new(jsapi.CreateConsumerRequest)
	if bad := jsapi.DecodeStrict(ac.Body, req); bad != nil {
		return nil, bad
	}
	if bad := ac.CheckLevel(); bad != nil {
		return nil, bad
	}
	if bad := jsapi.CheckConsumerRequest(ac.Req, req); bad != nil {
		return nil, bad
	}
	return req, nil
}

func (e *Scheduler) createConsumer(st *Set, ac *api.Call) {
	req, bad := DecodeCreate(ac)
	if bad == nil && servesCopy(&req.Config) {
		bad = st.prepareCopy(ac, &req.Config)
	}
	if bad != nil {
		ac.Error(bad)
		return
	}
	o := &createConsumerOp{set: st, ac: ac, req: req, created: e.Wall(), generated: req.Config.Name == ""}
	if o.generated {
		o.req.Config.Name = nuid.Next()[14:]
	}
	o.submit()
}

// createConsumerOp is CONSUMER.CREATE in all its forms.
type createConsumerOp struct {
	plan.OpBase
	set       *Set
	ac        *api.Call
	req       *jsapi.CreateConsumerRequest
	created   time.Time
	generated bool                  // the server made the name
	found     *record.ConsumerState // the start, if submit searched for it
	source    string                // of the import that creates it
	// The results of Plan: the consumer, whether it is new, and its configuration if that changes.
	consumer *consumer
	isNew    bool
	cfg      *jsapi.ConsumerConfig
	err      *jsapi.Error
}

// Plan implements plan.Op.
func (o *createConsumerOp) Plan(p *plan.Planner) uint64 {
	st := o.set
	o.consumer, o.isNew = nil, false
	o.cfg, o.err = nil, nil
	s := st.Plan()
	if s == nil || st.Gone {
		o.err = jsapi.NewError(jsapi.CodeStreamNotFound)
		return 0
	}
	o.err = o.checkImport()
	if o.err != nil {
		return st.DependsOn()
	}
	env := st.Group.Quota.Limits().ConsumerEnv(st.Row.Account, st.Config())
	env.Pedantic = o.req.Pedantic
	old := st.consumers[o.req.Config.Name]
	if old != nil && !old.gone {
		env.StoredMetadata = old.cfg.Metadata
	}
	cfg, bad := jsapi.CheckConsumerConfig(&o.req.Config, env)
	if bad == nil && st.isJobQueue() {
		bad = st.CheckFilters(cfg)
	}
	if bad != nil {
		o.err = bad
		return st.DependsOn()
	}
	if old != nil && !old.gone {
		return o.update(p, old, cfg)
	}
	o.err = o.checkNew(cfg)
	if o.err != nil {
		return st.DependsOn()
	}
	cur := o.cursor(s, cfg)
	d := &plan.ConsumerDescription{Config: cfg, Created: o.created, Nameless: o.generated}
	id := s.NewConsumer()
	p.Builder().PutConsumer(st.Row.ID, id, d.Encode())
	p.Builder().Consumer(&command.ConsumerChange{Stream: st.Row.ID, Consumer: id, State: cur})
	c := st.newConsumer(id, d, &deliver.Loaded{Cursor: cur, Now: p.Now()})
	c.predecessor = old
	o.consumer, o.isNew = c, true
	o.cfg = cfg
	c.afterCall(st.scheduler, nil)
	return st.Changed(p)
}

func startOf(cfg *jsapi.ConsumerConfig, sc *jsapi.StreamConfig) deliver.Start {
	s := deliver.Start{
		Policy: cfg.DeliverPolicy, Seq: cfg.OptStartSeq, Filters: cfg.Filters(), OnePerSubject: sc.MaxMsgsPer == 1,
	}
	if cfg.OptStartTime != nil {
		s.Time = jsapi.UnixNano(*cfg.OptStartTime)
	}
	return s
}

// checkNew validates a new consumer against the stream's limits and its other consumers.
func (o *createConsumerOp) checkNew(cfg *jsapi.ConsumerConfig) *jsapi.Error {
	st := o.set
	if o.req.Action == jsapi.ActionUpdate {
		return jsapi.NewError(jsapi.CodeConsumerDoesNotExist)
	}
	if servesCopy(cfg) {
		return jsapi.CheckDurableLen(cfg)
	}
	if n := st.Group.Quota.Limits().MaxConsumers(st.Row.Account, st.Config()); n > 0 && st.plannedConsumers() >= n {
		return jsapi.NewError(jsapi.CodeMaximumConsumersLimit)
	}
	if st.Config().Retention == jsapi.WorkQueuePolicy {
		if bad := jsapi.CheckWorkQueue(cfg, st.configs(nil), false); bad != nil {
			return bad
		}
	}
	return jsapi.CheckDurableLen(cfg)
}

// update changes an existing consumer, or finds nothing to change.
func (o *createConsumerOp) update(p *plan.Planner, old *consumer, cfg *jsapi.ConsumerConfig) uint64 {
	cfg.PauseUntil = old.cfg.PauseUntil
	cfg = cfg.WithStaticMetadata()
	if !old.cfg.IsDurable() && cfg.InactiveThreshold <= 0 {
		cfg.InactiveThreshold = jsapi.DefaultInactiveThreshold // an update must not make it permanent
	}
	same := jsapi.ConsumerConfigEqual(old.cfg, cfg)
	switch {
	case o.req.Action == jsapi.ActionCreate && !same:
		o.err = jsapi.NewError(jsapi.CodeConsumerAlreadyExists)
	case !same:
		from := *old.cfg
		if o.set.Config().IsJobQueue() {
			from.MaxWaiting = cfg.MaxWaiting // JetStream forbids the change, but a new consumer would run leased jobs again
		}
		o.err = jsapi.CheckConsumerUpdate(&from, cfg, old.hasSubscriber())
		if o.err == nil {
			o.err = jsapi.CheckJobConsumerUpdate(o.set.Config(), old.cfg, cfg)
		}
		if o.err == nil && o.set.Config().Retention == jsapi.WorkQueuePolicy && !servesCopy(cfg) {
			o.err = jsapi.CheckWorkQueue(cfg, o.set.configs(old), true)
		}
	}
	o.consumer = old
	if same || o.err != nil {
		return o.set.DependsOn()
	}
	o.cfg = cfg
	return old.describe(p, &plan.ConsumerDescription{Config: cfg, Created: old.created})
}

// describe plans a changed description of c.
func (c *consumer) describe(p *plan.Planner, d *plan.ConsumerDescription) uint64 {
	p.Builder().PutConsumer(c.set.Row.ID, c.id, d.Encode())
	old := c.cfg.Filters()
	refiltered := !slices.Equal(old, d.Config.Filters())
	c.useConfig(p, d.Config)
	if refiltered && c.jobs != nil && c.cfg.IsService() { // other consumers of a job queue can only reorder their filters
		if slices.ContainsFunc(c.cfg.Filters(), func(filter string) bool { return !slices.Contains(old, filter) }) {
			c.jobs.Rescan()
		}
	} else if refiltered {
		c.set.removeUnneededFrom(c.lowestNeeded())
	}
	return c.set.Changed(p)
}

// Done implements plan.Op.
func (o *createConsumerOp) Done(*plan.Planner) {
	if o.err != nil {
		o.ac.Error(o.err)
		return
	}
	o.activate()
	if !o.isNew && o.consumer.cfg.Sourcing {
		o.resumeCopy()
		return
	}
	o.set.whenCounted(o.ac, []*consumer{o.consumer}, o.reply)
}

// activate puts the planned consumer or configuration into service.
func (o *createConsumerOp) activate() {
	e, st := o.set.scheduler, o.set
	if o.cfg != nil {
		o.consumer.appliedCfg = o.cfg
		o.consumer.logUnitWarnings()
		o.consumer.nameless = o.isNew && o.generated // an update states the name
		o.consumer.watchInactive(e)
	}
	if o.isNew {
		o.consumer.predecessor = nil
		o.consumer.delayStart()
		o.consumer.afterCall(e, nil) // it may deliver from now on
		name := o.cfg.Name
		st.out.Advise(jsapi.SubjectConsumerCreated+st.Row.Name+"."+name, &jsapi.ConsumerActionAdvisory{
			Event: leader.Event(jsapi.AdvisoryConsumerAction), Stream: st.Row.Name, Consumer: name,
			Action: jsapi.ActionCreated,
		})
	}
}

func (o *createConsumerOp) reply() {
	if bad := o.checkIndexed(); bad != nil {
		o.ac.Error(bad)
		return
	}
	info := o.consumer.info(o.set.scheduler)
	if until := info.Config.PauseUntil; until != nil && info.Paused { // JetStream repeats it after every such request
		o.consumer.advisePause(*until, true)
	}
	o.ac.Answer(jsapi.ConsumerResponse{Response: jsapi.NewResponse(o.ac.Req.Verb), ConsumerInfo: info})
}

// Fail implements plan.Op.
func (o *createConsumerOp) Fail(bool) { o.ac.Abandon() }
