package jobqueue

import (
	"cmp"
	"fmt"
	"slices"
	"strconv"

	"github.com/holdfast-mq/holdfast/ingress/jobs"
	"github.com/holdfast-mq/holdfast/ingress/jobs/tasklimits"
	"github.com/holdfast-mq/holdfast/ingress/jsapi"
)

// The exported methods in this file implement control.Limits.

func (l *taskLimits) All() []jsapi.LimitInfo {
	var all []jsapi.LimitInfo
	for _, limit := range l.store.All() {
		info := jsapi.LimitInfo{LimitSettings: limit.LimitSettings}
		for j := range l.consumers {
			info.Add(j.scheduler.LimitLoad(limit.ID))
		}
		all = append(all, info)
	}
	return all
}

func (l *taskLimits) NextValue(after jobs.Name) (jobs.Name, bool) {
	first, found := l.store.NextConfigured(after)
	for j := range l.consumers {
		if value, ok := j.scheduler.NextValue(after); ok && (!found || compareNames(value, first) < 0) {
			first, found = value, true
		}
	}
	return first, found && jobs.LimitOf(first) == jobs.LimitOf(after)
}

func (l *taskLimits) DescribeValue(value jobs.Name) jsapi.LimitValueInfo {
	q, limit := l.queue, cmp.Or(l.store.LimitOf(value), &tasklimits.Limit{})
	settings := l.store.Settings(value)
	info := jsapi.LimitValueInfo{Value: settings.Value, Allowance: settings.Allowance}
	latest := q.now()
	for j := range l.consumers {
		load := j.scheduler.ValueLoad(value)
		j.repairIfInconsistent()
		info.Add(load.LimitLoad)
		if load.HeldUntil > latest {
			latest = load.HeldUntil
			info.HeldUntil, info.Value = jobs.Timestamp(latest), cmp.Or(info.Value, load.Text)
		}
		if info.Value == "" && load.Sample != 0 { // a scheduler knows only the hash, so the text comes from a job
			info.Value = q.readJob(load.Sample).Labels.Get(limit.By)
		}
	}
	return info
}

func (l *taskLimits) CheckWait(caller uint64, awaited *jsapi.JobInfo) *jsapi.Error {
	value := l.store.ValueOf(awaited.Subject, awaited.Labels)
	if awaited.State == jsapi.JobRunning || awaited.State == jsapi.JobSchedule || l.store.Allowance(value).MaxRunning < 1 {
		return nil
	}
	for j := range l.consumers {
		if j.scheduler.Running(caller) && j.scheduler.Attempt(caller).Value == value {
			return jsapi.WithText(jsapi.CodeBadRequest, fmt.Sprintf(
				"job %d holds a slot of the limit %q that job %d needs, so waiting for it could deadlock: "+
					"wait in a workflow, which frees its slot, or take the waiting task out of the limit",
				caller, l.store.LimitOf(value).Name, awaited.Seq))
		}
	}
	return nil
}

// textOf returns the text of a stored job's value.
func (l *taskLimits) textOf(job *jobs.Job) string {
	if limit := l.store.LimitOf(job.Value); limit != nil {
		return job.Labels.Get(limit.By)
	}
	return ""
}

// describeJob adds the limit to the info of a job that jsapi.HeldByLimit holds.
func (l *taskLimits) describeJob(info *jsapi.JobInfo, job *jobs.Job, s *jobs.Scheduler) {
	limit := l.store.LimitOf(job.Value)
	bound, until := s.ValueBound(job.Value, l.queue.now())
	info.Limit = &jsapi.JobLimit{Name: limit.Name, Value: l.textOf(job), Bound: bound}
	if info.Limit.Value == "" {
		info.Limit.MissingLabel = limit.By
	}
	if until != 0 {
		info.HeldUntil = jobs.Timestamp(until)
	}
	if allowance := limit.Inherit(l.store.Settings(job.Value).Allowance); bound == jsapi.BoundMaxRunning {
		info.Limit.Setting = strconv.Itoa(allowance.MaxRunning)
	} else if bound == jsapi.BoundRate {
		info.Limit.Setting = allowance.Rate
	}
}

// loadsIn returns the loads of the limits whose tasks or jobs a consumer has, or nil.
func (l *taskLimits) loadsIn(j *jobConsumer) (loads map[string]jsapi.LimitLoad) {
	if !l.store.Any() {
		return nil
	}
	cfg, configs := j.handle.Config(), slices.Collect(l.queue.consumers.Configs())
	for _, limit := range l.store.All() {
		load, service := j.scheduler.LimitLoad(limit.ID), l.serviceOf(limit.Tasks[0], configs)
		if load == (jsapi.LimitLoad{}) && service != cfg.Name && (service != "" || len(cfg.Filters()) > 0) {
			continue
		}
		if loads == nil {
			loads = map[string]jsapi.LimitLoad{}
		}
		loads[limit.Name] = load
	}
	return loads
}
