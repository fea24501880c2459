package holdfast

import (
	"context"
	"crypto/rand"
	"encoding/json"
	"errors"
	"iter"
	"slices"
	"strconv"
	"time"
)

const (
	// longRequest is the additional time allowed for a request that changes many jobs.
	longRequest = time.Minute
	pageSize    = 256

	viewEnded     = "ended"
	viewPending   = "pending"
	viewSummary   = "summary"
	stateSchedule = "schedule"
)

// A Queue manages a queue, and creates it if it is missing. Its calls reach the jobs of all tenants, and need permissions
// that producers and workers lack; [ErrPermission] names the subject to allow.
type Queue struct {
	client *Client
	name   string
}

// Queue returns the queue with a name. It sends nothing.
func (c *Client) Queue(name string) *Queue { return &Queue{client: c, name: name} }

// QueueSettings are the changes of [Queue.Configure]. A field with its zero value leaves the setting as it is.
type QueueSettings struct {
	// Rate is how many jobs may start per period, such as "10/s" or "500/5m", and TenantRate the same for each tenant.
	// "unlimited" removes the limit.
	Rate, TenantRate string
	// Burst is how many jobs may start at once under Rate, and TenantBurst under TenantRate. -1 restores the default,
	// which is 1.
	Burst, TenantBurst int
	// MaxRunning is how many jobs may run at once on all workers together, and TenantMaxRunning the same for each tenant.
	// -1 removes the limit.
	MaxRunning, TenantMaxRunning int
	// TenantMaxJobs limits the stored jobs of each tenant that has no limit of its own; see [ErrTenantFull]. -1 removes the
	// limit. It covers the whole queue, and cannot be combined with Service.
	TenantMaxJobs int
	// History is how long the records and results of ended jobs are kept.
	History time.Duration
	// HistoryMaxRecords is how many records are kept, however young they are. Unless it is set, it is 1,000,000 for each
	// day of the history. -1 removes the limit.
	HistoryMaxRecords int
	// Each service counts towards the rates and the limits of running jobs separately. With Service, that one gets its own,
	// which the queue's do not replace.
	Service string
}

func (s *QueueSettings) validate() error {
	switch {
	case min(s.MaxRunning, s.TenantMaxRunning) < -1:
		return invalidf("a limit of running jobs must be 1 or more, or -1 for none")
	case min(s.Burst, s.TenantBurst) < -1 || max(s.Burst, s.TenantBurst) > 10_000:
		return invalidf("a burst must be from 1 to 10,000, or -1 for none")
	case s.TenantMaxJobs < -1:
		return invalidf("TenantMaxJobs must be 1 or more, or -1 for no limit, not %d", s.TenantMaxJobs)
	case s.TenantMaxJobs != 0 && s.Service != "":
		return invalidf("TenantMaxJobs covers the whole queue: set it without a service")
	case s.History != 0 && s.History < time.Second:
		return invalidf("History must be a second or more, not %s", s.History)
	case s.HistoryMaxRecords < -1:
		return invalidf("HistoryMaxRecords must be 1 or more, or -1 for no limit, not %d", s.HistoryMaxRecords)
	}
	return nil
}

// Configure changes some settings at once, and keeps the others, also if another process changes those meanwhile.
func (q *Queue) Configure(ctx context.Context, s QueueSettings) error {
	if err := s.validate(); err != nil {
		return err
	}
	request := apiRequest{
		Service: s.Service, TenantMaxJobs: s.TenantMaxJobs, Consumer: map[string]any{}, History: map[string]any{},
	}
	set := func(key, value, unset, unlimited string) {
		if value == unlimited {
			request.Consumer[key] = nil
		} else if value != unset {
			request.Consumer[key] = value
		}
	}
	set("holdfast.rate", s.Rate, "", "unlimited")
	set("holdfast.tenant_rate", s.TenantRate, "", "unlimited")
	set("holdfast.burst", strconv.Itoa(s.Burst), "0", "-1")
	set("holdfast.tenant_burst", strconv.Itoa(s.TenantBurst), "0", "-1")
	set("holdfast.tenant_max_running", strconv.Itoa(s.TenantMaxRunning), "0", "-1")
	if s.MaxRunning != 0 {
		request.Consumer["max_ack_pending"] = s.MaxRunning
	}
	if s.History != 0 {
		request.History["max_age"] = s.History
	}
	if s.HistoryMaxRecords != 0 {
		request.History["max_msgs"] = s.HistoryMaxRecords
	}
	return q.configure(ctx, request)
}

// configure changes settings, and logs the server's warnings about them.
func (q *Queue) configure(ctx context.Context, request apiRequest) error {
	var reply struct{ Warnings []string }
	err := q.call(ctx, "CONFIGURE", request, &reply)
	for _, warning := range reply.Warnings {
		q.client.log().WarnContext(ctx, "holdfast: check the queue's settings", "queue", q.name, "warning", warning)
	}
	return err
}

// Pause stops the delivery of jobs to all workers until [Queue.Resume]. Running jobs finish, and enqueues continue.
func (q *Queue) Pause(ctx context.Context) error {
	paused := true
	return q.call(ctx, "CONFIGURE", apiRequest{Paused: &paused}, nil)
}

// Resume ends a pause, and lifts all holds.
func (q *Queue) Resume(ctx context.Context) error {
	return q.call(ctx, "CONFIGURE", apiRequest{Paused: new(bool)}, nil)
}

// SetConcurrency replaces [Worker.Concurrency] for this client's running and later workers of the queue. If it is lowered,
// the running jobs finish. It sends nothing.
func (q *Queue) SetConcurrency(jobs int) error {
	if jobs < 1 {
		return invalidf("the concurrency must be 1 or more, not %d", jobs)
	}
	q.client.localQueue(q.name).concurrency.Store(int64(jobs))
	return nil
}

// Counts has the number of jobs in each state of [Info], and whether the queue is paused.
type Counts struct {
	Blocked, Waiting, Delayed, Ready, Running, Dead int
	Paused                                          bool
}

// Counts counts the queue's jobs, including its dead letters.
func (q *Queue) Counts(ctx context.Context) (Counts, error) { return q.CountsOf(ctx, Filter{}) }

// CountsOf counts the jobs that have the filter's Labels, up to 100,000. With those, the filter may also have a Tenant.
func (q *Queue) CountsOf(ctx context.Context, f Filter) (Counts, error) {
	if f.State != "" || f.Task != "" || (f.Tenant != "" && f.Labels == nil) {
		return Counts{}, invalidf("CountsOf takes only Labels, and with those a Tenant")
	}
	labels, err := f.labels()
	if err != nil {
		return Counts{}, err
	}
	var reply struct {
		Counts Counts
		Paused bool
	}
	err = q.call(ctx, "LIST", apiRequest{View: viewSummary, Tenant: f.Tenant, Labels: labels}, &reply)
	reply.Counts.Paused = reply.Paused
	return reply.Counts, err
}

// A Filter selects the jobs that match each of its fields that is not empty. State is one of those of [Info].
type Filter struct {
	State, Task, Tenant string
	// Labels are those that a job must all have, such as &Labels{"order": "17"}. They must not be empty.
	Labels *Labels
	// AllTenants lets [Queue.Cancel], [Queue.Purge] and [Queue.RedriveMatching] run without a Tenant, also in a queue
	// that has no tenants.
	AllTenants bool
	// Permanent makes the first two keep nothing for an undo. They need it for more than a million jobs.
	Permanent bool
	// SkipFailureTasks allows [Queue.Purge] in a queue that has failure tasks.
	SkipFailureTasks bool
}

// labels returns the labels that a request selects.
func (f Filter) labels() (Labels, error) {
	if f.Labels == nil {
		return nil, nil //nolint:nilnil // no condition
	}
	if len(*f.Labels) == 0 {
		return nil, invalidf("the filter's Labels are empty, which would select every job; give a label, or leave them nil")
	}
	return *f.Labels, f.Labels.validate()
}

// selection returns the conditions of a call that changes jobs, without the state.
func (f Filter) selection(call string) (apiRequest, error) {
	if f.AllTenants == (f.Tenant != "") {
		return apiRequest{}, invalidf(
			"the filter of a %s needs either a Tenant, or AllTenants for the jobs of the whole queue", call)
	}
	labels, err := f.labels()
	return apiRequest{Task: f.Task, Tenant: f.Tenant, Labels: labels, AllTenants: f.AllTenants && labels != nil}, err
}

// requests returns one request for each place that may hold the jobs: the queue itself, and the view of ended jobs.
// A dead job stays in the queue until its dead letter is stored, so it may be in either.
func (f Filter) requests() []apiRequest {
	stored := apiRequest{State: f.State, Task: f.Task, Tenant: f.Tenant}
	ended := stored
	ended.View = viewEnded
	switch f.State {
	case stateDead:
		return []apiRequest{stored, ended}
	case stateDone, stateCancelled:
		return []apiRequest{ended}
	}
	return []apiRequest{stored}
}

// Jobs lists jobs, oldest first and without their steps and results. Without a state, it lists those that have not ended.
// It reads them in pages, and is no snapshot. An error is the last item.
func (q *Queue) Jobs(ctx context.Context, f Filter) iter.Seq2[*Info[json.RawMessage, json.RawMessage], error] {
	return func(yield func(*Info[json.RawMessage, json.RawMessage], error) bool) {
		err := q.list(ctx, f, func(job *listedJob, tenantToken int) bool {
			info := typedInfo[json.RawMessage, json.RawMessage](&job.jobInfo)
			info.Task = taskOf(job.Subject, tenantToken)
			return job.State == stateSchedule || yield(info, nil)
		})
		if err != nil {
			yield(nil, err)
		}
	}
}

// ScheduleInfo describes a stored schedule.
type ScheduleInfo struct {
	Name, Task, Pattern, TimeZone string
	// Tenant is that of the schedule's jobs. It is empty if they have none.
	Tenant string
	Paused bool
	// Next has the next firings, up to three.
	Next []time.Time
}

// Schedules lists the queue's schedules. An error is the last item.
func (q *Queue) Schedules(ctx context.Context) iter.Seq2[*ScheduleInfo, error] {
	return func(yield func(*ScheduleInfo, error) bool) {
		err := q.list(ctx, Filter{State: stateSchedule}, func(s *listedJob, tenantToken int) bool {
			return yield(&ScheduleInfo{
				Name: s.Name, Task: taskOf(s.Target, tenantToken), Pattern: s.Pattern, TimeZone: s.TimeZone,
				Tenant: s.Tenant, Paused: s.Paused, Next: s.Next,
			}, nil)
		})
		if err != nil {
			yield(nil, err)
		}
	}
}

// listedJob is a job or a schedule in a list.
type listedJob struct {
	jobInfo

	Subject, Name, Target, Pattern string
	TimeZone                       string `json:"time_zone"`
	Paused                         bool
	Next                           []time.Time
	Asks                           []*OpenAsk
}

// listPage is the reply to LIST or SEARCH. Next is 0 on the last page.
type listPage struct {
	Jobs        []listedJob
	Seqs        []uint64
	Next, To    int
	TenantToken int `json:"tenant_token"`
}

// list calls visit for each job that matches the filter, until visit returns false.
func (q *Queue) list(ctx context.Context, f Filter, visit func(job *listedJob, tenantToken int) bool) error {
	labels, err := f.labels()
	if err != nil {
		return err
	}
	requests := f.requests()
	for i := range requests {
		request := requests[i]
		request.Labels, request.Limit, request.withData = labels, pageSize, true
		for reply := (listPage{Next: 1}); reply.Next != 0; {
			request.From, reply = reply.Next, listPage{TenantToken: q.client.tenantTokens[q.name]}
			if err := q.call(ctx, "LIST", request, &reply); err != nil {
				return err
			}
			for i := range reply.Jobs {
				if !visit(&reply.Jobs[i], reply.TenantToken) {
					return nil
				}
			}
		}
	}
	return nil
}

// Redrive gives the dead jobs of a task new attempts, or those of all tasks if it is empty. They bring the
// relatives that they need, as in [Ref.Redrive]. It skips those whose failure was handled, or whose ID or unique name
// another job has.
func (q *Queue) Redrive(ctx context.Context, task string) (redriven, skipped int, err error) {
	return q.RedriveWith(ctx, task, RedriveOptions{})
}

// RedriveWith is [Queue.Redrive] with options.
func (q *Queue) RedriveWith(ctx context.Context, task string, options RedriveOptions) (redriven, skipped int, err error) {
	reply, err := q.sendRedrive(ctx, &apiRequest{Task: task, extraTime: longRequest}, options)
	return reply.Redriven, reply.Skipped, err
}

// RedriveMatching is [Queue.RedriveWith] for the dead jobs that match a filter, which needs a Tenant or AllTenants.
func (q *Queue) RedriveMatching(ctx context.Context, f Filter, options RedriveOptions) (redriven, skipped int, err error) {
	if f.State != "" && f.State != stateDead {
		return 0, 0, invalidf("only dead jobs can be redriven: remove the filter's State")
	}
	request, err := f.selection("redrive")
	if err != nil {
		return 0, 0, err
	}
	request.extraTime = longRequest
	reply, err := q.sendRedrive(ctx, &request, options)
	return reply.Redriven, reply.Skipped, err
}

// Cancel ends jobs and their descendants, starts their failure tasks, and returns the number of the jobs. It deletes dead
// jobs. Without a state, it leaves running and dead jobs. Schedules stay, and so do failure jobs unless Task names them.
// "holdfast queue undo" can resume the jobs.
//
// With Labels and without a state, running jobs end too, except for the one whose context ctx is. The call waits up to 30
// seconds for their handlers, cancels what those have enqueued with the labels, and logs the jobs that still run.
//
// The filter needs a Tenant or AllTenants, so that an empty variable cannot select the jobs of every tenant.
func (q *Queue) Cancel(ctx context.Context, f Filter) (cancelled int, err error) {
	if f.SkipFailureTasks {
		return 0, invalidf("Cancel starts failure tasks: use Purge with SkipFailureTasks")
	}
	return q.remove(ctx, "cancel", f)
}

// Purge is like [Queue.Cancel], but discards the jobs: no failure task starts, and their IDs are free again. In a queue
// with failure tasks, the filter therefore needs SkipFailureTasks, unless its state is "dead". It leaves running jobs even
// with Labels.
func (q *Queue) Purge(ctx context.Context, f Filter) (purged int, err error) {
	return q.remove(ctx, "purge", f)
}

// removalOptions make the requests of a cancel or a purge one removal.
type removalOptions struct {
	Token            string      `json:"token"`
	More             bool        `json:"more"`
	Total            int         `json:"total"`
	Selection        *apiRequest `json:"selection,omitzero"`
	Task             string      `json:"task"`
	Permanent        bool        `json:"permanent"`
	SkipFailureTasks bool        `json:"skip_failure_tasks"`
}

func (f Filter) newRemoval(labels Labels) *removalOptions {
	return &removalOptions{
		Token: rand.Text(), Task: f.Task, Permanent: f.Permanent, SkipFailureTasks: f.SkipFailureTasks,
		Selection: &apiRequest{State: f.State, Task: f.Task, Tenant: f.Tenant, Labels: labels},
	}
}

func (q *Queue) remove(ctx context.Context, action string, f Filter) (removed int, _ error) {
	selection, err := f.selection(action)
	if err != nil {
		return 0, err
	}
	if action == "cancel" && f.Labels != nil && f.State == "" {
		return q.cancelByLabel(ctx, selection, f.newRemoval(selection.Labels))
	}
	searches := f.requests()
	for i := range searches {
		search, options := searches[i], f.newRemoval(selection.Labels)
		search.Labels, search.AllTenants = selection.Labels, selection.AllTenants
		switch f.State {
		case "":
			search.View = viewPending
		case stateDone, stateCancelled:
			search.View = "" // for the server's error about the state
		}
		pages, err := q.search(ctx, search)
		if err != nil {
			return removed, err
		}
		options.Total = len(slices.Concat(pages...))
		request := apiRequest{Action: action, State: f.State, View: search.View, extraTime: longRequest}
		if search.View != viewEnded {
			request.Removal, request.Children = options, true
			if len(pages) == 0 { // the server must still learn of the selection
				pages = append(pages, nil)
			}
		}
		for number, seqs := range slices.Backward(pages) { // so that no job is released from behind its key
			var reply bulkReply
			request.Seqs, options.More = seqs, number > 0
			if err := q.call(ctx, "BULK", request, &reply); err != nil {
				return removed, err
			}
			removed += reply.Changed
		}
	}
	return removed, nil
}

// search returns the pages of a SEARCH that have sequences.
func (q *Queue) search(ctx context.Context, request apiRequest) ([][]uint64, error) {
	found, _, err := q.searchToLast(ctx, request)
	return found, err
}

// searchToLast also returns the highest sequence that the search covers.
func (q *Queue) searchToLast(ctx context.Context, request apiRequest) (found [][]uint64, last int, _ error) {
	for request.From = 1; request.From != 0; {
		var reply listPage
		if err := q.call(ctx, "SEARCH", request, &reply); err != nil {
			return nil, 0, err
		}
		request.From, request.To = reply.Next, reply.To
		if len(reply.Seqs) > 0 {
			found = append(found, reply.Seqs)
		}
	}
	return found, request.To, nil
}

type bulkReply struct {
	Changed  int
	Stopping []uint64 // the cancelled jobs that still run
}

// call sends a management request. If the queue does not exist, it declares the queue and repeats the request.
func (q *Queue) call(ctx context.Context, verb string, request apiRequest, reply any) error {
	if !isWord(q.name, `.*>/\`) {
		return invalidf(`the queue name %.100q is empty, or has a space or one of . * > / \`, q.name)
	}
	err := q.client.callAPI(ctx, verb, q.name, &request, reply)
	if errors.Is(err, ErrNoQueue) {
		_, err = q.client.declareQueue(ctx, q.name, apiRequest{})
		if err == nil {
			err = q.client.callAPI(ctx, verb, q.name, &request, reply)
		}
	}
	return err
}
