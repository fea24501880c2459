package jsapi

const (
	// MaxJobValue is the most bytes of a job's arguments, a step's value, a signal, a message, an answer or a result.
	MaxJobValue = 4 << 20
	// DefaultMaxPayload is the default max_payload. A value of MaxJobValue bytes fits, also in base64.
	DefaultMaxPayload = 2 * MaxJobValue
	// MaxPayloadBelow16 takes the place of DefaultMaxPayload while the cluster is below feature level 16.
	MaxPayloadBelow16 = 1 << 20
)

// JobLimits are the limits of jobs that depend on the cluster's feature level. Sizes are in bytes.
type JobLimits struct {
	// Input bounds a signal, a message or an answer, and Arguments the arguments of a restart.
	Input, Arguments int
	// Signals is the most signals of a job, and SignalBytes bounds their values together.
	Signals, SignalBytes int
	// Value bounds the value of a journal's entry, and Entry the whole entry.
	Value, Entry, Journal int
	// Result bounds the result of a workflow, and that of a plain task in a queue with large results.
	Result int
	// LargeResults applies to a queue that lacks MetaLargeResults.
	LargeResults bool
}

// CurrentJobLimits returns the limits from feature level 16. A dead letter copies all of a job's state in one entry of the
// Raft log, so their sum, with that of the mailbox, must stay well below 64 MiB.
func CurrentJobLimits() JobLimits {
	const slack = 256 << 10
	return JobLimits{
		Input: MaxJobValue, Arguments: MaxJobValue, Signals: 5000, SignalBytes: MaxJobValue + slack,
		Value: MaxJobValue, Entry: MaxJobValue + slack, Journal: 32 << 20, Result: MaxJobValue, LargeResults: true,
	}
}

// JobLimitsBelow16 returns the limits of release 0.8.0.
func JobLimitsBelow16() JobLimits {
	return JobLimits{
		Input: 16 << 10, Arguments: 1 << 20, Signals: 64, SignalBytes: 256 << 10,
		Value: 256 << 10, Entry: 256 << 10, Journal: 16 << 20, Result: 256 << 10,
	}
}

// ResultLimit returns the most bytes that a job queue stores as the result of a plain task.
func (c *StreamConfig) ResultLimit(limits JobLimits) int {
	setting := c.Metadata[MetaLargeResults]
	if setting == "true" || (setting == "" && limits.LargeResults) {
		return limits.Result
	}
	return MaxJobResult
}
