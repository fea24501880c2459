package console

import (
	"strings"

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
