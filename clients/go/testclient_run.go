package holdfast

import (
	"cmp"
	"context"
	"encoding/base64"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/holdfast-mq/holdfast/clients/go/loop"
)

// nextJob returns the job that runs next, or nil: the one that is due first, and among those the one with the highest
// priority. On the way, it puts off jobs of a newer version, and ends jobs whose dependencies have failed.
func (m *memory) nextJob(handlers map[string]map[string]*Handler) *memoryJob {
	var best *memoryJob
	rank := m.effectivePriorities()
	for _, job := range m.open {
		better := best == nil ||
			cmp.Or(m.startTime(job).Compare(m.startTime(best)), cmp.Compare(rank(best), rank(job))) < 0
		paused := m.paused[job.queue] || m.tenants[job.tenantName()].Paused
		if !better || job.HeldBy != "" || paused || !job.runsWith(handlers[job.queue][job.task]) {
			continue
		}
		if state := m.describeJob(job).State; state != "ready" && state != "delayed" && job.waits == nil {
			continue
		}
		if code := handlers[job.queue][job.task].options.version; job.version > code {
			job.HeldBy = "version"
			job.putOff = fmt.Sprintf("it has version %d, and the code %d", job.version, code)
			continue
		}
		if job.headers.get(hdrOnFailure) != "run" &&
			slices.ContainsFunc(m.awaitedMembers(job), func(other member) bool { return other.State != stateDone }) {
			m.endJob(job, stateDead, "dependency")
			return m.nextJob(handlers)
		}
		best = job
	}
	return best
}

// startTime returns the earliest time at which a job is due and not held.
func (m *memory) startTime(job *memoryJob) time.Time {
	return laterOf(m.now, laterOf(job.Due, m.holds.until(job)))
}

// effectivePriorities returns a function that gives the priority at which a job runs. A job with a key inherits the highest
// priority of the jobs that have the same key.
func (m *memory) effectivePriorities() func(*memoryJob) Priority {
	highest := map[[3]string]Priority{}
	for _, job := range m.open {
		if key := [3]string{job.queue, job.Tenant, job.Key}; job.Key != "" {
			highest[key] = max(highest[key], job.Priority)
		}
	}
	return func(job *memoryJob) Priority {
		return max(job.Priority, highest[[3]string{job.queue, job.Tenant, job.Key}])
	}
}

// fireTimer expires one job or fires one schedule, whichever is earlier, and reports whether it did. It considers only
// events up to the time end, and up to when the job next is due. next may be nil. No schedule fires if end is zero.
func (m *memory) fireTimer(next *memoryJob, end time.Time) bool {
	until := end
	if next != nil && (end.IsZero() || m.startTime(next).Before(end)) {
		until = m.startTime(next)
	}
	var expired *memoryJob
	for _, job := range m.open {
		if !job.expires.IsZero() && (until.IsZero() || !job.expires.After(until)) {
			expired, until = job, job.expires
		}
	}
	switch schedule := m.schedules.firstUntil(until); {
	case schedule != nil && !end.IsZero() && (expired == nil || schedule.next.Before(until)):
		m.now = laterOf(m.now, schedule.next)
		m.schedules.fire(schedule, m.now, m.storeFiring)
	case expired != nil:
		m.now = laterOf(m.now, until)
		m.cancelForGood(expired, "expired")
	default:
		return false
	}
	return true
}

// startRun advances the virtual time to the next job and begins its run, or returns nil. Time stops at end, unless that
// is zero.
func (m *memory) startRun(ctx context.Context, handlers map[string]map[string]*Handler, end time.Time) *memoryRun {
	m.mu.Lock()
	defer m.mu.Unlock()
	stored := m.nextJob(handlers)
	for m.schedules.fireLate(m.storeFiring) || m.fireTimer(stored, end) {
		stored = m.nextJob(handlers)
	}
	if stored == nil || (!end.IsZero() && laterOf(stored.Due, m.holds.until(stored)).After(end)) {
		m.now = laterOf(m.now, end)
		return nil
	}
	m.now = m.startTime(stored)
	stored.State = "running"
	stored.Started = m.now
	stored.Due = time.Time{}
	handler := handlers[stored.queue][stored.task]
	stored.waits, stored.onFailure = nil, handler.task.onFailure
	stored.Attempts++
	stored.runs++
	stored.started = true
	lines := append(slices.Concat(stored.headers, stored.declared), header{loop.HeaderProgress, stored.Progress})
	if stored.ID == "" {
		lines = append(lines, header{hdrAlias, stored.idOrDefault()})
	}
	if len(stored.lines) > 0 {
		lines = append(lines, header{hdrJournal, strconv.Itoa(len(stored.lines))},
			header{hdrVersion, strconv.Itoa(stored.version)})
	}
	run := &memoryRun{memory: m, stored: stored, number: stored.runs, began: time.Now()}
	run.job = &Job{
		Queue: stored.queue, Task: stored.task, Seq: stored.Seq, Attempt: stored.Attempts, Enqueued: stored.Published,
		Args: slices.Clone(stored.Data), client: m.client, owner: run, headers: string(lines.appendLines(nil)),
		queueAttempts: testAttempts,
	}
	delivery := loop.Delivery{AckSubject: strconv.FormatUint(stored.Seq, 10), Headers: run.job.headers}
	run.job.lease.Attach(delivery, leasedJob{run.job})
	run.job.lease.Sender = run
	run.job.readFailure()
	run.job.prepareRun(ctx, handler, run.began)
	stored.stop = run.job.lease.Stop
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

// execute runs the handler, and returns its error if the job is dead.
func (r *memoryRun) execute() error {
	deadline, _ := r.job.lease.Context().Deadline()
	defer time.AfterFunc(time.Until(deadline), func() { r.job.lease.Stop(loop.ErrTimeout) }).Stop()
	r.job.run()
	r.mu.Lock()
	defer r.mu.Unlock()
	if refusal := r.job.refusal.Load(); refusal != nil {
		return invalidf("job %d: %s", r.job.Seq, refusal.Error())
	}
	if r.stored.State != stateDead {
		return nil
	}
	return r.err
}

func (r *memoryRun) warn(job *Job, err error) {
	if errors.As(err, new(needsWorkflowError)) { // execute returns it
		return
	}
	masked := job.secrets().maskError(err)
	r.client.log().Warn("holdfast: workflow problem", "task", job.Task, "seq", job.Seq, "error", masked)
}

func (*memoryRun) draining() bool { return false }

func (r *memoryRun) report(job *Job, err error) {
	r.err = cmp.Or(r.err, fmt.Errorf("job %d of task %s: %w", job.Seq, job.Task, err))
}

func (r *memoryRun) Send(sent *loop.Reply) {
	r.mu.Lock()
	sent.Answer = ""
	if hold := sent.Header(loop.HeaderHold); hold != "" {
		r.holds.add(r.stored, hold, r.now, r.limits[r.stored.queue])
	}
	sent.Answer = r.checkReplySize(sent)
	if sent.Answer == "" {
		sent.Answer = r.applyToWorkflow(sent)
	}
	if r.stored.State == "" && r.stored.isInLastRun() {
		r.endJob(r.stored, stateCancelled, "replaced")
	}
	r.mu.Unlock()
	sent.Done(sent)
}

// applyOutput stores the lines of a reply, unless it is a flush that arrives after the end of its run.
func (r *memoryRun) applyOutput(sent *loop.Reply) {
	if job := r.stored; job.runs == r.number && (job.State == "running" || job.State == stateCancelled) {
		job.output.cancelled = job.State == stateCancelled
		job.output.apply(sent, r.number)
	}
}

// applyReply changes the job as the server would for a worker's reply, and returns the server's answer.
func (r *memoryRun) applyReply(sent *loop.Reply) string {
	job := r.stored
	verb, text, _ := strings.Cut(sent.Body, " ")
	switch verb {
	case "+WPI":
		return ""
	case "+ACK":
		if job.isDigest && job.countUnread() != nil {
			job.keepsWork = true
			r.err = errors.New("unread messages: the job was enqueued with messages, but its handler is not a workflow")
			r.failAttempt(attemptError{Reason: "term", Text: r.err.Error()}, "")
			return ""
		}
		job.Result = []byte(text)
		r.endJob(job, stateDone, "")
		return ""
	case "-NAK", "+TERM":
		fields, _ := base64.StdEncoding.DecodeString(sent.Header(hdrErrorFields))
		job.keepsWork = sent.Header(hdrNoFailureJob) != ""
		failure, delay := attemptError{strings.ToLower(verb[1:]), text, fields}, sent.Header(hdrRetryAfter)
		if sent.Header(hdrHeld) != "" && !errors.Is(r.job.lease.Cause(), loop.ErrTimeout) {
			r.holdRun(failure, delay)
		} else {
			r.failAttempt(failure, delay)
		}
		return ""
	default:
		r.setDelay(job, text)
		if job.Due.After(r.now) {
			job.held = nil
		}
		job.putOff = sent.Header(hdrUnreadable)
		if job.putOff != "" {
			job.Due, job.HeldBy = r.now, "unreadable"
		}
	}
	job.State = ""
	job.Attempts--
	return ""
}

// holdRun is failAttempt for a run that uses no attempt.
func (r *memoryRun) holdRun(failure attemptError, delay string) {
	job, policy := r.stored, r.stored.policy()
	job.State = ""
	job.Errors = append(job.Errors, failure)
	job.output.voidOpenScopes()
	job.held = append(job.held, r.now)
	if len(job.held) >= policy.Attempts && r.now.Sub(job.held[0]) >= maxHeldTime && !job.isInLastRun() {
		r.endJob(job, stateDead, failure.Reason)
		return
	}
	job.Attempts--
	if delay != "" {
		delay = longestHeldWait(parseDuration(delay), len(job.held)).String()
	}
	doublings := min(job.Attempts-job.attemptsAtProgress+len(job.held)-1, 27)
	r.setDelay(job, cmp.Or(delay, fmt.Sprint(min(policy.Base<<doublings, policy.Max), "ms")))
}

// failAttempt records a failed attempt, and schedules the retry or ends the job. delay is that of [RetryAfter], or "".
func (r *memoryRun) failAttempt(failure attemptError, delay string) {
	job := r.stored
	if errors.Is(r.job.lease.Cause(), loop.ErrTimeout) {
		failure.Reason = "timeout"
	}
	job.State = ""
	job.Errors = append(job.Errors, failure)
	job.output.voidOpenScopes()
	policy, failures := job.policy(), job.Attempts-job.attemptsAtProgress
	if delay == "" {
		delay = fmt.Sprint(min(policy.Base<<min(failures-1, 27), policy.Max), "ms") // more doublings could overflow
	}
	r.setDelay(job, delay)
	if dies := failure.Reason == "term" || failures >= policy.Attempts; dies && !job.isInLastRun() {
		r.endJob(job, stateDead, failure.Reason)
	}
}

func (j *memoryJob) idOrDefault() string { return cmp.Or(j.ID, fmt.Sprintf("job-%d-test", j.Seq)) }

func laterOf(a, b time.Time) time.Time {
	if a.After(b) {
		return a
	}
	return b
}
