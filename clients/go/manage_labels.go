package holdfast

import (
	"context"
	"slices"
)

// maxStopping is the most running jobs for which a cancel by label can wait.
const maxStopping = 1024

// cancelByLabel cancels the running jobs too, and in a second pass what they enqueue before they stop.
func (q *Queue) cancelByLabel(ctx context.Context, search apiRequest, options *removalOptions) (cancelled int, _ error) {
	pages, last, err := q.searchToLast(ctx, search)
	if err != nil {
		return 0, err
	}
	caller := seqOfCaller(ctx, q.name)
	request := apiRequest{Action: "cancel", Children: true, Removal: options, extraTime: longRequest}
	for i, seqs := range pages {
		if at := slices.Index(seqs, caller); at >= 0 {
			pages[i] = slices.Delete(seqs, at, at+1)
			request.Children = false // the caller may descend from one of the others
		}
		options.Total += len(pages[i])
	}
	var stopping []uint64
	options.More = true
	for _, request.Seqs = range slices.Backward(pages) {
		var reply bulkReply
		if err := q.call(ctx, "BULK", request, &reply); err != nil {
			return cancelled, err
		}
		cancelled += reply.Changed
		stopping = append(stopping, reply.Stopping...)
	}
	search.From, options.More = last+1, false
	request.Seqs, request.SecondPass = stopping[:min(len(stopping), maxStopping)], &search
	var reply bulkReply
	err = q.call(ctx, "BULK", request, &reply)
	if len(reply.Stopping) > 0 {
		q.client.log().WarnContext(ctx, "holdfast: cancelled jobs still run; cancel again if they enqueue further jobs",
			"queue", q.name, "running", len(reply.Stopping), "example", reply.Stopping[0])
	}
	return cancelled + reply.Changed, err
}
