package control

import (
	"bytes"
	"encoding/json"
	"slices"

	"github.com/holdfast-mq/holdfast/ingress/jobs"
	"github.com/holdfast-mq/holdfast/ingress/jobs/journal"
	"github.com/holdfast-mq/holdfast/ingress/jsapi"
)

// checkResult rejects a result that the waiters or the parent of the job could not decode. The libraries read only JSON,
// but a queue of scripts may have results in plain text. The job's payload and the newest records tell these apart.
func (o *finishOp) checkResult() *jsapi.Error {
	info := o.info
	hasTextPayload := len(info.Data) == info.Size && isPlainText(info.Data)
	if json.Valid(o.result) || hasTextPayload || !o.queue.isAwaited(info) {
		return nil
	}
	// The result at a position is passed on, so it must be JSON unless the results of the same task are not. Any other
	// result is optional.
	isPassedOn := info.Position != nil
	needsJSON := isPassedOn
	for other := range o.queue.env.History.RecentlyDone() {
		switch {
		case other.ResultTruncated, isPassedOn && other.Subject != info.Subject:
		case isPlainText(other.Result), len(other.Result)+len(o.result) == 0:
			return nil
		case len(other.Result) > 0 && len(o.result) > 0:
			needsJSON = true
		}
	}
	if !needsJSON {
		return nil
	}
	return badRequest(`another job waits for job %d and reads its result as JSON: give the value that its task returns, `+
		`such as "text" with its quotes, or null if it returns nothing`, info.Seq)
}

func isPlainText(data []byte) bool { return len(data) > 0 && !json.Valid(data) }

// isAwaited reports whether a job has a parent or a waiter, or has a position for one.
func (q *Queue) isAwaited(info *jsapi.JobInfo) bool {
	return info.Parent != 0 || info.Position != nil || slices.ContainsFunc(info.Batches, func(name string) bool {
		batch := q.env.Batches.Info(jobs.BatchName(info.Tenant, name))
		return batch != nil && batch.Closed
	})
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
