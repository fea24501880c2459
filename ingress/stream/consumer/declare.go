package consumer

import (
	"github.com/holdfast-mq/holdfast/ingress/api"
	"github.com/holdfast-mq/holdfast/ingress/jsapi"
	"github.com/holdfast-mq/holdfast/ingress/jsapi/declare"
	"github.com/holdfast-mq/holdfast/ingress/jsapi/unset"
	"github.com/holdfast-mq/holdfast/ingress/plan"
)

// levelAssignedTasks is the feature level from which a consumer may have jsapi.MetaAssigned.
const levelAssignedTasks = 17

// declareConsumer is JOB.DECLARE of a stream that exists.
func (st *Set) declareConsumer(ac *api.Call) {
	req, bad := declare.Decode(ac.Body)
	if bad == nil && !st.isJobQueue() {
		bad = declare.NotAQueue(st.Config())
	}
	if bad != nil {
		ac.Error(bad)
		return
	}
	st.SubmitCall(&declareOp{set: st, ac: ac, req: req}, ac)
}

// declareOp finds the consumer that the sender of a JOB.DECLARE pulls from. It creates the default consumer and that of a
// service if they are missing, and adds the service's new tasks, unless an operator assigns those.
type declareOp struct {
	plan.OpBase
	set *Set
	ac  *api.Call
	req *declare.Request
	// The results of Plan.
	puts     []*createConsumerOp
	consumer *consumer
	err      *jsapi.Error

	failureTasks declare.FailureTasks
	warnings     []string
}

// Plan implements plan.Op.
func (o *declareOp) Plan(p *plan.Planner) uint64 {
	st := o.set
	o.puts = nil
	if st.Plan() == nil || st.Gone {
		o.err = jsapi.WithText(jsapi.CodeClusterNotAvail, "the queue is being deleted; retry")
		return 0
	}
	settings := declare.Parts(st.Row.Name, o.req).Consumer
	o.consumer, o.err = o.ensureDefault(p, settings)
	switch noRoom := jsapi.IsCode(o.err, jsapi.CodeConsumerWQMultipleUnfiltered); {
	case o.req.Service != "" && (o.err == nil || noRoom):
		if o.consumer != nil && len(o.consumer.cfg.Filters()) == 0 {
			settings = o.consumer.cfg
		}
		o.consumer, o.err = o.ensureService(p, settings)
	case noRoom:
		o.err = declare.ErrNoDefault(st.Row.Name)
	}
	if o.err == nil {
		o.failureTasks, o.err = st.DeclareFailureTasks(o.req.FailureTasks)
	}
	if o.err == nil {
		o.err = st.DeclareOptions(o.req.TaskOptions)
	}
	if o.err == nil && o.req.Code != nil {
		o.warnings = o.consumer.jobs.FindLeftovers(o.req.Code)
	}
	return st.DependsOn()
}

func (o *declareOp) ensureDefault(p *plan.Planner, cfg *jsapi.ConsumerConfig) (*consumer, *jsapi.Error) {
	if c := o.set.defaultConsumer(); c != nil {
		return c, nil
	}
	if c := o.set.consumers[cfg.Durable]; c != nil && !c.gone {
		return c, nil
	}
	return o.put(p, cfg)
}

// ensureService gives the service its tasks. A new one gets the given settings.
func (o *declareOp) ensureService(p *plan.Planner, settings *jsapi.ConsumerConfig) (*consumer, *jsapi.Error) {
	st, name := o.set, o.req.Service
	c := st.consumers[name]
	if c != nil && c.gone {
		c = nil
	}
	if c != nil && c.cfg.IsService() && c.cfg.HasAssignedTasks() && !o.req.Assign {
		return c, nil
	}
	unclaimed, bad := o.unclaimedFilters(c)
	if bad != nil {
		return nil, bad
	}
	assigns := o.req.Assign && st.Group.Features.Current() >= levelAssignedTasks && (c == nil || c.cfg.IsService())
	if len(unclaimed) == 0 && (!assigns || c.cfg.HasAssignedTasks()) {
		return c, nil
	}
	if c != nil {
		settings = c.cfg
	}
	cfg, bad := declare.WithFilters(name, settings, unclaimed)
	if bad != nil {
		return nil, bad
	}
	if assigns {
		cfg.Metadata[jsapi.MetaAssigned] = "true"
	}
	return o.put(p, cfg)
}

// unclaimedFilters returns the filters of the requested tasks that the service c lacks. c is nil for a new service.
func (o *declareOp) unclaimedFilters(c *consumer) ([]string, *jsapi.Error) {
	st, name := o.set, o.req.Service
	var unclaimed []string
	for _, task := range o.req.Tasks {
		filter, bad := declare.FilterOf(st.Config(), task)
		if bad != nil {
			return nil, bad
		}
		switch other := st.consumerFor(filter); {
		case other != nil && other == c:
		case other != nil && other != st.defaultConsumer():
			return nil, declare.ErrClaimed(st.Row.Name, task, other.cfg.Name)
		case c != nil && !c.cfg.IsService():
			return nil, declare.ErrFixedFilters(st.Row.Name, name, task)
		default:
			unclaimed = append(unclaimed, filter)
		}
	}
	return unclaimed, nil
}

// put plans a consumer as CONSUMER.CREATE would. It lowers max_ack_pending to what the limits allow.
func (o *declareOp) put(p *plan.Planner, cfg *jsapi.ConsumerConfig) (*consumer, *jsapi.Error) {
	op := &createConsumerOp{
		set: o.set, ac: o.ac, req: &jsapi.CreateConsumerRequest{Config: *cfg}, created: o.set.scheduler.Wall(),
	}
	op.req.Config.Name = cfg.Durable
	op.Plan(p)
	if jsapi.IsCode(op.err, jsapi.CodeConsumerMaxPendingAckExcess) {
		op.req.Config.MaxAckPending = 0
		op.Plan(p)
	}
	if op.err != nil {
		return nil, op.err
	}
	o.puts = append(o.puts, op)
	return op.consumer, nil
}

// Done implements plan.Op.
func (o *declareOp) Done(*plan.Planner) {
	var created bool
	for _, op := range o.puts {
		op.activate()
		created = created || op.isNew
	}
	if o.err != nil {
		o.ac.Error(o.err)
		return
	}
	queue, cfg := o.set.Config(), o.consumer.cfg
	reply := declare.Response{FailureTasks: o.failureTasks, MaxAttempts: cfg.MaxDeliver, Warnings: o.warnings}
	reply.Warnings = append(reply.Warnings, UnitWarnings(cfg)...)
	reply.DeclareResponse = jsapi.DeclareResponse{
		Response: jsapi.NewResponse(o.ac.Req.Verb), Created: created,
		Subjects: queue.Subjects, TenantToken: queue.JobQueue().TenantToken, History: o.consumer.jobs.HasHistory(),
		Consumer: cfg.Name, AckWait: cfg.AckWait, MaxBatch: cfg.MaxRequestBatch, MaxExpires: cfg.MaxRequestExpires,
		Workflows: true,
	}
	reply.TaskOptions, reply.LeaseAhead = true, true
	reply.UnsetFields = o.set.Group.Features.Current() >= unset.Level
	reply.QueueCreated = o.set.Created
	o.ac.Answer(reply)
}

// Fail implements plan.Op.
func (o *declareOp) Fail(bool) { o.ac.Abandon() }
