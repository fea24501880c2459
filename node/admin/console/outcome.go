package console

import (
	"bytes"
	"cmp"
	"slices"

	"github.com/holdfast-mq/holdfast/ingress/jobclient"
	"github.com/holdfast-mq/holdfast/ingress/jsapi"
)

// maxOutcomeWarnings bounds the warnings of an action on a selection.
const maxOutcomeWarnings = 32

// outcome has the counts of an action, and names the work that it has left undone.
type outcome struct {
	// Verdict is what the worker has made of an answer.
	jobclient.Verdict

	Purged   uint64 `json:"purged"`
	Redriven uint64 `json:"redriven"`
	Skipped  uint64 `json:"skipped"`
	// Changed counts the messages that were removed, and the jobs that were cancelled, finished, skipped or made due.
	Changed uint64 `json:"changed"`
	// Stopping has the cancelled jobs that still run.
	Stopping []string `json:"stopping,omitempty"`
	// FirstSeq and LastSeq are the first and the last job that a redrive stored, where known.
	FirstSeq uint64 `json:"first_seq,string,omitempty"`
	LastSeq  uint64 `json:"last_seq,string,omitempty"`
	// Why is the server's reason for rejecting the first skipped message of a selection.
	Why string `json:"why,omitempty"`
	// Relatives and Resumed are those of jsapi.RedriveResponse. Already counts the letters that had come back as relatives.
	Relatives uint64 `json:"relatives,omitempty"`
	Resumed   uint64 `json:"resumed,omitempty"`
	Already   uint64 `json:"already,omitempty"`
	// UnfinishedChildren counts the children that a cancel has left in the queue.
	UnfinishedChildren uint64    `json:"unfinished_children,omitempty"`
	Warnings           []warning `json:"warnings,omitempty"`
	// Unmatched and Choices are those of jsapi.JobBulkResponse and jsapi.RedriveResponse.
	Unmatched []string `json:"unmatched,omitempty"`
	Choices   []choice `json:"choices,omitempty"`
	// Undone are the letters that a redrive has skipped, because a failure task may have undone the steps of their jobs.
	Undone []choice `json:"undone,omitempty"`
	// Removal is that of a purge, a bulk cancel or an undo. FailureJobs counts the failure jobs that have stayed.
	Removal     *removal `json:"removal,omitempty"`
	FailureJobs uint64   `json:"failure_jobs,omitempty"`
}

// choice is a jsapi.RedriveChoice.
type choice struct {
	Letter    uint64   `json:"letter,string"`
	Job       uint64   `json:"job,string"`
	Ancestors []string `json:"ancestors,omitempty"`
}

// warning is a jsapi.RedriveWarning, or one of another action.
type warning struct {
	Text   string `json:"text"`
	Letter uint64 `json:"letter,string,omitempty"`
}

// addRedrive adds the reply to the redrive of a letter, or with 0 of all.
func (o *outcome) addRedrive(letter uint64, reply *jsapi.RedriveResponse) {
	o.Redriven += reply.Redriven
	o.Skipped += reply.Skipped
	o.Relatives += reply.Relatives
	o.Resumed += reply.Resumed
	if reply.Already {
		o.Already++
	}
	o.Why = cmp.Or(o.Why, whySkipped(reply))
	for _, c := range reply.Choices {
		o.Choices = append(o.Choices, choice{c.Letter, c.Job, formatSeqs(c.Ancestors)})
	}
	o.FirstSeq, o.LastSeq = cmp.Or(o.FirstSeq, reply.FirstSeq), cmp.Or(reply.LastSeq, o.LastSeq)
	// An earlier warning that this letter stays dead is out of date.
	o.Warnings = slices.DeleteFunc(o.Warnings, func(w warning) bool { return letter != 0 && w.Letter == letter })
	for _, w := range reply.Warnings {
		if len(o.Warnings) < maxOutcomeWarnings && !slices.Contains(o.Warnings, warning(w)) {
			o.Warnings = append(o.Warnings, warning(w))
		}
	}
}

// callReply has the fields that the console reads from the replies to all actions except a redrive.
type callReply struct {
	Purged             uint64         `json:"purged"`
	Seq                uint64         `json:"seq"`
	State              jsapi.JobState `json:"state"`
	Result             []byte         `json:"result"`
	Duplicate          bool           `json:"duplicate"`
	UnfinishedChildren uint64         `json:"unfinished_children"`
}

// addReply adds the reply to a call that has succeeded.
func (o *outcome) addReply(c apiCall, reply *callReply) {
	o.Purged += reply.Purged
	if c.name == "cancel-job" {
		o.UnfinishedChildren += reply.UnfinishedChildren
	}
	finish, finishes := c.request.(jsapi.JobFinishRequest)
	switch {
	case reply.Duplicate:
		o.Skipped++
	case c.name == "cancel-job" && reply.State != jsapi.JobCancelled, c.name == "run" && reply.State.Final(),
		finishes && reply.State != jsapi.JobDone:
		o.addSkipped("the job is already " + string(reply.State))
	case finishes && !bytes.Equal(reply.Result, finish.Result):
		o.addSkipped("the job is already done, with another result")
	case c.name == "cancel-job", c.name == "run", c.name == "cancel", finishes:
		o.Changed++
	}
}

func (o *outcome) addSkipped(why string) {
	o.Skipped++
	o.Why = cmp.Or(o.Why, why)
}
