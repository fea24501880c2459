package console

import (
	"context"
	"net/url"
	"strconv"
	"strings"

	"github.com/holdfast-mq/holdfast/ingress/jobclient"
	"github.com/holdfast-mq/holdfast/ingress/jsapi"
)

// whySkipped names the causes for which a redrive has skipped letters, with their remedies. It is empty if there are none.
func whySkipped(reply *jsapi.RedriveResponse) string {
	skips := reply.SkippedFor
	const again = " (publish the job again, with a new ID and new batch names)"
	var causes []string
	add := func(n uint64, cause string) {
		if n > 0 {
			causes = append(causes, cause)
		}
	}
	add(skips.Duplicate, "a stored job has the same unique name (redrive again when it has ended), "+
		"or a later job has taken the ID")
	add(skips.NotAccepted, "the queue no longer accepts the subject, size or priority (change its settings)")
	add(skips.BatchCancelled, "the batch was cancelled"+again)
	add(skips.BatchForgotten, "the batch was forgotten"+again)
	if len(reply.Choices) == 0 {
		add(skips.Handled, "a parent workflow has handled the failure (the option Force runs the job anyway)")
	} else { // after Force, a dead parent would die again
		add(skips.Handled, "a parent workflow has continued after the failure (if the parent is dead, redrive the parent)")
	}
	add(skips.Superseded, "a restarted ancestor does its work again (delete the dead letter)")
	add(skips.FailureTask, "a failure task has not ended, or may have undone the job's steps "+
		"(redrive with the option Restart, or Force)")
	add(skips.Children, "its death cancelled children that cannot continue "+
		"(redrive with their map as the step to forget, or with the option Restart or Force)")
	add(skips.Replay, "the job would die of a saved failure again (redrive with the option Retry failed, Restart or Replay)")
	add(skips.Done, "it has the unread messages of a job that is done, which must not run again")
	return strings.Join(causes, "; ")
}

// maxUndone is the most letters that findUndone returns.
const maxUndone = 256

// findUndone returns the letters of a redrive's selection that remain, and whose jobs have failure jobs. If they cannot be
// read, the user gets only the cause of the skips.
func (a *api) findUndone(ctx context.Context, t target, request *jsapi.RedriveRequest) (undone []choice) {
	query := url.Values{
		"account": {t.Account}, "stream": {t.Stream}, "filter": {request.Filter},
		"letter": {strconv.FormatUint(request.Seq, 10)},
	}
	letters, err := a.openArchive(ctx, query, jobclient.DeadLetters)
	if err != nil {
		return nil
	}
	_, _ = letters.scanMessages(ctx, letters.filter, func(m *jsapi.StoredMsg) bool {
		if _, ok := jsapi.HeaderGet(m.Header, jsapi.HdrDeadPrefix+"Failure"); ok {
			undone = append(undone, choice{Letter: m.Sequence, Job: letters.deadJob(m).Seq})
		}
		return len(undone) < maxUndone
	})
	return undone
}
