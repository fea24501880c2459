package holdfast

import (
	"cmp"
	"maps"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/holdfast-mq/holdfast/clients/go/duration"
)

// memoryQueue answers the requests of a [Queue] in a test client.
type memoryQueue struct {
	*memory

	name string
}

// handleRequest serves CONFIGURE, REDRIVE, BULK, LIST and SEARCH. A list always fits one page.
func (q memoryQueue) handleRequest(verb string, request *apiRequest) (any, error) {
	const states = "blocked waiting delayed ready running dead schedule"
	switch {
	case request.State != "" && request.View != viewEnded && !slices.Contains(strings.Fields(states), request.State):
		return nil, rejectedf(`invalid "state" %.64q: use one of %s`, request.State, states)
	case verb == "CONFIGURE":
		return struct{}{}, q.configure(request)
	case verb == "REDRIVE":
		return q.redrive(request), nil
	case request.Erase:
		return q.eraseAll(request), nil
	case request.View == viewTenants:
		return q.describeTenant(request.Tenant), nil
	case request.View == viewLimits:
		return q.limits[q.name].describe(request)
	case verb == "BULK":
		return q.removeAll(request)
	case request.State == stateSchedule:
		return q.listSchedules(request.Tenant), nil
	}
	return q.listJobs(request), nil
}

func (q memoryQueue) listJobs(request *apiRequest) any {
	found := listPage{To: len(q.jobs)}
	counts := map[string]int{stateDead: len(q.deadLetters(request))}
	for _, job := range q.selectJobs(request) {
		listed := listedJob{jobInfo: *q.describeJob(job), Subject: q.name + "." + job.task}
		listed.Result = nil
		if request.View == viewAsks {
			listed.Asks = job.openAsks(q.now)
		}
		found.Jobs = append(found.Jobs, listed)
		found.Seqs = append(found.Seqs, job.Seq)
		counts[listed.State]++
	}
	if request.View == viewSummary {
		return map[string]any{"counts": counts, "paused": q.paused[q.name]}
	}
	return found
}

// removeAll cancels or purges jobs, or deletes their dead letters.
func (q memoryQueue) removeAll(request *apiRequest) (reply bulkReply, _ error) {
	purges := request.Action == "purge" && request.State != stateDead
	hasFailureTask := func(job *memoryJob) bool { return job.queue == q.name && job.onFailure != nil }
	if purges && !request.Removal.SkipFailureTasks && slices.ContainsFunc(q.jobs, hasFailureTask) {
		return reply, rejectedf("the queue has failure tasks, which a purge does not start: use cancel to start them, " +
			"or purge with the option skip_failure_tasks")
	}
	seqs := request.Seqs
	if request.SecondPass != nil {
		for _, job := range q.selectJobs(request.SecondPass) {
			seqs = append(seqs, job.Seq)
		}
	}
	for _, seq := range slices.Backward(seqs) {
		job := q.jobs[seq-1]
		switch {
		case job.State == stateDead:
			job.letterDeleted = true
		case job.failureOf != nil && job.task != request.Removal.Task:
			continue
		case !request.Children:
			q.cancelOne(job, "")
		default:
			if purges {
				q.markPurged(job)
			}
			q.cancelForGood(job, "")
		}
		reply.Changed++
	}
	return reply, nil
}

// markPurged keeps a job and its descendants from starting failure tasks, and frees the IDs of those that do not run.
func (m *memory) markPurged(job *memoryJob) {
	if !job.ended() {
		job.keepsWork, job.purged = true, job.State != "running"
	}
	for _, child := range m.childrenOf(job) {
		m.markPurged(child)
	}
}

// checkOwnRate validates the rate in the settings of a tenant, a limit or a value.
func checkOwnRate(patch map[string]any) error {
	if rate, ok := patch["rate"].(string); ok && rate != "unlimited" {
		return checkRate(rate)
	}
	return nil
}

func checkRate(rate string) error {
	number, unit, _ := strings.Cut(rate, "/")
	count, _ := strconv.Atoi(number)
	period := cmp.Or(parseDuration(unit), parseDuration("1"+unit))
	if count < 1 || count > 1e6 || unit == "" || duration.CheckRate("1/"+unit) != nil ||
		period < time.Second || period > 24*time.Hour {
		return rejectedf("invalid rate %.64q: use count/period, such as 100/1s, with a period from 1s to 24h", rate)
	}
	return nil
}

func (q memoryQueue) configure(request *apiRequest) error {
	limits, err := q.limits[q.name].with(request.Limits)
	for _, patch := range request.Tenants {
		err = cmp.Or(err, checkOwnRate(patch))
	}
	for key, value := range request.Consumer {
		if rate, ok := value.(string); ok && strings.HasSuffix(key, "rate") {
			err = cmp.Or(err, checkRate(rate))
		}
	}
	if err != nil {
		return err
	}
	q.limits[q.name] = limits
	q.tenants.configure(q.name, request)
	if request.Paused != nil {
		q.paused[q.name] = *request.Paused
		if !*request.Paused {
			delete(q.holds, q.name)
		}
	}
	return nil
}

func (q memoryQueue) selectJobs(request *apiRequest) (jobs []*memoryJob) {
	meets := func(condition, value string) bool { return condition == "" || condition == value }
	for _, job := range q.jobs {
		inView := job.ended() == (request.View == viewEnded) && (request.View != viewPending || job.State == "")
		inView = inView && !job.letterDeleted
		inView = inView && !job.purged
		if request.View == viewRecords {
			inView = job.ended() && !job.erased
		}
		if job.queue == q.name && inView && job.Seq >= uint64(request.From) &&
			meets(request.Task, job.task) && meets(request.Tenant, job.Tenant) &&
			meets(request.State, q.describeJob(job).State) && maps.Equal(request.Labels.over(job.Labels), job.Labels) {
			jobs = append(jobs, job)
		}
	}
	return jobs
}

func (q memoryQueue) deadLetters(of *apiRequest) []*memoryJob {
	return q.selectJobs(&apiRequest{State: stateDead, View: viewEnded, Task: of.Task, Tenant: of.Tenant, Labels: of.Labels})
}

// findByUnique returns the unfinished job that has a unique name, or nil.
func (q memoryQueue) findByUnique(task, tenant, unique string) *memoryJob {
	for _, job := range slices.Backward(q.selectJobs(&apiRequest{Task: task})) {
		if unique != "" && job.Tenant == tenant && job.headers.get(hdrUnique) == unique {
			return job
		}
	}
	return nil
}

// listSchedules lists those of a tenant, or with an empty one all. Their sequences mean nothing.
func (q memoryQueue) listSchedules(tenant string) (found listPage) {
	for _, s := range q.schedules.stored {
		listed := listedJob{Name: s.Name, Target: q.name + "." + s.job.Task, Pattern: s.Pattern, TimeZone: s.TimeZone}
		listed.Tenant = s.tenant
		for at := s.next; !at.IsZero() && len(listed.Next) < 3; at = nextFiring(s.pattern, at) {
			listed.Next = append(listed.Next, at)
		}
		if s.job.Queue == q.name && cmp.Or(tenant, s.tenant) == s.tenant {
			found.Jobs = append(found.Jobs, listed)
			found.Seqs = append(found.Seqs, 0)
		}
	}
	return found
}
