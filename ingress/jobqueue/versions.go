package jobqueue

import (
	"cmp"
	"encoding/json"
	"fmt"
	"math/rand/v2"
	"strconv"
	"strings"
	"time"

	"github.com/holdfast-mq/holdfast/ingress/jobs"
	"github.com/holdfast-mq/holdfast/ingress/jobs/journal"
	"github.com/holdfast-mq/holdfast/ingress/jobs/stats"
	"github.com/holdfast-mq/holdfast/ingress/jsapi"
	"github.com/holdfast-mq/holdfast/ingress/jsapi/declare"
	"github.com/holdfast-mq/holdfast/storage/record"
)

// A workflow waits for code that can run it. It is delivered only to a pull that names at least its version, and a worker
// that cannot read its saved state returns it. In both cases the job is put off: it is delayed without using an attempt. See
// journal.PutOff.

const (
	// hdrUnreadable marks the snooze of a job whose saved state the worker cannot read, and says why.
	hdrUnreadable = "X-Holdfast-Unreadable"
	// maxUnreadableText is how many bytes of that are kept.
	maxUnreadableText = 1 << 10
	// tooLargePrefix begins the stored cause of a job that is put off for its size.
	tooLargePrefix = "the delivery's "
	// addedHeaderRoom covers the headers that a delivery gets for its pull.
	addedHeaderRoom = 256
	// stuckAfter is how long a job must have been put off before the metrics count it. Shorter delays are normal while old
	// and new code run together.
	stuckAfter = 30 * time.Second
)

// requirement is the lowest version of a task's code that a job needs.
type requirement struct {
	task    string
	version int
}

// versionMatcher returns a function that reports whether the Versions of a pull (see jsapi.NextRequest) meet the
// requirement. They are a compact JSON object from task to version, which it searches without decoding.
func (r requirement) versionMatcher() func(versions string) bool {
	name, _ := json.Marshal(r.task) // a string always encodes
	first := "{" + string(name) + ":"
	later := "," + string(name) + ":"
	return func(versions string) bool {
		rest, ok := strings.CutPrefix(versions, first)
		if !ok {
			_, rest, _ = strings.Cut(versions, later)
		}
		version, _ := strconv.Atoi(rest[:max(strings.IndexAny(rest, ",}"), 0)]) // 0 if the task has none
		return version >= r.version
	}
}

// requirementsOf returns the requirements of a job that has saved a version, which may be 0. A failure job also needs the
// version of its failed job, whose steps it reads. That does not apply if another service runs the failed task, because this
// consumer's workers then name no version for it.
func (j *jobConsumer) requirementsOf(m *record.Message, version int) (needs []requirement) {
	q := j.queue
	failed := q.failures.links.RecordOf(m)
	if version == 0 && (failed == nil || failed.Version == 0) {
		return nil
	}
	task, tenant, _ := declare.SplitSubject(q.stream.Config(), m.Subject)
	if version > 0 {
		needs = append(needs, requirement{task, version})
	}
	if failed != nil && failed.Version > 0 &&
		q.consumerOf(declare.JoinSubject(q.stream.Config(), failed.Task, tenant)) == j {
		needs = append(needs, requirement{failed.Task, failed.Version})
	}
	return needs
}

// routeToWorker is called for the job that the scheduler has just offered. It restricts the delivery to the pulls that can
// run the job. If none of those is free, it reserves the job for them or puts it off, and returns false.
func (j *jobConsumer) routeToWorker(m *record.Message, job *jobs.Job, now int64) bool {
	version, avoid := j.queue.journals.Routing(m.Seq)
	needs := j.requirementsOf(m, version)
	if needs == nil {
		if avoid != 0 && j.scheduler.Route(job, j.workflowPulls, avoid) {
			return true
		}
		return !j.needsRouting(m) || !j.scheduler.Reserve(job)
	}
	first := needs[0].versionMatcher() // there are at most two requirements
	last := needs[len(needs)-1].versionMatcher()
	capable := j.workflowPulls.WithVersions(func(versions string) bool { return first(versions) && last(versions) })
	if j.scheduler.Route(job, capable, avoid) {
		return true
	}
	j.putOff(job, journal.PutOff{}, now)
	return false
}

// putOffIfTooLarge is called for the delivery m of the job that the scheduler has just offered. It keeps the delivery from
// the workers whose leafnode connections it would close. If no other worker is free, it puts the job off and returns true.
func (j *jobConsumer) putOffIfTooLarge(m *record.Message, now int64) bool {
	size := len(m.Header) + len(m.Payload) + addedHeaderRoom
	if !j.queue.sender.ExceedsLeafLimit(size) {
		return false
	}
	err := j.delivery.ChooseReceiver(func(reply string) error { return j.queue.sender.CheckLeaf(reply, size) }, now)
	if err != nil {
		j.putOff(&j.peeked, journal.PutOff{Unreadable: tooLargePrefix + err.Error()}, now)
	}
	return err != nil
}

// putOff delays a job that is not running, because no code can run it now.
func (j *jobConsumer) putOff(job *jobs.Job, why journal.PutOff, now int64) {
	due, age := j.queue.journals.PutOff(job.Seq, why, now, rand.Int64N)
	j.scheduler.Move(job, due, now)
	switch {
	case why.Unreadable != "":
		j.queue.stats.countQueue(stats.Unreadable, 1)
	case age >= stuckAfter:
		j.queue.stats.countQueue(stats.NoVersion, 1)
	}
}

// describePutOff adds to the info of a stored job why it is put off, if it is.
func (j *jobConsumer) describePutOff(info *jsapi.JobInfo) {
	hold, text := j.queue.journals.PutOffFor(info.Seq)
	if hold == "" {
		return
	}
	if m := j.queue.plannedMessage(info.Seq); hold == jsapi.HeldByVersion && m != nil {
		text = "no free worker had its version"
		if needs := j.requirementsOf(m, info.Version); needs != nil {
			need := needs[len(needs)-1]
			text = fmt.Sprintf("no free worker had version %d or higher of %q", need.version, need.task)
		}
	}
	if strings.HasPrefix(text, tooLargePrefix) {
		hold = jsapi.HeldByLeafnode
	}
	if hold == jsapi.HeldByNoHandler {
		task, _, _ := declare.SplitSubject(j.queue.stream.Config(), info.Subject)
		text = fmt.Sprintf("the last worker did not know the task %q, or one of its arguments", cmp.Or(task, info.Subject))
	}
	info.PutOff = text
	if info.State == jsapi.JobDelayed {
		info.HeldBy = hold
	}
}

// parseUnreadable returns the text of hdrUnreadable, or "" if the reply is an ordinary snooze.
func (q *Queue) parseUnreadable(header []byte) string {
	text := jobs.HeaderValue(header, hdrUnreadable)
	if len(text) == 0 || !q.history.On() {
		return ""
	}
	return jobs.CutText(strings.ToValidUTF8(string(text), "\uFFFD"), maxUnreadableText)
}

// noteNoHandler is called after a snooze. A worker that has no space for a job returns it at once. So if a worker delays a
// job that it has not started, it has no handler for the job.
func (o *ackOp) noteNoHandler() {
	q := o.consumer.queue
	if o.unstarted && o.delay > 0 && q.history.On() {
		q.journals.MarkNoHandler(o.seq)
	}
}

// planPutOff ends the lease of a snooze with hdrUnreadable.
func (o *ackOp) planPutOff(now int64) jobs.Result {
	j := o.consumer
	worker := j.scheduler.WorkerID(o.seq)
	result := j.scheduler.Snooze(o.seq, o.consumerSeq, 0, now)
	if result.Outcome == jobs.Retrying {
		job := j.queue.readJob(o.seq)
		j.putOff(&job, journal.PutOff{Unreadable: o.unreadable, By: worker, Longest: o.delay}, now)
	}
	return result
}
