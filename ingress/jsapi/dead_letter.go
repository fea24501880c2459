package jsapi

// Headers that the server adds to a dead letter.
const (
	HdrDeadPrefix     = "Holdfast-Dead-"
	HdrDeadReason     = HdrDeadPrefix + "Reason"
	HdrDeadDetail     = HdrDeadPrefix + "Detail"
	HdrDeadSequence   = HdrDeadPrefix + "Sequence"
	HdrDeadConsumer   = HdrDeadPrefix + "Consumer"
	HdrDeadDeliveries = HdrDeadPrefix + "Deliveries"
	HdrDeadPublished  = HdrDeadPrefix + "Published"
)

// RedriveRequest is the optional body of STREAM.REDRIVE. A dead letter must meet every condition that is set.
type RedriveRequest struct {
	// Filter is a subject, which may have wildcards.
	Filter string `json:"filter,omitempty"`
	// Seq is a sequence of the dead-letter stream.
	Seq uint64 `json:"seq,omitempty"`
	// Limit bounds the letters that are moved. Skipped ones do not count.
	Limit uint64 `json:"limit,omitempty"`
	// Restart drops the journals, checkpoints and signals of the jobs, so that they start from their first step.
	Restart bool `json:"restart,omitempty"`
	// Force also moves the letters that RedriveSkips counts as Handled or FailureTask.
	Force bool `json:"force,omitempty"`
	// Task and Tenant select the letters of one task, and of one tenant.
	Task   string `json:"task,omitempty"`
	Tenant string `json:"tenant,omitempty"`
	// Labels selects the letters that have all of them. Without Tenant, it needs AllTenants if one of those has a tenant.
	Labels     Labels `json:"labels,omitempty"`
	AllTenants bool   `json:"all_tenants,omitempty"`
	// Forget names the steps that run again.
	Forget []string `json:"forget,omitempty"`
	// Relatives is whether the jobs bring back the dead relatives that they need. The default is true.
	Relatives *bool `json:"relatives,omitempty"`
	// RetryFailed tries the calls again that the jobs died of, even if they have acted on those failures.
	RetryFailed bool `json:"retry_failed,omitempty"`
	// Replay keeps those failures, for code that catches them now. Without it or RetryFailed, such jobs are skipped.
	Replay bool `json:"replay,omitempty"`
}

// RedriveResponse is the reply to STREAM.REDRIVE. If an error ended the run, the counts are those reached until then.
type RedriveResponse struct {
	Response
	Redriven uint64 `json:"redriven"`
	Skipped  uint64 `json:"skipped"`
	// Relatives counts those of Redriven that the request has not selected, but whose jobs the selected ones need. Resumed
	// counts the cancelled descendants that continue. Both leave out the work of an earlier leader.
	Relatives uint64 `json:"relatives,omitempty"`
	Resumed   uint64 `json:"resumed,omitempty"`
	// Already is set if the letter Seq is gone because an earlier redrive has brought it back with a relative.
	Already bool `json:"already,omitempty"`
	// FirstSeq and LastSeq are the sequences of the first and the last selected job in the queue. Other jobs can lie
	// between them. Both are absent if no letter was moved, or if the leader changed during the run.
	FirstSeq uint64 `json:"first_seq,omitempty"`
	LastSeq  uint64 `json:"last_seq,omitempty"`
	// SkippedFor leaves out the letters that an earlier leader has skipped.
	SkippedFor RedriveSkips `json:"skipped_for,omitzero"`
	// Warnings describe what the redrive has left undone.
	Warnings []RedriveWarning `json:"warnings,omitempty"`
	// Choices are the first MaxRedriveChoices letters that need RetryFailed, Restart or Replay: those that were skipped as
	// Replay, and the ancestors for whose sake a letter was skipped as Handled. They leave out those of an earlier leader.
	Choices []RedriveChoice `json:"choices,omitempty"`
}

// MaxRedriveChoices bounds RedriveResponse.Choices.
const MaxRedriveChoices = 256

// RedriveChoice is a dead letter whose job would die of a saved failure again.
type RedriveChoice struct {
	Letter uint64 `json:"letter"`
	Job    uint64 `json:"job"`
	// Ancestors are the letters of the job's dead ancestors, nearest first. A choice for one of them covers this job too.
	Ancestors []uint64 `json:"ancestors,omitempty"`
}

// RedriveSkips counts the letters that a redrive has skipped, by cause.
type RedriveSkips struct {
	// Duplicate means that a stored job has the letter's unique name, or that a later job has taken its ID.
	Duplicate uint64 `json:"duplicate,omitempty"`
	// NotAccepted means that the queue no longer accepts its subject, size or headers.
	NotAccepted uint64 `json:"not_accepted,omitempty"`
	// BatchForgotten and BatchCancelled are about a batch that it has joined or waited for.
	BatchForgotten uint64 `json:"batch_forgotten,omitempty"`
	BatchCancelled uint64 `json:"batch_cancelled,omitempty"`
	// Handled means that its parent has acted on its failure, or has a failure job. Force overrides that.
	Handled uint64 `json:"handled,omitempty"`
	// FailureTask means that its own failure job was enqueued. Restart or Force overrides that.
	FailureTask uint64 `json:"failure_task,omitempty"`
	// Children means that its death has cancelled descendants which cannot continue. A RedriveWarning says why. Restart
	// or Force overrides that.
	Children uint64 `json:"children,omitempty"`
	// Replay means that it, or a relative that it needs, would die of a saved failure again. A RedriveWarning says which.
	// RetryFailed, Restart or Replay overrides that.
	Replay uint64 `json:"replay,omitempty"`
	// Superseded means that a redrive restarts an ancestor, or has done so, and that one does its work again. Nothing
	// overrides that.
	Superseded uint64 `json:"superseded,omitempty"`
	// Done means that it has the unread messages of a job that is done, whose steps it would repeat. Nothing overrides that.
	Done uint64 `json:"done,omitempty"`
}

// RedriveWarning is an element of "warnings" in the reply to STREAM.REDRIVE: something that the redrive has left undone.
type RedriveWarning struct {
	Text string `json:"text"`
	// Letter is set if redriving this dead letter is the remedy.
	Letter uint64 `json:"letter,omitempty"`
}
