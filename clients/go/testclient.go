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
// priorities, keys and fan-outs. Time is skipped: when no job is ready, the one that is due first runs. Schedules never
// fire, and TTLs, timeouts and size limits are not enforced.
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
// It stops at the first error of a handler, and returns it. Another call retries that job, if it has attempts left.
func (c *TestClient) Drain(ctx context.Context, handlers ...Handler) error {
	queues, err := indexHandlers(handlers)
	for err == nil {
		run := c.memory.start(ctx, queues)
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
			jobs = append(jobs, typedInfo[A, R](c.memory.describe(job)))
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

	queue, task string
	headers     headers
	after       []string // the batches that it waits for
	suspended   bool     // so after is from Map, and it runs whatever becomes of the members
	signal      string   // that it waits for
	signals     map[string][]byte
	runs        int
}

func (j *memoryJob) ended() bool { return j.State != "" && j.State != "running" }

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
		signals: map[string][]byte{},
		jobInfo: jobInfo{
			Seq: uint64(len(m.jobs) + 1), ID: r.Header(hdrID), Tenant: r.Header(hdrTenant), Key: r.Header(hdrKey),
			Priority: PriorityNormal, Published: m.now, Data: r.Args, Size: len(r.Args),
		},
	}
	if token := m.client.tenantTokens[r.Queue]; token > 0 {
		job.Tenant = strings.Split(r.subject, ".")[token-1]
		job.headers = job.headers.with(hdrTenant, job.Tenant)
	}
	if priority, err := strconv.Atoi(r.Header(hdrPriority)); err == nil {
		job.Priority = Priority(priority)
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
	case slices.ContainsFunc(m.members(job), func(other member) bool { return !other.ended() }):
		info.State, info.HeldBy = "waiting", "batch"
	case job.signal != "":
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
		if !better || job.HeldBy != "" || handlers[job.queue][job.task] == nil {
			continue
		}
		if state := m.describe(job).State; state != "ready" && state != "delayed" {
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

// start begins the next run, or returns nil.
func (m *memory) start(ctx context.Context, handlers map[string]map[string]*Handler) *memoryRun {
	m.mu.Lock()
	defer m.mu.Unlock()
	stored := m.next(handlers)
	if stored == nil {
		return nil
	}
	m.now = later(m.now, stored.Due)
	stored.State, stored.Started, stored.Due, stored.signal = "running", m.now, time.Time{}, ""
	stored.Attempts++
	stored.runs++
	lines := append(slices.Clone(stored.headers),
		header{hdrCheckpoint, base64.StdEncoding.EncodeToString(stored.Checkpoint)}, header{hdrProgress, stored.Progress})
	run := &memoryRun{memory: m, stored: stored}
	run.job = &Job{
		Queue: stored.queue, Task: stored.task, Seq: stored.Seq, Attempt: stored.Attempts, Enqueued: stored.Published,
		Args: slices.Clone(stored.Data), client: m.client, owner: run, headers: string(lines.appendLines(nil)),
		ackSubject: strconv.FormatUint(stored.Seq, 10),
	}
	run.job.begin(ctx, handlers[stored.queue][stored.task], time.Now())
	return run
}

// A memoryRun owns one run of a job in a test client.
type memoryRun struct {
	*memory

	stored *memoryJob
	job    *Job
	err    error
}

func (r *memoryRun) report(job *Job, err error) {
	r.err = cmp.Or(r.err, fmt.Errorf("job %d of task %s: %w", job.Seq, job.Task, err))
}

func (r *memoryRun) send(sent *reply) {
	r.mu.Lock()
	sent.answer = r.apply(sent)
	r.mu.Unlock()
	sent.done(sent)
}

// apply changes the job as a reply says, and returns the answer.
func (r *memoryRun) apply(sent *reply) string {
	job := r.stored
	if job.ended() {
		return answerCancelled
	}
	if text := sent.headers.get(hdrCheckpoint); text != "" {
		job.Checkpoint, _ = base64.StdEncoding.DecodeString(text)
	}
	job.Progress = sent.job.Progress()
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
		if r.delay(job, sent.headers.get(hdrRetryAfter)); verb == "+TERM" || job.Attempts == job.MaxAttempts {
			r.end(job, stateDead, reason)
		}
		return ""
	case "+SIGNAL":
		name, timeout, _ := strings.Cut(text, " ")
		if value, sent := job.signals[name]; sent {
			return answerValue + " " + string(value)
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
		if err := m.control(verb, job, request); err != nil {
			return err
		}
		answer = m.describe(job)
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

func (m *memory) control(verb string, job *memoryJob, request *apiRequest) error {
	switch {
	case verb == "INFO" && request.Wait != "" && !job.ended():
		return errors.New("holdfast: the job has not ended; call Drain with its handler before Result")
	case verb == "INFO":
	case verb == "CANCEL":
		m.cancel(job)
	case job.ended():
		return fmt.Errorf("%w: job %d has ended", ErrRejected, job.Seq)
	case verb == "RUN":
		job.after, job.signal = nil, ""
		m.delay(job, "0s")
	case job.signals[request.Name] == nil:
		if job.signals[request.Name] = request.Value; job.signal == request.Name {
			job.signal = ""
			m.delay(job, "0s")
		}
	}
	return nil
}

func (m *memory) cancel(job *memoryJob) {
	m.end(job, stateCancelled, "")
	for _, other := range m.open {
		if other.headers.get(hdrParent) == strconv.FormatUint(job.Seq, 10) {
			m.cancel(other)
		}
	}
}
