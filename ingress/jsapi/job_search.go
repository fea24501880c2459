package jsapi

// JobSearchRequest is the body of JOB.SEARCH, which finds the sequences of a queue's stored jobs. It takes the conditions of
// a list, but not Data, and only the views that select stored jobs. Schedules are found only by their state.
//
// Sent for a queue's history or dead-letter stream, it finds messages of that stream, and takes only Text, From and To.
// A history also takes Firings.
type JobSearchRequest struct {
	JobListRequest
	// Text is a part of the job's payload or of one of its errors, in any case. It is not a pattern.
	Text string `json:"text,omitempty"`
	// To is the highest sequence. 0 means the last one that is stored now.
	To uint64 `json:"to,omitempty"`
	// Group asks for JobSearchResponse.Groups. It needs a search of stored jobs.
	Group bool `json:"group,omitempty"`
	// Firings selects only the records of the jobs that schedules have enqueued. It needs a search of a history stream.
	Firings bool `json:"firings,omitempty"`
}

// TextPlace is where a job has the text of a search. A job that has it in several places counts for the first of them.
type TextPlace string

// The places. The current error is the last one of a job for which JobInfo.Failing is true.
const (
	InCurrentError TextPlace = "current_error"
	InEarlierError TextPlace = "earlier_error"
	InArguments    TextPlace = "arguments"
)

// JobGroup is the jobs of a page of JOB.SEARCH that have the same state, and the text in the same place.
type JobGroup struct {
	// State is "retrying" for the delayed jobs that JobViewRetrying selects.
	State JobState `json:"state"`
	// In is empty for a search without a text.
	In   TextPlace `json:"in,omitempty"`
	Seqs []uint64  `json:"seqs"`
}

// JobSearchResponse is the reply to JOB.SEARCH.
type JobSearchResponse struct {
	Response
	// Seqs has up to MaxJobListScan sequences, in order. It may be empty although more pages follow.
	Seqs   []uint64   `json:"seqs"`
	Groups []JobGroup `json:"groups,omitempty"`
	// Next and To are the From and To of the next page. Next is 0 after the last.
	Next uint64 `json:"next,omitempty"`
	To   uint64 `json:"to,omitempty"`
}

// JobBulkRequest is the body of JOB.BULK, which changes the jobs of a page of JOB.SEARCH.
type JobBulkRequest struct {
	// Action is "run", BulkCancel or BulkPurge.
	Action string `json:"action"`
	// Seqs has up to MaxJobListScan sequences. It may be empty with Removal.
	Seqs []uint64 `json:"seqs"`
	// State and View are those of the search. A job that no longer meets them is left as it is.
	State JobState `json:"state,omitempty"`
	View  JobView  `json:"view,omitempty"`
	// Text is that of the search. A job that no longer has it in one of the places In is left too. The default is only
	// InCurrentError.
	Text string      `json:"text,omitempty"`
	In   []TextPlace `json:"in,omitempty"`
	// Wait makes "run" end only the wait of this name; see JobRunRequest.
	Wait string `json:"wait_name,omitempty"`
	// Children makes a cancel or a purge include the descendants of each job.
	Children bool `json:"children,omitempty"`
	// Erase makes "cancel" leave no record, output or result, and start no failure task. It needs Tenant, and ignores
	// the jobs of other tenants.
	Erase  bool   `json:"erase,omitempty"`
	Tenant string `json:"tenant,omitempty"`
	// Removal needs a purge or a cancel of jobs that are in the queue. Without it, each request is a removal of its own.
	Removal *RemovalOptions `json:"removal,omitempty"`
	// SecondPass ends a cancel by label. The request waits for the workers of Seqs, and then cancels what this search finds.
	SecondPass *JobListRequest `json:"second_pass,omitempty"`
}

// JobBulkResponse is the reply to JOB.BULK. Jobs that had already left the queue are not in it.
type JobBulkResponse struct {
	Response
	Changed uint64 `json:"changed"`
	// Skipped counts the jobs that JOB.RUN would reject, and Why is the reason for the first.
	Skipped uint64 `json:"skipped,omitempty"`
	Why     string `json:"why,omitempty"`
	// Unmatched are the jobs that stay in the queue, because they no longer meet the conditions.
	Unmatched []uint64 `json:"unmatched,omitempty"`
	// Stopping are up to MaxJobListScan removed jobs whose workers still hold a lease.
	Stopping []uint64 `json:"stopping,omitempty"`
	// UnfinishedChildren counts the children of the cancelled jobs that are still in the queue.
	UnfinishedChildren uint64 `json:"unfinished_children,omitempty"`
	// FailureJobs counts the failure jobs that stay in the queue, because the request does not name them.
	FailureJobs uint64 `json:"failure_jobs,omitempty"`
	// Removal describes the removal so far. Its Number is 0 if it is not listed.
	Removal *JobRemoval `json:"removal,omitempty"`
}
