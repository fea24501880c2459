package jobqueue

import (
	"cmp"
	"fmt"
	"slices"

	"github.com/holdfast-mq/holdfast/ingress/jobs"
	"github.com/holdfast-mq/holdfast/ingress/jobs/tasklimits"
	"github.com/holdfast-mq/holdfast/ingress/jsapi"
	"github.com/holdfast-mq/holdfast/ingress/jsapi/declare"
)

// taskLimits connects the limits of a queue's tasks to its schedulers. limits_views.go has its reports.
type taskLimits struct {
	queue *Queue
	store *tasklimits.Store
}

// consumers iterates over the consumers whose removal is not planned.
func (l *taskLimits) consumers(yield func(*jobConsumer) bool) {
	for j := range l.queue.allConsumers {
		if !j.handle.Gone() && j.scheduler != nil && !yield(j) {
			return
		}
	}
}

// assignValue sets the value of a job that may enter a lane or start.
func (l *taskLimits) assignValue(subject string, job *jobs.Job) {
	job.Value = l.store.ValueOf(subject, job.Labels)
}

// notify passes a change of the limits to every scheduler.
func (l *taskLimits) notify(change func(s *jobs.Scheduler, now int64)) {
	for j := range l.consumers {
		change(j.scheduler, l.queue.now())
		j.recordAndRequestDispatch()
		j.continueReview()
		j.continueCensus()
		j.UpdateTimer()
	}
}

// consumerValues implements jobs.Values for one consumer. The consumers share the slots of a value, because a job keeps its
// lease in the default consumer when a service takes its task.
type consumerValues struct {
	*tasklimits.Store
	consumer *jobConsumer
}

func (v consumerValues) RunningElsewhere(value jobs.Name) (running int) {
	if q := v.consumer.queue; q.consumers.Len() > 1 {
		for peer := range q.limits.consumers {
			if peer != v.consumer {
				running += peer.scheduler.ValueLeases(value)
			}
		}
	}
	return running
}

func (v consumerValues) Released(value jobs.Name) {
	if q := v.consumer.queue; q.consumers.Len() > 1 {
		for peer := range q.limits.consumers {
			if peer != v.consumer && peer.scheduler.ValueReleased(value, q.now()) {
				peer.recordChanges()
				peer.requestDispatch()
			}
		}
	}
}

// LimitEdit is the validated change that a JOB.CONFIGURE makes to a queue's limits. A nil LimitEdit changes nothing.
type LimitEdit struct {
	limits *taskLimits
	change *tasklimits.Change
}

// PrepareLimits merges changes into the planned limits. It plans nothing.
func (q *Queue) PrepareLimits(changes *declare.Changes) (*LimitEdit, *jsapi.Error) {
	if len(changes.Limits) == 0 {
		return nil, nil
	}
	if !q.canChange() {
		return nil, jsapi.NewError(jsapi.CodeClusterNotAvail)
	}
	if err := q.stream.Group.Features.Require(jsapi.LevelLimits, "a limit"); err != nil {
		return nil, err
	}
	change, err := q.limits.store.Prepare(changes.Limits)
	if err != nil {
		return nil, err
	}
	if change.Reassigns {
		err = q.limits.checkServices(change.Limits(), slices.Collect(q.consumers.Configs()))
	}
	return &LimitEdit{&q.limits, change}, err
}

// Plan plans the change, in the same Op.Plan as PrepareLimits.
func (e *LimitEdit) Plan() {
	if e == nil {
		return
	}
	c := e.change
	if !e.limits.store.Apply(c) && len(c.LiftedLimits)+len(c.LiftedValues) == 0 {
		return
	}
	e.limits.notify(func(s *jobs.Scheduler, now int64) {
		for _, limit := range c.LiftedLimits {
			s.LiftLimitHolds(limit)
		}
		for _, value := range c.LiftedValues {
			s.LiftValueHold(value, now)
		}
		for _, v := range c.Values {
			s.ValueChanged(v.Name, now)
		}
		if c.Reassigns {
			s.ValuesReassigned(now)
		} else if c.Revises {
			s.LimitsChanged(now)
		}
	})
}

// Warnings describes the likely mistakes in the change.
func (e *LimitEdit) Warnings() []string {
	if e == nil {
		return nil
	}
	return e.change.Warnings
}

// checkFilters implements consumer.Set.CheckFilters.
func (l *taskLimits) checkFilters(cfg *jsapi.ConsumerConfig) *jsapi.Error {
	old := l.queue.consumers.ConfigOf(cfg.Name)
	if !l.store.Any() || slices.Equal(cmp.Or(old, &jsapi.ConsumerConfig{}).Filters(), cfg.Filters()) {
		return nil
	}
	others := slices.DeleteFunc(slices.Collect(l.queue.consumers.Configs()),
		func(other *jsapi.ConsumerConfig) bool { return other.Name == cfg.Name })
	return l.checkServices(l.store.All(), append(others, cfg))
}

// checkServices rejects a limit whose tasks belong to different consumers, because each consumer has its own rates and
// holds.
func (l *taskLimits) checkServices(limits []*tasklimits.Limit, configs []*jsapi.ConsumerConfig) *jsapi.Error {
	describe := func(service string) string {
		if service == "" {
			return "the default workers"
		}
		return fmt.Sprintf("the service %q", service)
	}
	for _, limit := range limits {
		first := l.serviceOf(limit.Tasks[0], configs)
		for _, task := range limit.Tasks[1:] {
			if service := l.serviceOf(task, configs); service != first {
				return jsapi.WithText(jsapi.CodeBadRequest, fmt.Sprintf("the tasks of the limit %q must share one service, "+
					"but %q would belong to %s and %q to %s: move them together, or give them separate limits",
					limit.Name, limit.Tasks[0], describe(first), task, describe(service)))
			}
		}
	}
	return nil
}

// serviceOf returns the consumer whose filters select a task, or "" if there is none.
func (l *taskLimits) serviceOf(task string, configs []*jsapi.ConsumerConfig) (name string) {
	filter, err := declare.FilterOf(l.queue.stream.Config(), task)
	for _, cfg := range configs {
		if err == nil && len(cfg.Filters()) > 0 && jsapi.SubjectListsOverlap(cfg.Filters(), []string{filter}) {
			name = max(name, cfg.Name) // stock consumers may split a task by tenant
		}
	}
	return name
}
