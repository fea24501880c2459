package control

import (
	"cmp"
	"slices"

	"github.com/holdfast-mq/holdfast/ingress/jobs/output"
	"github.com/holdfast-mq/holdfast/ingress/jsapi"
	"github.com/holdfast-mq/holdfast/ingress/plan"
)

// maxTopics is how many topics a follower may name.
const maxTopics = 64

func (q *Queue) checkFollow(req *infoRequest) *jsapi.Error {
	invalid := func(topic string) bool { return !output.ValidTopic(topic) }
	switch {
	case req.OutputAfter == nil:
		return badRequest(`"output_topics" needs "output_after"`)
	case req.Batch != "" || req.Seqs != nil || req.JournalFrom != nil:
		return badRequest(`"output_after" needs one job, and cannot be combined with "journal_from"`)
	case len(req.OutputTopics) > maxTopics || slices.ContainsFunc(req.OutputTopics, invalid):
		return badRequest(`"output_topics" takes up to %d topics of 1 to 255 bytes, without spaces or control characters`,
			maxTopics)
	case !q.env.History.On():
		return badRequest("the output of jobs needs a queue with history: set the queue's metadata %s", jsapi.MetaHistory)
	}
	return q.checkRef(jsapi.VerbJobInfo, &req.JobRef)
}

// follower is the state of an INFO with "output_after". Plan notes how far the job's output goes, and Done reads the page up
// to there, so that a request holds no lines while it waits for a commit.
type follower struct {
	query output.Query
	asked uint64 // the sequence in the request, or 0

	// The results of Plan.
	seq     uint64
	status  output.Status
	removed bool     // the job has had output, and all of it is gone
	end     *outcome // nil while the job is pending
	mayWait bool
}

type outputResponse struct {
	jsapi.Response
	output.Page
	Seq        uint64   `json:"seq"`
	QueueID    string   `json:"queue_id"`
	End        *outcome `json:"end,omitempty"`
	Incomplete bool     `json:"incomplete,omitempty"`
}

// planOutput is the Plan of a follower.
func (o *infoOp) planOutput(p *plan.Planner) (dependsOn uint64) {
	q, f := o.queue, o.follower
	o.outdated, o.planAgain = false, false
	if q.planned() == nil || o.closed {
		o.err = jsapi.NewError(jsapi.CodeStreamNotFound)
		return 0
	}
	o.err = nil
	*f = follower{query: f.query, asked: f.asked, seq: o.ref.Seq, status: q.env.Output.Status(o.ref.Seq)}
	if f.status.Pending {
		q.outputChanges.removeApplied(p.AppliedEnvelope())
		f.query.UpTo, dependsOn = q.outputChanges.firstPage(f.seq, f.query.After, f.status.Last)
		o.outdated = f.query.UpTo < f.status.Last // in case the page has none of its topics
	} else {
		o.lookupFollowed()
		f.query.UpTo, dependsOn = f.status.Last, max(q.env.History.DependsOn(), q.env.Letters.DependsOn())
	}
	f.mayWait = o.err == nil && f.end == nil && p.Now() < o.until
	if w := (watched{seq: f.seq}); f.mayWait && !slices.Contains(o.watched, w) {
		o.addWatch(w)
		o.addWatch(watched{seq: f.seq, output: true})
		o.enforceLimit()
	}
	return dependsOn
}

// lookupFollowed finds a job whose state does not follow from its output.
func (o *infoOp) lookupFollowed() {
	f := o.follower
	pending := o.lookupTarget()
	if o.err != nil && o.findLetter() == nil {
		return
	}
	f.seq = o.info.Seq
	f.status = o.queue.env.Output.Status(f.seq)
	f.removed = o.info.HasOutput && !f.status.Exists
	if !pending {
		f.end = outcomeOf(o.info)
		f.end.limitResult(o.maxResult)
	}
}

// readOutput returns the reply to a follower whose Plan is applied, or nil if the request must be planned again.
func (o *infoOp) readOutput() *outputResponse {
	f, store := o.follower, o.queue.env.Output
	o.ref = jsapi.JobRef{Seq: f.seq, Follow: true}
	if o.queue.planned() == nil || (f.status.Exists && !store.Has(f.seq)) { // it was redriven or removed meanwhile
		o.outdated = true
		return nil
	}
	page := store.Read(f.seq, &f.query)
	page.Gap = page.Gap || f.removed
	if f.mayWait && len(page.Lines) == 0 && !page.Gap && !page.More {
		f.query.After = page.Next
		return nil
	}
	reply := &outputResponse{Response: jsapi.NewResponse(jsapi.VerbJobInfo), Page: page, Seq: f.seq}
	reply.QueueID = o.queue.stream.Target.Lineage.ID()
	if f.end != nil && !page.More {
		f.addEnd(reply)
	}
	return reply
}

// addEnd adds the job's outcome to the last page, or leaves it to a further one if it does not fit.
func (f *follower) addEnd(reply *outputResponse) {
	switch {
	case reply.Size+f.end.size() <= f.query.Space:
		reply.End = f.end
	case reply.Size > 0:
		reply.More = true
		return
	default:
		reply.End = new(outcome)
	}
	reply.End.For = cmp.Or(f.asked, f.seq)
	doneWithoutLease := f.end.State == jsapi.JobDone && f.status.Exists && !f.status.Finished
	reply.Incomplete = doneWithoutLease || f.status.Dropped || f.removed
}
