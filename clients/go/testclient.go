package holdfast

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"sync"
	"time"
)

// maxTestRuns keeps a job that always snoozes from hanging a test.
const maxTestRuns = 10_000

// A TestClient keeps jobs in memory, for tests without a server. Pass its Client to the code under test.
//
// Jobs go through the same JSON, middleware and steps as on a server, and follow its rules for IDs, unique names,
// priorities, keys, fan-outs, workflows and failure tasks. Time is skipped: when no job is ready, the one that is due first
// runs. Invalid options and schedules are rejected, and TTLs, timeouts and size limits apply. Failed attempts are
// retried after their backoff. [Client.Work] runs no jobs, and returns when its context ends.
//
// A test client also rejects every value that JSON changes, where other clients only warn.
type TestClient struct {
	*Client

	memory *memory
}

// NewTestClient returns a test client without jobs.
func NewTestClient(options ...ClientOption) *TestClient {
	c := newClient(options)
	m := &memory{
		client: c, now: time.Now(), paused: map[string]bool{}, batches: map[batchName][]member{}, batchRules: batchRules{},
		holds:     memoryHolds{},
		limits:    map[string]memoryLimits{},
		tenants:   memoryTenants{},
		options:   map[taskName]headers{},
		onFailure: map[taskName]*Request{},
		messages:  map[messageName]uint64{},
	}
	c.backend = m
	c.rejectsChanges = true
	c.optionsErr = c.errorFields.secrets.check()
	return &TestClient{Client: c, memory: m}
}

// NewStrictTestClient is another name for [NewTestClient].
func NewStrictTestClient(options ...ClientOption) *TestClient { return NewTestClient(options...) }

// Drain runs jobs with the handlers, one at a time, until none can run. That includes jobs that they enqueue. Sleeps,
// delays and backoffs are skipped, and a [WaitFor] times out unless its signal was sent. Jobs of other tasks stay enqueued,
// and schedules do not fire.
//
// It stops at the first job that dies in a run, and returns that job's error. Call it again to continue. A durable call in
// a plain task is also an error. The failed tries of a workflow's steps are only logged. So is a job that the handlers
// cannot read, which waits for the next call.
func (c *TestClient) Drain(ctx context.Context, handlers ...Handler) error {
	return c.runUntil(ctx, time.Time{}, handlers)
}

// Advance is like [TestClient.Drain], but lets exactly d pass, and fires the schedules that become due. Jobs that wait for
// longer keep waiting, so the test can inspect and signal them. After an error, only the time until that run has
// passed.
func (c *TestClient) Advance(ctx context.Context, d time.Duration, handlers ...Handler) error {
	if d < 0 {
		return invalidf("Advance needs a duration that is not negative")
	}
	c.memory.mu.Lock()
	end := c.memory.now.Add(d)
	c.memory.mu.Unlock()
	return c.runUntil(ctx, end, handlers)
}

// runUntil runs jobs one at a time, until none is due by the virtual time end. A zero end means no limit.
func (c *TestClient) runUntil(ctx context.Context, end time.Time, handlers []Handler) error {
	queues, err := indexHandlers(handlers)
	err = cmp.Or(c.optionsErr, err)
	c.memory.retryPutOff()
	c.memory.declareOptions(queues)
	for err == nil {
		run := c.memory.startRun(ctx, queues, end)
		if run == nil {
			return nil
		}
		err = cmp.Or(run.execute(), ctx.Err())
		if err == nil && run.stored.runs >= maxTestRuns {
			err = fmt.Errorf("holdfast: job %d of task %s has not ended after %d runs",
				run.job.Seq, run.job.Task, maxTestRuns)
		}
	}
	return err
}

// Enqueued returns the task's jobs in a test client that have not ended, in the order in which they were enqueued.
func (t *Task[A, R]) Enqueued(c *TestClient) []*Info[A, R] {
	c.memory.mu.Lock()
	defer c.memory.mu.Unlock()
	var jobs []*Info[A, R]
	for _, job := range c.memory.jobs {
		if job.queue == t.template.Queue && job.task == t.template.Task && !job.ended() {
			info := c.memory.describeJob(job)
			job.addToInfo(info)
			jobs = append(jobs, typedInfo[A, R](info))
		}
	}
	return jobs
}

// memory is the backend of a test client. It answers the same requests and replies as a server.
type memory struct {
	client *Client

	mu      sync.Mutex
	now     time.Time
	jobs    []*memoryJob // by sequence
	open    []*memoryJob // those that have not ended
	batches map[batchName][]member

	paused     map[string]bool
	options    map[taskName]headers   // of the tasks whose handlers it has been given
	onFailure  map[taskName]*Request  // the failure tasks of those tasks
	messages   map[messageName]uint64 // the job that has got each
	holds      memoryHolds
	limits     map[string]memoryLimits
	tenants    memoryTenants
	batchRules batchRules
	schedules  memorySchedules
}

type batchName struct{ queue, tenant, name string }

// A member is a job in a batch.
type member struct {
	*memoryJob

	position int
}

// A memoryJob is a job that a test client has stored.
type memoryJob struct {
	jobInfo // its State is empty while it waits
	memoryWorkflow
	memoryRelatives

	queue, task        string
	headers            headers
	declared           headers  // the limits that it has taken from its task
	started            bool     // it keeps those limits
	awaitedBatches     []string // the batches that it waits for
	runs               int
	attemptsAtProgress int                     // the attempts before a workflow's last progress
	held               []time.Time             // its runs that have failed without using an attempt
	expires            time.Time               // zero without a TTL
	latestDue          time.Time               // when a chain of debounced jobs runs at the latest, or zero
	stop               context.CancelCauseFunc // of its last run
	onFailure          *Request
	failureOf          *memoryJob // whose failure task this is
	heldKey            string     // in whose order this failure job has the place of the failed job

	output        memoryOutput
	letterDeleted bool
	erased        bool
	purged        bool // it has no record, and its ID is free
	counted       bool // towards the limit of its tenant
	replaced      bool // it has lost its unique name
}

// isInLastRun reports whether a job was replaced while it ran, and so neither runs again nor dies.
func (j *memoryJob) isInLastRun() bool { return j.replaced && !j.finishes() }

// isSuperseded reports whether a job has lost its unique name, and may only finish its round.
func (j *memoryJob) isSuperseded() bool {
	return j.hasBegun && !j.alwaysFinishes && j.headers.get(hdrUnique) == ""
}

func (j *memoryJob) ended() bool { return j.State != "" && j.State != "running" }

func (j *memoryJob) runsWith(h *Handler) bool { return h != nil && (h.workflow || len(j.lines) == 0) }

func (j *memoryJob) policy() retryPolicy {
	first, longest, _ := strings.Cut(cmp.Or(j.headers.get(hdrBackoff), j.declared.get(hdrBackoff), testBackoff), ",")
	base := parseDuration(first).Milliseconds()
	return retryPolicy{j.MaxAttempts, base, max(base, parseDuration(cmp.Or(longest, testMaxBackoff)).Milliseconds())}
}

func splitNames(list string) []string {
	return strings.FieldsFunc(list, func(r rune) bool { return r == ',' })
}

func (m *memory) publish(_ context.Context, jobs []*Request) {
	m.mu.Lock()
	defer m.mu.Unlock()
	for _, request := range jobs {
		if m.client.optionsErr == nil && request.Header(hdrMessage) != "" {
			request.err = m.storeMessage(request)
			continue
		}
		request.err = cmp.Or(m.client.optionsErr, checkJobHeaders(request.headers), checkJobSize(request))
		if request.err == nil {
			m.storeJob(request)
		}
	}
}

// storeJob adds a job unless it is a duplicate or is rejected, and sets the request's outcome. A duplicate's original joins
// the batches in its place.
func (m *memory) storeJob(request *Request) {
	job := m.newJob(request)
	original, replaced := m.findDuplicate(job)
	if err := m.checkNames(job, original); err != nil {
		request.err = err
		return
	}
	if err := m.checkTenantLimit(job, replaced); err != nil && original == nil {
		request.err = err
		return
	}
	err := m.batchRules.admit(job)
	switch {
	case original != nil:
		if parent := m.parentOf(job); parent != nil {
			original.sharers = append(original.sharers, parent)
		}
		job, request.duplicate = original, true
	case err != nil:
		request.err = err
		return
	default:
		m.addJob(job, replaced)
	}
	request.seq = job.Seq
	if err != nil {
		return
	}
	position, _ := strconv.Atoi(request.Header(hdrPosition))
	for _, batch := range splitNames(request.Header(hdrBatch)) {
		name := batchName{job.queue, job.Tenant, batch}
		m.batches[name] = append(m.batches[name], member{job, position})
	}
}

// checkNames rejects a job that has the ID of another task's job, too many labels, or the key that its parent holds.
// original may be nil.
func (m *memory) checkNames(job, original *memoryJob) error {
	if original != nil && original.task != job.task {
		text := fmt.Sprintf("the ID belongs to job %d of another task, %q: give each task its own IDs",
			original.Seq, original.task)
		return (&apiError{Reason: "id_taken", Description: text}).classify(job.queue)
	}
	if len(job.Labels) > maxLabels {
		return rejectedf("with those of its parent, there are %d labels: use at most %d", len(job.Labels), maxLabels)
	}
	if parent := m.parentOf(job); parent != nil && job.Key != "" && parent.heldKey == job.Key {
		return rejectedf("the child has the key of its parent, job %d: give it another key, or none", parent.Seq)
	}
	return nil
}

// addJob stores a job. If replaced is not nil, the job takes its unique name, and cancels it unless it is running or
// must finish.
func (m *memory) addJob(job, replaced *memoryJob) {
	switch {
	case replaced == nil:
	case replaced.finishes(), replaced.State == "running":
		replaced.replaced = true
		replaced.headers = slices.Clone(replaced.headers).without(hdrUnique)
		if replaced.isSuperseded() && replaced.waitsEndlessly() {
			m.makeReady(replaced) // it is cancelled when it waits again
		}
	case replaced.State == "":
		if replaced.runs == 0 && !replaced.latestDue.IsZero() && replaced.latestDue.Before(job.latestDue) {
			job.latestDue = replaced.latestDue
		}
		m.endJob(replaced, stateCancelled, "replaced")
	}
	if !job.latestDue.IsZero() && job.latestDue.Before(job.Due) {
		job.Due = job.latestDue
	}
	m.countJob(job)
	m.jobs = append(m.jobs, job)
	m.open = append(m.open, job)
}

func (m *memory) newJob(r *Request) *memoryJob {
	job := &memoryJob{
		queue: r.Queue, task: r.Task, headers: r.headers, awaitedBatches: splitNames(r.Header(hdrAfter)),
		onFailure:      cmp.Or(r.onFailure, m.onFailure[taskName{r.Queue, r.Task}]),
		memoryWorkflow: memoryWorkflow{messageIDs: map[string]bool{}},
		jobInfo: jobInfo{
			Seq: uint64(len(m.jobs) + 1), ID: r.Header(hdrID), Tenant: r.Header(hdrTenant), Key: r.Header(hdrKey),
			Priority: PriorityNormal, Published: m.now, Data: r.Args, Size: len(r.Args),
		},
	}
	if token := m.client.tenantTokens[r.Queue]; token > 0 && r.tenantInSubject {
		job.Tenant = strings.Split(r.subject, ".")[token-1]
		job.headers = job.headers.with(hdrTenant, job.Tenant)
	}
	job.Labels = parseLabels(r.Header(hdrLabels))
	if parent := m.parentOf(job); parent != nil && parent.Labels != nil {
		job.Labels = job.Labels.over(parent.Labels)
		job.headers = slices.Clone(job.headers).with(hdrLabels, toJSON(job.Labels))
	}
	declaredPriority := m.options[taskName{r.Queue, r.Task}].get(hdrPriority)
	if priority, err := strconv.Atoi(cmp.Or(r.Header(hdrPriority), declaredPriority)); err == nil {
		job.Priority = Priority(priority)
	} else if parent, _ := strconv.Atoi(r.Header(hdrParent)); parent > 0 && len(m.jobs[parent-1].lines) > 0 {
		job.Priority = m.jobs[parent-1].Priority
	}
	m.takeDeclaredLimits(job)
	if ttl := parseDuration(r.Header(hdrTTL)); ttl > 0 {
		job.expires = m.now.Add(ttl)
	}
	if longest := r.Header(hdrMaxDelay); longest != "" {
		job.latestDue = m.now.Add(parseDuration(longest))
	}
	job.ScheduledAt, _ = time.Parse(time.RFC3339, r.Header(hdrScheduledAt))
	job.Due, _ = time.Parse(time.RFC3339, r.Header(hdrDeliverAt))
	if r.Header(hdrDelay) != "" {
		m.setDelay(job, r.Header(hdrDelay))
	}
	return job
}

// setDelay sets when a job is due. With the text "forever", the job has no due time, and is held until RunNow.
func (m *memory) setDelay(job *memoryJob, text string) {
	job.Due = m.now.Add(parseDuration(text))
	job.HeldBy = ""
	if text == "forever" {
		job.Due, job.HeldBy = time.Time{}, "time"
	}
}

// findDuplicate returns the existing job that makes job a duplicate, or else the job that it replaces. Both may be nil.
func (m *memory) findDuplicate(job *memoryJob) (original, replaced *memoryJob) {
	if other := m.findJob(job.queue, &apiRequest{ID: job.ID, Tenant: job.Tenant}); other != nil && !other.purged &&
		(job.headers.get(hdrReuseID) == "" || !other.ended() || other.State == stateDone) {
		return other, nil
	}
	unique := job.headers.get(hdrUnique)
	if unique == "" {
		return nil, nil
	}
	for _, other := range slices.Backward(m.open) {
		if other.queue == job.queue && other.task == job.task && other.Tenant == job.Tenant &&
			other.headers.get(hdrUnique) == unique {
			if job.headers.get(hdrReplace) == "" {
				return other, nil
			}
			return nil, other
		}
	}
	return nil, nil
}

// findJob returns the newest job with the unique name, the sequence or the ID of a request, or nil.
func (m *memory) findJob(queue string, request *apiRequest) *memoryJob {
	if request.Unique != "" {
		return memoryQueue{m, queue}.findByUnique(request.Task, request.Tenant, request.Unique)
	}
	if request.Seq == 0 && request.ID == "" {
		return nil
	}
	for _, job := range slices.Backward(m.jobs) {
		named := request.Seq == 0 && job.idOrDefault() == request.ID && job.Tenant == request.Tenant
		if job.queue == queue && !job.erased && (named || job.Seq == request.Seq) {
			return job
		}
	}
	return nil
}

// endJob gives a job its final state, wakes the workflows that wait for it, and enqueues its failure task if one is due.
func (m *memory) endJob(job *memoryJob, state, reason string) {
	if !job.ended() {
		job.State = state
		job.Reason = reason
		job.Ended = m.now
		job.output.end(state)
		job.HeldBy = ""
		job.heldKey = ""
		m.open = slices.DeleteFunc(slices.Clone(m.open), (*memoryJob).ended)
		if job.cancelsChildren && state == stateDead {
			m.cancelDescendants(job, job)
		} else if job.cancelsChildren {
			m.cancelDescendants(job, nil)
		}
		m.wakeWorkflows()
		isDropped := reason == "replaced" && !job.hasBegun
		hasFailed := state != stateDone && !isDropped && !job.keepsWork
		job.keepsWork = false
		if hasFailed && job.onFailure != nil && job.failureOf == nil {
			m.enqueueFailureTask(job)
		}
	}
}

// awaitedMembers returns the members of the batches that a job waits for.
func (m *memory) awaitedMembers(job *memoryJob) []member {
	var members []member
	for _, batch := range job.awaitedBatches {
		members = append(members, m.batches[batchName{job.queue, job.Tenant, batch}]...)
	}
	return members
}

// describeJob returns the info of a job. For a job that is neither running nor ended, it computes the state and the cause.
func (m *memory) describeJob(job *memoryJob) *jobInfo {
	info := job.jobInfo
	switch {
	case info.State == stateDead:
		info.DeadSeq = job.Seq
	case info.State != "":
	case job.Key != "" && slices.ContainsFunc(m.open, func(other *memoryJob) bool {
		isAhead := other.heldKey == job.Key || (other.Seq < job.Seq && other.Key == job.Key)
		return isAhead && other.queue == job.queue && other.Tenant == job.Tenant
	}):
		info.State, info.HeldBy = "blocked", "key"
	case slices.ContainsFunc(m.awaitedMembers(job), func(other member) bool { return !other.ended() }),
		slices.ContainsFunc(job.waits, func(w waitSpec) bool { return w.Batch != "" }):
		info.State, info.HeldBy = "waiting", "batch"
	case slices.ContainsFunc(job.waits, func(w waitSpec) bool { return len(w.Signals)+len(w.Topics)+len(w.Ask) > 0 }):
		info.State, info.HeldBy = "delayed", "signal"
	case job.putOff != "":
		info.State = "delayed"
	case job.HeldBy != "" || job.Due.After(m.now):
		info.State, info.HeldBy = "delayed", "time"
	case m.tenants[job.tenantName()].Paused:
		info.State, info.HeldBy = "ready", "tenant_paused"
	case m.holds.until(job).After(m.now):
		info.State, info.HeldBy = "ready", "hold"
		info.HeldUntil = m.holds.until(job)
	default:
		info.State = "ready"
	}
	return &info
}

// call serves a request of the job API. The reply passes through JSON, as that of a server does.
func (m *memory) call(_ context.Context, verb, queue string, request *apiRequest, reply any) error {
	if err := m.client.optionsErr; err != nil {
		return err
	}
	m.mu.Lock()
	defer m.mu.Unlock()
	var answer any
	switch verb {
	case "DECLARE":
		answer = queueInfo{Subjects: []string{">"}, TenantToken: request.TenantToken, History: true}
	case "SCHEDULE":
		if err := m.schedules.apply(queue, m.client.tenantTokens[queue], request, m.now); err != nil {
			return err
		}
	case "CONFIGURE", "LIST", "SEARCH", "BULK", "REDRIVE":
		var err error
		answer, err = (memoryQueue{m, queue}).handleRequest(verb, request)
		if err != nil {
			return err
		}
	case "RESULTS":
		answer = m.batchResults(batchName{queue, request.Tenant, request.Batch})
	default:
		var err error
		answer, err = m.handleJobRequest(verb, queue, request)
		if err != nil {
			return err
		}
	}
	data, err := json.Marshal(answer)
	if err != nil || reply == nil {
		return err
	}
	return json.Unmarshal(data, reply)
}

func (m *memory) batchResults(batch batchName) resultsPage {
	var page resultsPage
	for _, job := range m.batches[batch] {
		if !job.ended() {
			page.Pending++
		}
		result := job.outcome()
		result.Position = job.position
		page.Results = append(page.Results, result)
	}
	// A repeated Map has enqueued a position twice.
	slices.SortStableFunc(page.Results, func(a, b outcome) int { return a.Position - b.Position })
	page.Results = slices.CompactFunc(page.Results, func(a, b outcome) bool { return a.Position == b.Position })
	return page
}

// handleJobRequest serves the requests about one job: INFO, CANCEL, ERASE, RUN and SIGNAL.
func (m *memory) handleJobRequest(verb, queue string, request *apiRequest) (answer any, err error) {
	switch job := m.findJob(queue, request); {
	case request.Ask != "":
		return m.answerAsk(queue, request)
	case job == nil:
		return nil, fmt.Errorf("%w in queue %s", ErrUnknownJob, queue)
	case verb == "INFO":
		return m.handleInfo(job, request)
	case verb == "CANCEL" && job.purged && job.onFailure != nil:
		err = rejectedf("job %d is purged, so a cancel cannot start its failure task %q", job.Seq, job.onFailure.Task)
	case verb == "CANCEL":
		m.cancelForGood(job, "")
	case verb == "ERASE":
		m.eraseJob(job)
	case job.messageIDs[request.MessageID]:
		answer = signalReply{Duplicate: true}
	case job.ended():
		err = fmt.Errorf("%w: job %d has ended", ErrRejected, job.Seq)
	case verb == "RUN" && job.State != "":
		err = rejectedf("job %d is running: only a waiting job can be moved", job.Seq)
	case verb == "RUN":
		err = m.runNow(job, request.WaitName)
	default:
		return m.deliverSignal(job, request)
	}
	return answer, err
}

func (m *memory) handleInfo(job *memoryJob, request *apiRequest) (answer any, err error) {
	wouldWait := request.Wait != "" && !job.ended()
	switch {
	case request.OutputAfter != nil:
		return job.readOutput(*request.OutputAfter, request.OutputTopics)
	case wouldWait && job.putOff != "":
		return nil, errors.New("holdfast: the job is put off, because the handler cannot read it: " + job.putOff)
	case wouldWait:
		return nil, errors.New("holdfast: the job has not ended; call Drain with its handler before Result")
	}
	info := m.describeJob(job)
	job.addToInfo(info)
	return info, nil
}

func (m *memory) deliverSignal(job *memoryJob, request *apiRequest) (answer signalReply, err error) {
	if name := cmp.Or(request.Topic, request.Name); isBadName(name) || !isWord(name, "") {
		return answer, rejectedf("invalid name %.64q: use 1 to 255 bytes without spaces", name)
	}
	if err := job.checkInputSize(request); err != nil {
		return answer, err
	}
	answer = (signalReply{job.storeInput(m.now, request)})
	m.wakeWorkflows()
	return answer, nil
}

func (m *memory) cancelOne(job *memoryJob, reason string) {
	if job.State == "running" {
		job.stop(ErrCancelled)
	}
	m.endJob(job, stateCancelled, reason)
}
