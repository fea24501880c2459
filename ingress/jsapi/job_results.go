package jsapi

// MaxJobPosition is the highest value of HdrJobPosition.
const MaxJobPosition = 999_999

// JobCancelRequest is the body of JOB.CANCEL.
type JobCancelRequest struct {
	JobRef
	// Children also cancels the descendants of the job, or of the batch's members.
	Children bool `json:"children,omitempty"`
}

// JobResultsRequest is the body of JOB.RESULTS, which reads the outcomes that a batch keeps for HdrJobPosition.
type JobResultsRequest struct {
	Batch  string `json:"batch"`
	Tenant string `json:"tenant,omitempty"`
	// From is the lowest position.
	From uint64 `json:"from,omitempty"`
}

// JobResultsResponse is the reply to JOB.RESULTS.
type JobResultsResponse struct {
	Response
	// Pending counts the members that have not ended. They are not among the Results.
	Pending uint64 `json:"pending"`
	// Results are sorted by position.
	Results []JobResult `json:"results"`
	// Next is the From of the next page, or 0 after the last. A page may be short or empty although more results follow.
	Next uint64 `json:"next,omitempty"`
}

// JobResult is the outcome of the member at one position of a batch. Its fields are those of JobInfo.
type JobResult struct {
	Position        uint64   `json:"position"`
	Seq             uint64   `json:"seq"`
	State           JobState `json:"state"`
	Result          []byte   `json:"result,omitempty"`
	ResultTruncated bool     `json:"result_truncated,omitempty"`
	Reason          string   `json:"reason,omitempty"`
	// Error is the text of the last error of a dead job.
	Error string `json:"error,omitempty"`
	// ErrorFields are those of that error.
	ErrorFields ErrorFields `json:"error_fields,omitempty"`
}
