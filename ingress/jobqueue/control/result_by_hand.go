package control

import (
	"bytes"
	"encoding/json"

	"github.com/holdfast-mq/holdfast/ingress/jobs/journal"
	"github.com/holdfast-mq/holdfast/ingress/jsapi"
)

// checkResult rejects a result that a library could not decode. Only the result of a job with a position is passed on to its
// parent and its waiters, and no library enqueues a payload in plain text.
func (o *finishOp) checkResult() *jsapi.Error {
	info := o.info
	hasTextPayload := info.Size > 0 && len(info.Data) == info.Size && !json.Valid(info.Data)
	if info.Position == nil || hasTextPayload || json.Valid(o.result) {
		return nil
	}
	return badRequest(`another job waits for job %d and reads its result as JSON: give the value that its task returns, `+
		`such as "text" with its quotes, or null if it returns nothing`, info.Seq)
}

// replaceResult changes the result of a job that is done, if the request asks for that.
func (o *finishOp) replaceResult(now int64) *jsapi.Error {
	q, info := o.queue, o.info
	switch {
	case !o.replace || bytes.Equal(info.Result, o.result):
		return nil
	case info.ByHand == "":
		return badRequest("a worker has finished job %d: only a result that was set by hand can be replaced", info.Seq)
	case q.stream.Config().Sealed:
		return jsapi.NewError(jsapi.CodeStreamSealed)
	}
	if err := o.checkResult(); err != nil {
		return err
	}
	if info.Parent != 0 && info.Position != nil {
		if err := o.replaceInParent(now); err != nil {
			return err
		}
	}
	info.Result = o.result
	q.env.Index.ReplaceResult(info)
	return nil
}

// replaceInParent changes the copy of the result that the job's parent has saved, and runs a parent that was put off.
func (o *finishOp) replaceInParent(now int64) *jsapi.Error {
	q, info := o.queue, o.info
	lookup := jobOp{queue: q, ref: jsapi.JobRef{Seq: info.Parent, Follow: true}, shownSignal: new("")}
	m := lookup.lookupJob()
	parent := lookup.info
	if parent == nil {
		return nil
	}
	journals, key := lookup.journalsOfJob()
	entry := journals.ReplaceResult(key, info.Batches[0], *info.Position, o.result)
	switch {
	case parent.State == jsapi.JobRunning: // it may be about to save the old result
		return badRequest("job %d, the parent of job %d, is running: try again when it waits", parent.Seq, info.Seq)
	case entry == nil:
	case len(entry) > q.env.MaxPayload()/2:
		return badRequest("the results that job %d has saved would exceed %d bytes: give a smaller result",
			parent.Seq, q.env.MaxPayload()/2)
	default:
		journals.AppendOwn(key, entry, now)
	}
	if parent.HeldBy == jsapi.HeldByUnreadable {
		_ = q.moveJob(m, parent, &move{due: now}, now) // otherwise it runs at its next try
	}
	return nil
}

// journalsOfJob returns the store that has the journal of the job in info, and the journal's key there.
func (o *jobOp) journalsOfJob() (_ *journal.Store, key uint64) {
	if l := o.letterOfJob(o.info.Seq, o.info.DeadSeq); l != nil {
		return o.queue.env.Letters.Journals(), l.Seq
	}
	return o.queue.env.Journals, o.info.Seq
}
