package jobqueue

import (
	"fmt"
	"strings"
	"time"

	"github.com/holdfast-mq/holdfast/ingress/jobs"
)

// hdrHold asks the consumer to stop its deliveries for a time, as in "tenant 30s", "limit 5s" or "queue 1m". Any reply may
// have it.
const hdrHold = "X-Holdfast-Hold"

// holdRequest is the value of hdrHold. With a length of 0 it has no effect.
type holdRequest struct {
	length time.Duration
	scope  string
}

func (r *workerReply) parseHold(header []byte) (rejection string) {
	value := jobs.HeaderValue(header, hdrHold)
	if value == nil {
		return ""
	}
	scope, text, _ := strings.Cut(string(value), " ")
	length, valid := jobs.ParseDelay(text)
	if !valid || (scope != "tenant" && scope != "queue" && scope != "limit") {
		return fmt.Sprintf(`-ERR bad hold: %s is %.64q; send "tenant", "limit" or "queue" and a duration, `+
			`such as "tenant 30s"`, hdrHold, value)
	}
	r.hold = holdRequest{length, scope}
	return ""
}

// attemptToHold returns the attempt of the reply's job. It returns false unless the reply asks for a hold and has the lease,
// so it must be called before the reply ends that lease.
func (o *ackOp) attemptToHold() (jobs.Attempt, bool) {
	if o.hold.length == 0 {
		return jobs.Attempt{}, false
	}
	attempt := o.consumer.scheduler.Attempt(o.seq)
	return attempt, o.holdsLease(attempt)
}

// planHold stores the hold of a reply that was accepted. A job without a limit holds its tenant in place of its value.
func (o *ackOp) planHold(attempt *jobs.Attempt, now int64) {
	j, q := o.consumer, o.consumer.queue
	switch {
	case o.hold.scope == "limit" && attempt.Value != jobs.Name{}:
		j.scheduler.HoldValue(attempt.Value, q.limits.textOf(new(q.readJob(o.seq))), o.hold.length, now)
	case o.hold.scope != "queue":
		var label string
		if m := q.plannedMessage(o.seq); m != nil {
			label = q.rules.TenantText(m.Subject, m.Header)
		}
		j.scheduler.HoldTenant(attempt.Tenant, label, o.hold.length, now)
		j.continueCensus()
	default:
		j.scheduler.HoldConsumer(o.hold.length, now)
	}
	j.UpdateTimer()
}

func (j *jobConsumer) holdLimitWarning() string {
	if !j.scheduler.AtHoldLimit() {
		return ""
	}
	return fmt.Sprintf("%d tenants are held, so each further hold ends another early. Hold the whole queue instead.",
		jobs.MaxHeldTenants)
}

// LiftHolds implements consumer.Jobs.
func (j *jobConsumer) LiftHolds() {
	if j.canChange() {
		j.scheduler.LiftHolds()
		j.recordAndRequestDispatch()
		j.UpdateTimer()
	}
}

// LiftHold implements consumer.Jobs.
func (j *jobConsumer) LiftHold(tenant string) bool {
	lifted := j.canChange() && j.scheduler.LiftHold(jobs.TenantName(tenant), j.queue.now())
	if lifted {
		j.recordAndRequestDispatch()
	}
	return lifted
}
