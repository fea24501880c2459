package holdfast

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/nats-io/nats.go"

	"github.com/holdfast-mq/holdfast/clients/go/transport"
	"github.com/holdfast-mq/holdfast/clients/go/wire"
)

const (
	// pullExpiry bounds the time until an idle worker notices that no server serves its pulls. After that it uses
	// probeExpiry, so that it notices the recovery soon.
	pullExpiry  = 10 * time.Second
	probeExpiry = time.Second
	// pullMargin is how long after its expiry a pull without a status counts as lost.
	pullMargin = 2 * time.Second
	// rejectedPause is the pause after a pull that the server has rejected, and the minimum between two declarations.
	rejectedPause = time.Second
	// spareReplies is how many replies, beyond two for each slot, may be unanswered before pulling stops.
	spareReplies = 1000
	// A job whose task has no handler is put off by unknownSnooze, until the task has been unknown for unknownLimit.
	unknownSnooze = "+SNOOZE 15s"
	unknownLimit  = time.Hour
	maxUnknown    = 10_000
)

// processID identifies this process in pulls, so that the server knows which jobs of different queues one crash ends.
var processID = rand.Uint64N(1 << 53) //nolint:gochecknoglobals,gosec // one for all clients, and no secret

// A pull is an open request for jobs.
type pull struct {
	inbox     string
	remaining int
	overdue   time.Time
	ahead     bool // its jobs may wait for a slot
	// flush is a ping that is sent once the pull is overdue. Until it is answered, deliveries may still be in flight.
	flush *transport.Ping
}

type pullRequest struct {
	Batch     int            `json:"batch"`
	Expires   time.Duration  `json:"expires"`
	Coalesce  bool           `json:"holdfast_coalesce"`
	Worker    string         `json:"holdfast_worker"`
	Process   uint64         `json:"holdfast_process"`
	MaxBytes  int            `json:"max_bytes,omitempty"`
	Workflows bool           `json:"holdfast_workflows,omitempty"`
	Ahead     bool           `json:"holdfast_ahead,omitempty"`
	Attempts  int            `json:"holdfast_max_attempts,omitempty"`
	Versions  map[string]int `json:"holdfast_versions,omitempty"`
}

// keepPulling asks for as many jobs as there are free slots, until ctx ends or the worker cannot continue.
func (w *worker) keepPulling(ctx context.Context) error {
	ticker := time.NewTicker(tick)
	defer ticker.Stop()
	earlier := w.conn.LastError()
	reconnects := w.conn.Stats().Reconnects
	declared := time.Now()
	for ctx.Err() == nil {
		err := w.conn.CheckReady()
		if now := w.conn.Stats().Reconnects; err != nil || now != reconnects {
			reconnects = now
			w.dropPulls()
		}
		if err == nil && time.Since(declared) >= rejectedPause && w.needsRedeclare.Swap(false) {
			err = w.redeclare(ctx)
			declared = time.Now()
		}
		if err == nil {
			err = w.sendPulls()
		}
		if err != nil && !errors.Is(err, transport.ErrTemporary) && ctx.Err() == nil {
			return err
		}
		select {
		case <-w.wake:
			w.awaitQuickHandlers()
		case <-ticker.C:
			w.dropLostPulls()
			if err := w.conn.CheckDenied(w.pullSubject(), w.inbox, earlier); err != nil {
				return err
			}
		case <-ctx.Done():
		}
	}
	return nil
}

// awaitQuickHandlers lets the handlers that return at once free their slots, so that the next pull asks for more jobs. A
// pull that leases ahead needs no free slot, and the server prepares its jobs while the handlers run.
func (w *worker) awaitQuickHandlers() {
	w.mu.Lock()
	extra := w.extraSlots(time.Now())
	w.mu.Unlock()
	if extra == 0 {
		w.starting.Wait()
	}
}

// redeclare restores a deleted queue or consumer, and reads its settings again.
func (w *worker) redeclare(ctx context.Context) error {
	err := w.declareQueue(ctx)
	switch {
	case ctx.Err() != nil, !errors.Is(err, ErrUnconfirmed) && !errors.Is(err, ErrRejected):
		w.health.declaration.set(nil)
		return err
	case errors.Is(err, ErrRejected):
		w.health.declaration.set(fmt.Errorf("declaring the queue: %w", err))
	default:
		w.health.declaration.set(fmt.Errorf("%w: %w", errNoLeader, err))
	}
	w.needsRedeclare.Store(true)
	return nil
}

func (w *worker) pullSubject() string {
	return w.conn.API + "CONSUMER.MSG.NEXT." + w.client.storedName(w.queue) + "." + w.info.Load().Consumer
}

// sendPulls sends the pulls that are due.
func (w *worker) sendPulls() error {
	w.pullMu.Lock()
	defer w.pullMu.Unlock()
	for {
		request, inbox := w.openPull()
		if request.Batch == 0 {
			return nil
		}
		body, err := json.Marshal(request)
		if err == nil {
			err = w.conn.PublishRequest(w.pullSubject(), inbox, body)
		}
		if err != nil {
			w.dropPulls()
			return fmt.Errorf("%w: %w", transport.ErrTemporary, err)
		}
	}
}

// openPull records a new pull and returns its request, whose Batch is 0 if no pull is due. A pull is due once the free slots
// that no open pull covers are at least as many as the open pulls still ask for. This keeps the number of open pulls low.
//
// The job of an ordinary pull must find a free slot, so a pull that leases ahead waits until no ordinary pull is open.
func (w *worker) openPull() (request pullRequest, inbox string) {
	w.mu.Lock()
	defer w.mu.Unlock()
	now, asked := time.Now(), 0
	extra := w.extraSlots(now)
	for _, p := range w.pulls {
		if extra > 0 && !p.ahead {
			return request, ""
		}
		asked += p.remaining
	}
	uncovered := w.freeSlots() + extra - len(w.ahead.held) - asked
	if uncovered < max(asked, 1) || now.Before(w.pausedUntil) || w.unanswered.Load() > int64(2*w.slots()+spareReplies) {
		return request, ""
	}
	if _, bytes := w.replyBacklog(); bytes > 2*w.conn.WindowSize() {
		return request, ""
	}
	info, expiry := w.info.Load(), pullExpiry
	if w.health.pulls.isSet() {
		expiry = probeExpiry
	}
	batch := atMost(uncovered, info.MaxBatch)
	request = pullRequest{
		Batch: batch, Expires: atMost(expiry, info.MaxExpires), MaxBytes: w.budget.limit(batch, now), Coalesce: true,
		Worker: w.Name, Process: processID, Workflows: true, Attempts: info.MaxAttempts, Versions: w.versions,
		Ahead: extra > 0,
	}
	w.pullCount++
	inbox = w.inbox + strconv.Itoa(w.pullCount)
	w.pulls = append(w.pulls, pull{
		inbox: inbox, remaining: request.Batch, overdue: now.Add(request.Expires + pullMargin), ahead: request.Ahead,
	})
	return request, inbox
}

// takesJobs reports whether the worker may start jobs. The caller holds w.mu.
func (w *worker) takesJobs() bool { return !w.closing && !w.health.abandoned.isSet() }

// freeSlots returns how many more jobs the worker starts. The caller holds w.mu.
func (w *worker) freeSlots() int {
	if !w.takesJobs() {
		return 0
	}
	return w.slots() - len(w.running)
}

// dropLostPulls forgets the pulls that have expired without a status.
func (w *worker) dropLostPulls() {
	w.mu.Lock()
	defer w.mu.Unlock()
	open := len(w.pulls)
	w.pulls = slices.DeleteFunc(w.pulls, func(p pull) bool { return p.flush != nil && isClosed(p.flush.Done) })
	if len(w.pulls) < open {
		w.needsRedeclare.Store(true)
		w.health.pulls.setAfter(leaderlessAfter, errNoLeader)
	}
	if w.freeSlots() <= 0 { // no pull will show a recovery
		w.health.pulls.set(nil)
	}
	for i, p := range w.pulls {
		if p.flush == nil && time.Now().After(p.overdue) {
			w.pulls[i].flush = w.conn.Ping()
		}
	}
}

// atMost applies a limit, which is 0 if there is none.
func atMost[T int | time.Duration](value, limit T) T {
	if limit > 0 {
		return min(value, limit)
	}
	return value
}

func (w *worker) dropPulls() {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.pulls = nil
	w.health.pulls.set(nil) // the connection explains their failure
}

// handleMessage handles a message in the worker's inbox: a single job, a coalesced delivery, or the status of a pull.
func (w *worker) handleMessage(m *nats.Msg) {
	switch {
	case m.Reply != "":
		var lines headers
		for name, values := range m.Header {
			for _, value := range values {
				lines = append(lines, header{name, value})
			}
		}
		w.acceptJobs("", []*Job{w.newJob(m.Subject, m.Reply, string(lines.appendLines(nil)), m.Data)})
	case m.Header.Get(hdrJobs) != "":
		count, _ := strconv.Atoi(m.Header.Get(hdrJobs))
		fields := wire.SplitFields(m.Data, 4*count)
		if fields == nil {
			w.report(nil, errors.New("a delivery is malformed; its jobs return when their leases end"))
			w.endPull(m.Subject, "")
			return
		}
		jobs := make([]*Job, 0, count)
		subject := ""
		for f := range slices.Chunk(fields, 4) { // the subject, the ack subject, the headers and the payload
			if subject != string(f[0]) { // most jobs of a delivery share it
				subject = string(f[0])
			}
			jobs = append(jobs, w.newJob(subject, string(f[1]), string(f[2]), f[3]))
		}
		w.acceptJobs(m.Subject, jobs)
	default:
		text := transport.StatusText(m)
		w.mu.Lock()
		if w.budget.noteStatus(m) {
			text = ""
		} else if text == statusNoJobsAhead {
			w.ahead.pause()
		}
		w.mu.Unlock()
		w.endPull(m.Subject, text)
	}
}

// newJob reads a delivery. An ack subject ends with the attempt, the sequence, the consumer's sequence, the time
// and a count.
func (w *worker) newJob(subject, ackSubject, headers string, payload []byte) *Job {
	var numbers [5]uint64
	prefix := ackSubject
	for i := len(numbers) - 1; i >= 0; i-- {
		dot := strings.LastIndexByte(prefix, '.')
		numbers[i], _ = strconv.ParseUint(prefix[dot+1:], 10, 64)
		prefix = prefix[:max(dot, 0)]
	}
	info := w.info.Load()
	job := &Job{
		Queue: w.queue, Task: taskOf(subject, info.TenantToken), Attempt: int(numbers[0]), Seq: numbers[1],
		Enqueued: time.Unix(0, int64(numbers[3])), Args: payload, queueAttempts: info.MaxAttempts,
		client: w.client, owner: w, ackSubject: ackSubject, headers: headers, lacksHistory: !info.History,
	}
	job.lease.replies, job.lease.backlog = w.replyLane(prefix), numbers[4]
	return job
}

// acceptJobs starts or holds the jobs of a delivery, and returns those that have no slot or no handler.
func (w *worker) acceptJobs(inbox string, jobs []*Job) {
	now := time.Now()
	for _, job := range jobs {
		if handler := job.findHandler(w.handlers); handler != nil {
			job.prepareRun(w.baseCtx, handler, now)
			job.lease.sent, job.lease.renewed = now, now
		}
	}
	w.mu.Lock()
	w.health.pulls.set(nil)
	w.budget.noteDelivery(jobs, now)
	jobs = w.assignSlots(jobs, w.deductFromPulls(inbox, len(jobs)))
	full := w.freeSlots() <= 0
	w.mu.Unlock()
	for _, job := range jobs {
		switch {
		case job.lease.hasSlot:
			w.dispatchJob(job)
		case job.handler != nil:
			job.returnUnstarted("+SNOOZE 0s")
		default:
			w.snoozeUnknownTask(job)
		}
	}
	if !full || !w.hasFewSlots() {
		w.signalWake()
	}
}

// assignSlots gives the free slots to jobs, and holds the others if their pull leases ahead. It returns the jobs that it
// does not hold. The caller holds w.mu.
func (w *worker) assignSlots(jobs []*Job, from pull) []*Job {
	before, free := len(w.running), w.freeSlots()
	mayHold := from.ahead && w.takesJobs()
	jobs = slices.DeleteFunc(jobs, func(job *Job) (held bool) {
		switch {
		case job.handler == nil:
		case free > 0:
			free--
			w.running[job] = struct{}{}
			job.lease.hasSlot = true
		case mayHold:
			w.hold(job)
			return true
		}
		return false
	})
	w.starting.Add(len(w.running) - before)
	return jobs
}

// deductFromPulls subtracts delivered jobs from their pull, and returns that pull. A single job does not name its pull, so
// it counts against the oldest. The caller holds w.mu.
func (w *worker) deductFromPulls(inbox string, count int) (from pull) {
	for count > 0 && len(w.pulls) > 0 {
		i := slices.IndexFunc(w.pulls, func(p pull) bool { return p.inbox == inbox })
		i = max(i, 0)
		from = w.pulls[i]
		taken := min(count, w.pulls[i].remaining)
		count -= taken
		w.pulls[i].remaining -= taken
		if w.pulls[i].remaining == 0 {
			w.pulls = slices.Delete(w.pulls, i, i+1)
		}
	}
	return from
}

// snoozeUnknownTask returns a job whose task has no handler here to the queue. During a deploy, a newer worker has one.
func (w *worker) snoozeUnknownTask(job *Job) {
	if job.Header(hdrJournal) != "" {
		job.putOffUnreadable(errors.New("it has a journal, but this worker does not declare its task with NewWorkflow"))
		return
	}
	w.mu.Lock()
	since, seen := w.unknownSince[job.Task]
	if !seen && len(w.unknownSince) < maxUnknown {
		w.unknownSince[job.Task] = time.Now()
	}
	w.mu.Unlock()
	remedy := "add a handler, or set Worker.Service"
	if w.handlers[job.Task] != nil {
		remedy = "they come from a version that declares it with NewWorkflow or OnFailure, so deploy that"
	}
	if seen && time.Since(since) >= unknownLimit {
		job.sendFailure(fmt.Errorf("unknown task %q: this worker has had no handler for it for an hour", job.Task))
		return
	}
	w.warn(job, fmt.Errorf("unknown task %q: its jobs are put off; %s", job.Task, remedy))
	job.returnUnstarted(unknownSnooze)
}

// returnUnstarted snoozes a job whose handler was never called, so that it does not count towards the rate limit.
func (j *Job) returnUnstarted(snooze string) {
	j.sendReply(snooze, headers{{hdrUnstarted, "true"}}, j.checkOutcome)
}

// endPull handles the status that ends a pull.
func (w *worker) endPull(inbox, status string) {
	var pause time.Duration
	switch status {
	case "", "408 Request Timeout", "409 Leadership Change", "409 Batch Completed", statusNoJobsAhead:
		w.health.pulls.set(nil)
	case "503", "409 Consumer Deleted", "409 Server Shutdown", "408 Interest Expired":
		pause = tick
		w.health.pulls.setAfter(leaderlessAfter, errNoLeader)
	default:
		pause = rejectedPause
		w.health.pulls.set(fmt.Errorf("the server rejected a pull: %s", status))
	}
	w.mu.Lock()
	w.pulls = slices.DeleteFunc(w.pulls, func(p pull) bool { return p.inbox == inbox })
	if pause > 0 {
		w.pausedUntil = time.Now().Add(pause)
		w.needsRedeclare.Store(true)
	}
	w.mu.Unlock()
	w.signalWake()
}

func isClosed(done <-chan struct{}) bool {
	select {
	case <-done:
		return true
	default:
		return false
	}
}
