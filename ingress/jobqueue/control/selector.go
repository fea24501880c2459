package control

import (
	"cmp"
	"slices"

	"github.com/holdfast-mq/holdfast/ingress/jobs/defaultid"
	"github.com/holdfast-mq/holdfast/ingress/jobs/stats"
	"github.com/holdfast-mq/holdfast/ingress/jsapi"
	"github.com/holdfast-mq/holdfast/ingress/plan"
)

// selector checks jobs against the conditions of a list, a search or a bulk action.
type selector struct {
	req   *jsapi.JobListRequest
	tasks stats.Namer
}

// newSelector validates the conditions of a request.
func (q *Queue) newSelector(req *jsapi.JobListRequest) (_ selector, err *jsapi.Error) {
	states := []jsapi.JobState{
		"", jsapi.JobBlocked, jsapi.JobDelayed, jsapi.JobReady, jsapi.JobRunning, jsapi.JobDead, jsapi.JobSchedule,
		jsapi.JobWaiting,
	}
	if name := cmp.Or(req.Batch, req.After); name != "" {
		err = q.checkBatch(`"batch" or "after"`, name)
		states = append(states, jsapi.JobDone, jsapi.JobCancelled)
	}
	var badLabels *jsapi.Error
	req.Labels, badLabels = jsapi.CheckLabelSelection(req.Labels, req.Tenant, req.AllTenants)
	err = cmp.Or(checkView(req), err, badLabels)
	switch {
	case err != nil:
	case req.View == jsapi.JobViewAsks && req.Batch+req.After != "":
		err = badRequest(`the view "asks" takes no batch`)
	case req.Batch != "" && req.After != "":
		err = badRequest(`"batch" and "after" cannot be combined: send only one of them`)
	case !slices.Contains(states, req.State) && req.View != viewEnded:
		err = badRequest(`invalid "state" %.64q: use blocked, waiting, delayed, ready, running, dead or schedule; `+
			"jobs that have ended are in the history stream", req.State)
	case req.Filter != "" && !jsapi.ValidSubject(req.Filter):
		err = badRequest(`invalid "filter" %.64q: use a subject, which may have wildcards`, req.Filter)
	case req.Limit < 0 || req.Limit > jsapi.MaxJobListLimit:
		err = badRequest(`invalid "limit" %d: use a number from 1 to %d`, req.Limit, jsapi.MaxJobListLimit)
	}
	cfg := q.stream.Config()
	return selector{req, stats.NewNamer(cfg.Subjects, cfg.JobQueue())}, err
}

// storedSelector is newSelector for the requests that reach only stored jobs.
func (q *Queue) storedSelector(req *jsapi.JobListRequest) (selector, *jsapi.Error) {
	listsDeadJobs := req.View == viewEnded && req.State == jsapi.JobDead
	stored := selectsStoredJobs(req.View) || listsDeadJobs || req.View == viewRecords
	if req.Batch+req.After != "" || req.Data || !stored {
		return selector{}, badRequest(`only JOB.LIST accepts "batch", "after", "data" and views that select no stored jobs`)
	}
	return q.newSelector(req)
}

// selectsStoredJobs reports whether a view is at most a condition on the jobs in the queue.
func selectsStoredJobs(view jsapi.JobView) bool {
	return view == "" || view == jsapi.JobViewRetrying || view == jsapi.JobViewFailing || view == viewPending
}

// needsState reports whether a job must be described for selectsJob, which otherwise selects all but the schedules.
func (s *selector) needsState() bool { return s.req.State != "" || s.req.View != "" }

func (s *selector) retrying() bool { return s.req.View == jsapi.JobViewRetrying }

// selectsAttributes reports whether a job meets the conditions that do not depend on its state.
func (s *selector) selectsAttributes(job *jsapi.JobInfo) bool {
	req := s.req
	return (req.Filter == "" || jsapi.SubjectMatches(req.Filter, job.Subject)) &&
		matchesIfSet(req.Tenant, job.Tenant) &&
		matchesIfSet(req.Key, job.Key) &&
		job.Labels.Match(req.Labels) &&
		(matchesIfSet(req.ID, job.ID) || req.ID == job.MsgID || defaultid.Names(req.ID, job)) &&
		(req.Task == "" || req.Task == s.tasks.Name(job.Subject))
}

func (s *selector) selectsState(job *jsapi.JobInfo) bool {
	pending := job.State != jsapi.JobRunning && job.State != jsapi.JobSchedule && !job.State.Final()
	return matchesIfSet(s.req.State, job.State) &&
		(pending || s.req.View != viewPending) &&
		(!s.retrying() || job.Retrying()) &&
		(s.req.View != jsapi.JobViewFailing || job.Failing())
}

// selectsJob is selectsState, except that it selects a schedule only if the request names that state.
func (s *selector) selectsJob(job *jsapi.JobInfo) bool {
	return s.selectsState(job) && (job.State != jsapi.JobSchedule || s.req.State != "")
}

func matchesIfSet[T ~string](condition, value T) bool { return condition == "" || condition == value }

// storedSource returns the cheapest source that has all stored jobs in the state of a request.
func (q *Queue) storedSource(s *plan.Stream, req *jsapi.JobListRequest, add func(seq uint64)) source {
	switch {
	case req.View == jsapi.JobViewRetrying && req.Labels == "":
		return func(from uint64) (uint64, int) {
			seq, retry := q.env.Index.NextRetry(from)
			if seq == 0 {
				return 0, 0
			}
			if retry {
				add(seq)
			}
			return seq + 1, 1
		}
	case req.State == jsapi.JobSchedule:
		return seqSource(func(from uint64) uint64 { return q.schedules.next(s, from) }, add)
	case req.State != "":
		if seqs, ok := q.env.Index.Find(req.State); ok {
			slices.Sort(seqs)
			return seqSource(func(from uint64) uint64 { return firstFrom(seqs, from) }, add)
		}
	}
	if req.Labels != "" {
		return labelSource(s, labelCursor(req), add)
	}
	return scanSource(s, req.Filter, add)
}
