package jsapi

import "bytes"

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
