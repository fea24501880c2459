package consumer

import (
	"github.com/holdfast-mq/holdfast/ingress/internal/history"
	"github.com/holdfast-mq/holdfast/ingress/internal/jobcontrol"
	"github.com/holdfast-mq/holdfast/ingress/internal/jobs"
	"github.com/holdfast-mq/holdfast/ingress/plan"
	"github.com/holdfast-mq/holdfast/storage/record"
)

// queue is what a Set has in addition if its stream is a job queue. It implements plan.Indexer.
type queue struct {
	st         *Set
	s          *plan.Stream
	rules      jobs.Rules
	deadLetter bool        // a dead-letter stream is set
	unique     jobs.Unique // unique names and IDs
	history    *history.Queue
	control    *jobcontrol.Queue
	workflows  *workflows
	ending     ending // of the job that is being removed
	loading    bool   // not all consumers are loaded, so none may change: they share keys

	unflushed []*jobConsumer            // changed by the forming envelope
	withDead  map[*jobConsumer]struct{} // may have dead jobs
	unplanned int                       // acks that wait for the planner
}

// UseJobs follows the planned configuration of a stream that is a job queue. The first call precedes Load.
func (st *Set) UseJobs() {
	settings, s := st.Config().JobQueue(), st.Plan()
	if settings == nil || s == nil {
		return
	}
	if st.queue == nil {
		st.queue = &queue{
			st: st, s: s, rules: jobs.Rules{KeyFromSubject: settings.KeyFromSubject, TenantToken: settings.TenantToken},
			withDead: make(map[*jobConsumer]struct{}),
		}
		s.SetIndexer(st.queue)
		st.queue.unique.Rows = s.JobRows(0)
		st.queue.history = history.New(st.e.cfg.History, st.Stream, st.queue.rules)
		st.queue.workflows = newWorkflows(st.queue)
		st.queue.control = st.queue.newControl()
	}
	st.queue.history.Configure()
	st.queue.workflows.configure()
	st.Target.UseIDs(st.queue.history.SeqOfID)
	st.Target.UseReplacer(replacer{st.queue})
	if deadLetter := settings.DeadLetter != ""; deadLetter != st.queue.deadLetter {
		st.queue.deadLetter = deadLetter
		st.each(func(c *consumer) { c.jobs.configure() })
	}
}

// Stored implements plan.Indexer.
func (q *queue) Stored(m *record.Message) {
	job, ok := q.rules.Read(m)
	if !ok {
		if q.controllable() {
			q.schedules().Put(m.Seq, jobs.Firings{})
		}
		return
	}
	j := q.consumerOf(m.Subject)
	if j != nil && job.Replaces {
		j.replaceRunning(job.Unique)
	}
	q.unique.Claim(job.Unique, job.Seq)
	q.unique.Claim(job.ID, job.Seq)
	if j != nil {
		j.sched.Add(&job, q.st.e.Clock.Now())
	}
	if q.workflows.stored(m, &job, j); j != nil {
		j.changed()
	}
}

// Removed implements plan.Indexer.
func (q *queue) Removed(m *record.Message) {
	job, ok := q.rules.Read(m)
	if !ok {
		q.schedules().Remove(m.Seq)
		q.control.Changed(m.Seq)
		return
	}
	q.unique.Release(job.Unique, job.Seq)
	q.unique.Drop(job.ID)
	j := q.consumerOf(m.Subject)
	if q.ended(m, &job, j); j != nil {
		j.sched.Remove(&job, q.st.e.Clock.Now())
		j.changed()
	}
}

// consumerOf returns the consumer of a subject, or nil. The filters of a work queue's consumers are disjoint.
func (q *queue) consumerOf(subject string) (j *jobConsumer) {
	q.st.match.each(subject, func(c *consumer) {
		if !c.gone {
			j = c.jobs
		}
	})
	return j
}

// Purged implements plan.Indexer.
func (q *queue) Purged() {
	q.unique.Purge()
	q.history.Purge()
	q.schedules().Purge()
	q.workflows.batches.Purge()
	q.workflows.changed()
	q.control.Purged()
	for _, c := range q.st.consumers {
		if !c.gone {
			c.jobs.sched.Purge(q.s.State().LastSeq + 1)
			c.jobs.changed()
		}
	}
}

// Seal implements plan.Indexer.
func (q *queue) Seal() {
	for _, j := range q.unflushed {
		if j.unflushed {
			j.unflushed = false
			j.sched.Flush()
			j.check()
			j.arm()
		}
	}
	clear(q.unflushed)
	q.unflushed = q.unflushed[:0]
}

// submit plans an operation on the jobs. Those have a lane of their own, so that workers do not wait for a flood of
// publishes.
func (q *queue) submit(op plan.Op) {
	op.Base().Lane = ^q.st.Row.ID
	q.st.e.Submit(op)
}

// ReloadJobs drops the planned state of the jobs after the plan was rebuilt and the consumers were restored.
func (st *Set) ReloadJobs() {
	if st.queue == nil {
		return
	}
	st.queue.unflushed = nil
	st.queue.workflows.reload()
	for _, c := range st.consumers {
		if j := c.jobs; j.changedAt > st.e.Planner.AppliedTick() {
			j.changedAt, j.unflushed = 0, false
			c.m.UndoJobs()
			j.load()
			c.after(st.e, nil)
		}
	}
}

// DeadJob is a job that waits for its move to the dead-letter stream.
type DeadJob struct {
	Consumer        string
	Seq, Deliveries uint64
	// Reason and Detail are the values of the dead letter's headers.
	Reason, Detail string
}

// DeadJobs returns dead jobs of the planned state, those of each consumer in the order in which they died. It returns
// at most limit, and may return fewer although there are more. They stay until their messages are removed.
func (st *Set) DeadJobs(limit int) (dead []DeadJob) {
	if st.queue == nil {
		return nil
	}
	for j := range st.queue.withDead {
		if len(dead) >= limit {
			break
		}
		if j.c.gone || j.sched.Info().Dead == 0 {
			delete(st.queue.withDead, j)
			continue
		}
		for _, d := range j.sched.Dead(limit - len(dead)) {
			dead = append(dead, DeadJob{
				Consumer: j.c.cfg.Name, Seq: d.Seq, Deliveries: d.Deliveries, Reason: d.Reason.String(), Detail: d.Detail,
			})
		}
		j.check()
	}
	return dead
}

func (st *Set) notifyDead() {
	if st.OnDead != nil && !st.Gone && len(st.queue.withDead) > 0 {
		st.OnDead()
	}
}
