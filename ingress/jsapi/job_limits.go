package jsapi

const (
	// MaxJobValue is the most bytes of a job's arguments, a step's value, a signal, a message, an answer or a result.
	MaxJobValue = 4 << 20
	// MaxEscapedArguments is the most bytes of a job's arguments with their backslashes. In base64, they fit
	// DefaultMaxPayload.
	MaxEscapedArguments = 11 << 19
	// DefaultMaxPayload is the default max_payload. A value of MaxJobValue bytes fits, also in base64.
	DefaultMaxPayload = 2 * MaxJobValue
)

// ResultLimit returns the most bytes that a job queue stores as the result of a plain task.
func (c *StreamConfig) ResultLimit() int {
	if setting := c.Metadata[MetaLargeResults]; setting == "true" || setting == "" {
		return MaxJobValue
	}
	return MaxJobResult
}
