package holdfast

import (
	"cmp"
	"context"
	"encoding/base64"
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
// runs. Schedules never fire, and TTLs, timeouts and most size limits are not enforced.
type TestClient struct {
	*Client

	memory *memory
}

// NewTestClient returns a test client without jobs.
func NewTestClient(options ...ClientOption) *TestClient {
	c := newClient(options)
	m := &memory{client: c, now: time.Now()}
	c.backend = m
	return &TestClient{Client: c, memory: m}
}

// Drain runs jobs with the handlers, one at a time, until none can run. That includes jobs that they enqueue. Sleeps and
// delays are skipped, and a [WaitFor] times out unless its signal was sent. Jobs of other tasks stay enqueued.
//
// It stops at the first error of a handler, and returns it. Another call retries that job, if it has attempts left. The
// failed tries of a workflow's steps are only logged.
func (c *TestClient) Drain(ctx context.Context, handlers ...Handler) error {
	return c.runUntil(ctx, time.Time{}, handlers)
}

// Advance is like [TestClient.Drain], but lets exactly d pass. Jobs that wait for longer keep waiting, so the test can
// inspect and signal them. After an error, only the time until that run has passed.
func (c *TestClient) Advance(ctx context.Context, d time.Duration, handlers ...Handler) error {
	if d < 0 {
		return invalidf("Advance needs a duration that is not negative")
	}
	c.memory.mu.Lock()
	end := c.memory.now.Add(d)
	c.memory.mu.Unlock()
	return c.runUntil(ctx, end, handlers)
}

func (c *TestClient) runUntil(ctx context.Context, end time.Time, handlers []Handler) error {
	queues, err := indexHandlers(handlers)
	for err == nil {
		run := c.memory.start(ctx, queues, end)
		if run == nil {
			return nil
		}
		run.job.run()
		if err = cmp.Or(run.err, ctx.Err()); err == nil && run.stored.runs >= maxTestRuns {
			err = fmt.Errorf("holdfast: job %d of task %s has not ended after %d runs",
				run.job.Seq, run.job.Task, maxTestRuns)
		}
	}
	return err
}

// Enqueued returns the task's jobs in a test client, in the order in which they were enqueued and in any state.
func (t *Task[A, R]) Enqueued(c *TestClient) []*Info[A, R] {
	c.memory.mu.Lock()
	defer c.memory.mu.Unlock()
	var jobs []*Info[A, R]
	for _, job := range c.memory.jobs {
		if job.queue == t.template.Queue && job.task == t.template.Task {
			info := c.memory.describe(job)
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
}

type batchName struct{ queue, tenant, name string }

type member struct {
	*memoryJob

	position int
}

type memoryJob struct {
	jobInfo // its State is empty while it waits
	memoryWorkflow

	queue, task string
	headers     headers
	after       []string // the batches that it waits for
	suspended   bool     // so after is from Map, and it runs whatever becomes of the members
	signal      string   // that it waits for
	runs        int
	forgiven    int // the attempts before a workflow's last progress
	onFailure   *Request
	failed      *memoryJob // whose failure task this is
}

func (j *memoryJob) ended() bool { return j.State != "" && j.State != "running" }

func (j *memoryJob) runsWith(h *Handler) bool { return h != nil && (h.workflow || len(j.lines) == 0) }

func splitNames(list string) []string {
	return strings.FieldsFunc(list, func(r rune) bool { return r == ',' })
}

func (m *memory) publish(_ context.Context, jobs []*Request) {
	m.mu.Lock()
	defer m.mu.Unlock()
	for _, request := range jobs {
		job := m.newJob(request)
		batches := splitNames(request.Header(hdrBatch))
		position, _ := strconv.Atoi(request.Header(hdrPosition))
		if original := m.original(job); original != nil {
			job, request.duplicate = original, true
		} else {
			m.jobs, m.open = append(m.jobs, job), append(m.open, job)
		}
		for _, batch := range batches {
			if m.batches == nil {
				m.batches = map[batchName][]member{}
			}
			name := batchName{job.queue, job.Tenant, batch}
			m.batches[name] = append(m.batches[name], member{job, position})
		}
		request.seq = job.Seq
	}
}

func (m *memory) newJob(r *Request) *memoryJob {
	job := &memoryJob{
		queue: r.Queue, task: r.Task, headers: r.headers, after: splitNames(r.Header(hdrAfter)),
		onFailure: r.onFailure, memoryWorkflow: memoryWorkflow{messageIDs: map[string]bool{}},
		jobInfo: jobInfo{
			Seq: uint64(len(m.jobs) + 1), ID: r.Header(hdrID), Tenant: r.Header(hdrTenant), Key: r.Header(hdrKey),
			Priority: PriorityNormal, Published: m.now, Data: r.Args, Size: len(r.Args),
		},
	}
	if token := m.client.tenantTokens[r.Queue]; token > 0 && r.tenantInSubject {
		job.Tenant = strings.Split(r.subject, ".")[token-1]
		job.headers = job.headers.with(hdrTenant, job.Tenant)
	}
	if priority, err := strconv.Atoi(r.Header(hdrPriority)); err == nil {
		job.Priority = Priority(priority)
	} else if parent, _ := strconv.Atoi(r.Header(hdrParent)); parent > 0 && len(m.jobs[parent-1].lines) > 0 {
		job.Priority = m.jobs[parent-1].Priority
	}
	job.MaxAttempts, _ = strconv.Atoi(r.Header(hdrMaxAttempts))
	if job.Due, _ = time.Parse(time.RFC3339, r.Header(hdrDeliverAt)); r.Header(hdrDelay) != "" {
		m.delay(job, r.Header(hdrDelay))
	}
	return job
}

// delay sets when a job is due. A job that waits forever is held by time, without being due.
func (m *memory) delay(job *memoryJob, text string) {
	if job.Due, job.HeldBy = m.now.Add(parseDuration(text)), ""; text == "forever" {
		job.Due, job.HeldBy = time.Time{}, "time"
	}
}

// original returns the job of which job is a duplicate, or nil. It cancels a job that job replaces.
func (m *memory) original(job *memoryJob) *memoryJob {
	if other := m.find(job.queue, &apiRequest{ID: job.ID, Tenant: job.Tenant}); other != nil &&
		(job.headers.get(hdrReuseID) == "" || !other.ended() || other.State == stateDone) {
		return other
	}
	unique := job.headers.get(hdrUnique)
	if unique == "" {
		return nil
	}
	for _, other := range m.open {
		if other.queue == job.queue && other.task == job.task && other.Tenant == job.Tenant &&
			other.headers.get(hdrUnique) == unique {
			if job.headers.get(hdrReplace) == "" {
				return other
			}
			m.end(other, stateCancelled, "replaced")
			break
		}
	}
	return nil
}

func (m *memory) find(queue string, request *apiRequest) *memoryJob {
	if request.Seq == 0 && request.ID == "" {
		return nil
	}
	for _, job := range slices.Backward(m.jobs) {
		named := request.Seq == 0 && job.ID == request.ID && job.Tenant == request.Tenant
		if job.queue == queue && (named || job.Seq == request.Seq) {
			return job
		}
	}
	return nil
}

func (m *memory) end(job *memoryJob, state, reason string) {
	if !job.ended() {
		job.State, job.Reason, job.Ended, job.HeldBy = state, reason, m.now, ""
		m.open = slices.DeleteFunc(slices.Clone(m.open), (*memoryJob).ended)
		if m.wakeWorkflows(); job.onFailure != nil && job.failed == nil && state != stateDone && reason != "replaced" {
			m.enqueueFailureTask(job)
		}
	}
}

// members returns the members of the batches that a job waits for.
func (m *memory) members(job *memoryJob) []member {
	var members []member
	for _, batch := range job.after {
		members = append(members, m.batches[batchName{job.queue, job.Tenant, batch}]...)
	}
	return members
}

// describe returns the info of a job, with the state of one that waits.
func (m *memory) describe(job *memoryJob) *jobInfo {
	info := job.jobInfo
	switch {
	case info.State != "":
	case job.Key != "" && slices.ContainsFunc(m.open, func(other *memoryJob) bool {
		return other.Seq < job.Seq && other.queue == job.queue && other.Tenant == job.Tenant && other.Key == job.Key
	}):
		info.State, info.HeldBy = "blocked", "key"
	case slices.ContainsFunc(m.members(job), func(other member) bool { return !other.ended() }),
		slices.ContainsFunc(job.waits, func(w waitSpec) bool { return w.Batch != "" }):
		info.State, info.HeldBy = "waiting", "batch"
	case job.signal != "", slices.ContainsFunc(job.waits, func(w waitSpec) bool { return len(w.Signals)+len(w.Topics) > 0 }):
		info.State, info.HeldBy = "delayed", "signal"
	case job.HeldBy != "" || job.Due.After(m.now):
		info.State, info.HeldBy = "delayed", "time"
	default:
		info.State = "ready"
	}
	return &info
}

// next returns the job that runs next, or nil.
func (m *memory) next(handlers map[string]map[string]*Handler) *memoryJob {
	var best *memoryJob
	for _, job := range m.open {
		better := best == nil ||
			cmp.Or(later(job.Due, m.now).Compare(later(best.Due, m.now)), cmp.Compare(best.Priority, job.Priority)) < 0
		if !better || job.HeldBy != "" || !job.runsWith(handlers[job.queue][job.task]) {
			continue
		}
		if state := m.describe(job).State; state != "ready" && state != "delayed" && job.waits == nil {
			continue
		}
		if !job.suspended && job.headers.get(hdrOnFailure) != "run" &&
			slices.ContainsFunc(m.members(job), func(other member) bool { return other.State != stateDone }) {
			m.end(job, stateDead, "dependency")
			return m.next(handlers)
		}
		best = job
	}
	return best
}

// start begins the next run, or returns nil. Unless end is zero, time passes only until then.
func (m *memory) start(ctx context.Context, handlers map[string]map[string]*Handler, end time.Time) *memoryRun {
	m.mu.Lock()
	defer m.mu.Unlock()
	stored := m.next(handlers)
	if stored == nil || !end.IsZero() && stored.Due.After(end) {
		m.now = later(m.now, end)
		return nil
	}
	m.now = later(m.now, stored.Due)
	stored.State, stored.Started, stored.Due, stored.signal = "running", m.now, time.Time{}, ""
	handler := handlers[stored.queue][stored.task]
	stored.waits, stored.onFailure = nil, handler.task.onFailure
	stored.Attempts++
	stored.runs++
	lines := append(slices.Clone(stored.headers),
		header{hdrCheckpoint, base64.StdEncoding.EncodeToString(stored.Checkpoint)}, header{hdrProgress, stored.Progress})
	if len(stored.lines) > 0 {
		lines = append(lines, header{hdrJournal, strconv.Itoa(len(stored.lines))})
	}
	run := &memoryRun{memory: m, stored: stored, number: stored.runs, began: time.Now()}
	run.job = &Job{
		Queue: stored.queue, Task: stored.task, Seq: stored.Seq, Attempt: stored.Attempts, Enqueued: stored.Published,
		Args: slices.Clone(stored.Data), client: m.client, owner: run, headers: string(lines.appendLines(nil)),
		ackSubject: strconv.FormatUint(stored.Seq, 10), Failure: parseFailure(lines.get(hdrFailure)),
	}
	run.job.begin(ctx, handler, run.began)
	return run
}

// A memoryRun owns one run of a job in a test client.
type memoryRun struct {
	*memory

	stored *memoryJob
	job    *Job
	number int
	began  time.Time // by the real clock
	err    error
}

func (r *memoryRun) warn(job *Job, err error) {
	r.client.log().Warn("holdfast: workflow problem", "task", job.Task, "seq", job.Seq, "error", err)
}

func (*memoryRun) draining() bool { return false }

func (r *memoryRun) report(job *Job, err error) {
	r.err = cmp.Or(r.err, fmt.Errorf("job %d of task %s: %w", job.Seq, job.Task, err))
}

func (r *memoryRun) send(sent *reply) {
	r.mu.Lock()
	sent.answer = r.applyToWorkflow(sent)
	r.mu.Unlock()
	sent.done(sent)
}

// apply changes the job as a reply says, and returns the answer.
func (r *memoryRun) apply(sent *reply) string {
	job := r.stored
	if text := sent.headers.get(hdrCheckpoint); text != "" {
		job.Checkpoint, _ = base64.StdEncoding.DecodeString(text)
	}
	verb, text, _ := strings.Cut(sent.body, " ")
	switch verb {
	case "+WPI":
		return ""
	case "+ACK":
		job.Result = []byte(text)
		r.end(job, stateDone, "")
		return ""
	case "-NAK", "+TERM":
		reason := strings.ToLower(verb[1:])
		job.State, job.Errors = "", append(job.Errors, attemptError{reason, text})
		if r.delay(job, sent.headers.get(hdrRetryAfter)); verb == "+TERM" || job.Attempts-job.forgiven == job.MaxAttempts {
			r.end(job, stateDead, reason)
		}
		return ""
	case "+SIGNAL":
		name, timeout, _ := strings.Cut(text, " ")
		if i := job.findSignal(name); i >= 0 {
			return answerValue + " " + string(job.inbox[i].Value)
		} else if timeout == "0s" {
			return answerNoSignal
		}
		job.signal = name
		r.delay(job, timeout)
	case "+WAIT":
		job.after, job.suspended = []string{text}, true
	default:
		r.delay(job, text)
	}
	job.State = ""
	job.Attempts--
	return ""
}

func (m *memory) call(_ context.Context, verb, queue string, request *apiRequest, reply any) error {
	m.mu.Lock()
	defer m.mu.Unlock()
	var answer any
	switch verb {
	case "DECLARE":
		answer = queueInfo{Subjects: []string{">"}, TenantToken: request.TenantToken, History: true}
	case "SCHEDULE":
	case "RESULTS":
		answer = m.results(batchName{queue, request.Tenant, request.Batch})
	default:
		job := m.find(queue, request)
		if job == nil {
			return fmt.Errorf("%w in queue %s", ErrUnknownJob, queue)
		}
		var err error
		if answer, err = m.control(verb, job, request); err != nil {
			return err
		}
	}
	data, err := json.Marshal(answer)
	if err != nil || reply == nil {
		return err
	}
	return json.Unmarshal(data, reply)
}

func (m *memory) results(batch batchName) resultsPage {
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

func (m *memory) control(verb string, job *memoryJob, request *apiRequest) (answer any, err error) {
	switch {
	case verb == "INFO" && request.Wait != "" && !job.ended():
		err = errors.New("holdfast: the job has not ended; call Drain with its handler before Result")
	case verb == "INFO":
		info := m.describe(job)
		job.addToInfo(info)
		answer = info
	case verb == "CANCEL":
		m.cancel(job)
	case job.ended():
		err = fmt.Errorf("%w: job %d has ended", ErrRejected, job.Seq)
	case verb == "RUN":
		if first := job.firstDeadline(); first.Until != 0 {
			job.appendLine(m.now, (&journalEntry{Kind: kindWake, Name: first.Name, Until: m.now.UnixMilli()}).format())
		} else if job.waits != nil {
			return nil, fmt.Errorf("%w: job %d waits without a deadline; signal or cancel it", ErrRejected, job.Seq)
		}
		job.after = nil
		m.makeReady(job)
	default:
		if answer = (signalReply{job.store(m.now, request)}); job.findSignal(job.signal) >= 0 {
			m.makeReady(job)
		}
		m.wakeWorkflows()
	}
	return answer, err
}

func (m *memory) cancel(job *memoryJob) {
	m.end(job, stateCancelled, "")
	for _, other := range m.open {
		if other.headers.get(hdrParent) == strconv.FormatUint(job.Seq, 10) {
			m.cancel(other)
		}
	}
}
