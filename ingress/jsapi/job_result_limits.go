package jsapi

import "bytes"

// MaxLargeJobResult is the most bytes of a result in a queue with large results.
const MaxLargeJobResult = 256 << 10

// ResultLimit returns the most bytes that a job queue stores as the result of a plain task. largeByDefault applies if the
// queue lacks MetaLargeResults, and is true from feature level 16.
func (c *StreamConfig) ResultLimit(largeByDefault bool) int { //nolint:revive // flag-parameter: the flag is a default.
	setting := c.Metadata[MetaLargeResults]
	if setting == "true" || (setting == "" && largeByDefault) {
		return MaxLargeJobResult
	}
	return MaxJobResult
}

// NotStoredPrefix and a cause take the place of a result that could not be stored. The result is then marked as truncated.
// It is not JSON either, so a reader that ignores the mark gets an error too.
const NotStoredPrefix = "not stored: "

// ResultError returns why a job that is done has no result, or "".
func (j *JobInfo) ResultError() string {
	cause, found := bytes.CutPrefix(j.Result, []byte(NotStoredPrefix))
	if !found || !j.ResultTruncated {
		return ""
	}
	return string(cause)
}
