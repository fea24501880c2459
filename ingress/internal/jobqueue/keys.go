package jobqueue

import (
	"iter"

	"github.com/holdfast-mq/holdfast/ingress/api"
	"github.com/holdfast-mq/holdfast/ingress/internal/feature"
	"github.com/holdfast-mq/holdfast/ingress/internal/jobqueue/jobs"
	"github.com/holdfast-mq/holdfast/ingress/jsapi"
	"github.com/holdfast-mq/holdfast/ingress/plan"
)

// Jobs with the same key run one at a time, in order, even if they belong to different consumers. A scheduler parks a job
// whose key another consumer holds, and unparks it when that consumer releases the key.

// keyPeers iterates over the other consumers of the queue, if they can have jobs with the same keys.
func (j *jobConsumer) peers() iter.Seq[*jobConsumer] {
	return func(yield func(*jobConsumer) bool) {
		if !j.q.sharesKeys() {
			return
		}
		for peer := range j.q.allConsumers {
			if peer != j && !peer.c.Gone() && !yield(peer) {
				return
			}
		}
	}
}

// sharesKeys reports whether jobs of one key can belong to several consumers. If the key is the subject, that happens only
// while jobs move to or from a service.
func (q *Queue) sharesKeys() bool {
	return q.consumers.Len() > 1 && (!q.rules.KeyFromSubject || q.defaultConsumer() != nil || len(q.releasing) > 0)
}

// KeyHeld implements jobs.Owner.
func (j *jobConsumer) KeyHeld(key jobs.Name, seq uint64) bool {
	for peer := range j.peers() {
		if peer.sched.Holds(key, seq) {
			return true
		}
		peer.check()
	}
	return false
}

// KeyReleased implements jobs.Owner.
func (j *jobConsumer) KeyReleased(key jobs.Name) {
	for peer := range j.peers() {
		if peer.sched.Unpark(key, j.q.now()) {
			peer.changed()
			return
		}
		peer.check()
	}
}

// Grace implements jobs.Owner.
func (j *jobConsumer) Grace(due, heard, wait int64) (until, began int64) {
	return j.q.consumers.Grace(due, heard, wait)
}

// Level6 implements jobs.Owner.
func (j *jobConsumer) Level6() bool { return j.q.g.hasLevel(feature.SharedKeys) }

// Level11 implements jobs.Owner.
func (j *jobConsumer) Level11() bool { return j.q.g.hasLevel(feature.PackedRows) }

// Level12 implements jobs.Owner.
func (j *jobConsumer) Level12() bool { return j.q.g.hasLevel(feature.LostWorkers) }

// reviewPeers makes the other consumers check their parked jobs, which may have waited for this consumer.
func (j *jobConsumer) reviewPeers() {
	for peer := range j.peers() {
		peer.sched.ReviewParked()
		peer.written()
		peer.continueReview()
	}
}

// continueReview submits the next reviewOp in a later turn, if a review is in progress.
func (j *jobConsumer) continueReview() {
	if j.sched.Reviewing() && !j.reviewing {
		j.reviewing = true
		j.q.g.Post(func() { j.q.submitTask(&reviewOp{j: j}) })
	}
}

// reviewOp is one step of a review, which checks waiting jobs again; see jobs.Scheduler.Review.
type reviewOp struct {
	plan.OpBase
	j *jobConsumer
}

// Plan implements plan.Op.
func (o *reviewOp) Plan(p *plan.Planner) uint64 {
	j := o.j
	j.reviewing = false
	if j.live() {
		j.sched.Review(p.Now())
		j.changed()
		j.continueReview()
	}
	return j.q.st.DependsOn()
}

// Done implements plan.Op.
func (o *reviewOp) Done(*plan.Planner) {}

// Fail implements plan.Op.
func (o *reviewOp) Fail(bool) {}

// releaseStep bounds the leases that one releaseOp ends.
const releaseStep = 1024

// answerRelease serves STREAM.RELEASE. A job that is removed while it runs keeps its lease, and so its key, until its worker
// replies. With this request an operator ends such leases early.
func (q *Queue) release(ac *api.Call) {
	var req jsapi.ReleaseRequest
	bad := jsapi.DecodeOptional(ac.Body, &req)
	switch {
	case bad != nil:
		ac.Error(bad)
	case q == nil:
		ac.Error(jsapi.WithText(jsapi.CodeBadRequest, "cannot release: the stream is not a job queue ("+jsapi.MetaJobs+")"))
	case req.All == (req.Key != "") || req.All && req.Tenant != "":
		ac.Error(jsapi.WithText(jsapi.CodeBadRequest, `cannot release: send either "key", with its "tenant" if it has `+
			`one, or "all": true`))
	default:
		q.st.SubmitCall(&releaseOp{q: q, ac: ac, req: req}, ac)
	}
}

// releaseOp ends leases whose jobs have left the queue. It is submitted once for each step.
type releaseOp struct {
	plan.OpBase
	q       *Queue
	ac      *api.Call
	req     jsapi.ReleaseRequest
	earlier int // leases ended by the steps that are applied
	// The results of Plan.
	released int
	next     uint64 // the job that holds the key afterwards, or 0
}

// Plan implements plan.Op.
func (o *releaseOp) Plan(p *plan.Planner) uint64 {
	o.released, o.next = 0, 0
	key := jobs.KeyName(o.req.Tenant, o.req.Key)
	for j := range o.q.allConsumers {
		switch {
		case !j.live():
			continue
		case o.req.All:
			o.released += j.sched.ReleaseAll(releaseStep-o.released, p.Now())
		case j.sched.Release(key, p.Now()):
			o.released++
		}
		if seq, ok := j.sched.KeyOwner(key); ok && (o.next == 0 || seq < o.next) {
			o.next = seq
		}
		j.changed()
	}
	return o.q.st.DependsOn()
}

// Done implements plan.Op.
func (o *releaseOp) Done(*plan.Planner) {
	total := o.earlier + o.released
	if o.released == releaseStep {
		o.q.submit(&releaseOp{q: o.q, ac: o.ac, req: o.req, earlier: total})
		return
	}
	o.ac.Answer(jsapi.ReleaseResponse{Response: jsapi.NewResponse(o.ac.Req.Verb), Released: uint64(total), HeldBy: o.next})
}

// Fail implements plan.Op.
func (o *releaseOp) Fail(bool) { o.ac.Error(jsapi.NewError(jsapi.CodeClusterNotAvail)) }
