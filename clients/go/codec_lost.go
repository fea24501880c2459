package holdfast

import (
	"bytes"
	"fmt"
	"strings"
)

const (
	// notStoredPrefix and a cause take the place of a result or a step's value. That is not JSON, so no reader takes it for
	// a value.
	notStoredPrefix = "not stored: "
	// lostErrorType is the type with which all libraries save a step's [ErrResultLost].
	lostErrorType = "ResultLostError"

	// alwaysStoredResult is the size up to which every queue stores a result.
	alwaysStoredResult = 64 << 10
	// maxStoredValue is the size above which no queue stores a result or a step's value.
	maxStoredValue = 4 << 20

	hdrNoFailureJob = "X-Holdfast-No-Failure-Job"
	// hdrCanTruncate makes the server reject a result above its limit, so that the worker can warn of it.
	hdrCanTruncate = "X-Holdfast-Can-Truncate"
	hdrTruncated   = "Holdfast-Result-Truncated"
)

// notStored returns what is stored in place of a value.
func notStored(cause string) []byte {
	return []byte(notStoredPrefix + cutText(strings.Join(strings.Fields(cause), " "), 1<<10))
}

func tooLargeToStore(size int) []byte {
	limit := "for the server"
	if size > maxStoredValue {
		limit = "(the limit is 4 MiB)"
	}
	return notStored(fmt.Sprintf("its %d bytes are too large %s; store it elsewhere, and return a reference", size, limit))
}

func isLost(stored []byte) bool { return bytes.HasPrefix(stored, []byte(notStoredPrefix)) }

func causeOfLoss(stored []byte) string { return string(stored[len(notStoredPrefix):]) }

// encodeWork returns the JSON of a result or a step's value, or else what is stored in its place. The work is done, so
// nothing here may fail it.
func (j *Job) encodeWork(what string, value any) (data []byte) {
	err := catchPanic(func() (err error) {
		data, err = j.client.encodeValue(j.handler.task, what, value)
		return err
	})
	if err != nil {
		return notStored("it is not JSON: " + j.secrets().mask(err.Error()))
	}
	return data
}
