package jsapi

import (
	"errors"
	"fmt"
	"slices"
	"strconv"
	"strings"

	"github.com/holdfast-mq/holdfast/clients/go/wire"
)

// Error is an error of the JetStream API, in its wire form. The validating functions of this package return *Error, which
// is nil for valid input. Compare it with nil before you store it in a variable of type error.
type Error struct {
	// Code is a status like those of HTTP.
	Code int `json:"code"`
	// ErrCode identifies the error.
	ErrCode ErrCode `json:"err_code,omitempty"`
	// Description is for people; some clients match its text.
	Description string `json:"description,omitempty"`
	// Reason distinguishes some errors that share an ErrCode. Only replies to Holdfast's own requests have it;
	// docs/reference/job-protocol.md lists the values.
	Reason string `json:"reason,omitempty"`
}

// Error returns the description and the ErrCode.
func (e *Error) Error() string {
	return e.Description + " (" + strconv.Itoa(int(e.ErrCode)) + ")"
}

// Is reports whether target is an Error with the same ErrCode, so that errors.Is works on the results of NewError.
func (e *Error) Is(target error) bool {
	t, ok := target.(*Error)
	return ok && t.ErrCode == e.ErrCode
}

// AppendJSON appends the error's JSON form.
func (e *Error) AppendJSON(dst []byte) []byte {
	dst = append(dst, `{"code":`...)
	dst = strconv.AppendInt(dst, int64(e.Code), 10)
	if e.ErrCode != 0 {
		dst = append(dst, `,"err_code":`...)
		dst = strconv.AppendInt(dst, int64(e.ErrCode), 10)
	}
	if e.Description != "" {
		dst = append(dst, `,"description":`...)
		dst = appendJSONString(dst, e.Description)
	}
	if e.Reason != "" {
		dst = append(dst, `,"reason":`...)
		dst = appendJSONString(dst, e.Reason)
	}
	return append(dst, '}')
}

// errorRow is one line of the error table; {name} in text is a placeholder.
type errorRow struct {
	errCode ErrCode
	code    int
	text    string
}

// NewError returns the error of a code. args replace the placeholders of its text in order, formatted as by fmt.Sprint. A
// code that is not in the table gives status 500 and the text "unknown error".
func NewError(code ErrCode, args ...any) *Error {
	i, ok := slices.BinarySearchFunc(errorRows[:], code, func(r errorRow, c ErrCode) int {
		return int(r.errCode) - int(c)
	})
	if !ok {
		return &Error{Code: 500, ErrCode: code, Description: "unknown error " + strconv.Itoa(int(code))}
	}
	row := &errorRows[i]
	return &Error{Code: row.code, ErrCode: code, Description: fillPlaceholders(row.text, args)}
}

// WithText returns the error of a code, with another description.
func WithText(code ErrCode, description string) *Error {
	e := NewError(code)
	e.Description = description
	return e
}

func fillPlaceholders(text string, args []any) string {
	if len(args) == 0 {
		return text
	}
	var b strings.Builder
	for _, arg := range args {
		open := strings.IndexByte(text, '{')
		end := strings.IndexByte(text, '}')
		if open < 0 || end < open {
			break
		}
		b.WriteString(text[:open])
		fmt.Fprint(&b, arg)
		text = text[end+1:]
	}
	b.WriteString(text)
	return b.String()
}

// IsCode reports whether err is or wraps an Error with that code.
func IsCode(err error, code ErrCode) bool {
	e, ok := errors.AsType[*Error](err)
	return ok && e != nil && e.ErrCode == code
}

// IsTemporary reports whether err is, or wraps, an Error after which clients send their request again.
func IsTemporary(err error) bool {
	e, ok := errors.AsType[*Error](err)
	return ok && e != nil && wire.IsTemporary(int(e.ErrCode))
}

// AsError returns the Error that err is or wraps. Otherwise it returns an error of code, with err's text in its first
// placeholder, which is how JetStream reports other errors under a general code.
func AsError(err error, code ErrCode) *Error {
	if e, ok := errors.AsType[*Error](err); ok {
		return e
	}
	return NewError(code, err)
}

// ErrWrongLastSequence returns error 10071. actual is the real last sequence.
func ErrWrongLastSequence(actual uint64) *Error {
	return NewError(CodeStreamWrongLastSequence, actual)
}

// ErrWrongLastMsgID returns error 10070. actual is the real last message ID.
func ErrWrongLastMsgID(actual string) *Error {
	return NewError(CodeStreamWrongLastMsgID, actual)
}

// ErrInvalidJSON returns error 10025 with the text of the decoder's error.
func ErrInvalidJSON(err error) *Error {
	return NewError(CodeInvalidJSON, err)
}

// ErrInvalidConfig returns error 10052, the general rejection of a stream or consumer configuration.
func ErrInvalidConfig(text string) *Error {
	return NewError(CodeStreamInvalidConfig, text)
}

// ErrPedantic returns error 10157: the configuration needs an adjustment, which a pedantic request forbids.
func ErrPedantic(text string) *Error {
	return NewError(CodePedantic, text)
}

// ErrStoreFailed returns error 10077, a rejection by the stream's limits or its store.
func ErrStoreFailed(text string) *Error {
	return NewError(CodeStreamStoreFailed, text)
}

// The texts of error 10077 for each of a stream's limits.
const (
	TextMaxMsgs           = "maximum messages exceeded"
	TextMaxBytes          = "maximum bytes exceeded"
	TextMaxMsgsPerSubject = "maximum messages per subject exceeded"
	TextMsgTooLarge       = "message too large"
)

// historyAdvice ends the text of a rejection for low disk space, because the IDs in a history do not give way.
const historyAdvice = "; if job histories take the space, lower --history-max-age or run holdfast queue purge --history, " +
	"both of which free job IDs"

// ErrLowDiskSpace returns error 10023 for a leader whose disk is nearly full. The text begins with JetStream's.
func ErrLowDiskSpace() *Error {
	return WithText(CodeInsufficientResources,
		"insufficient resources: the server is low on disk space; drain or purge streams, or enlarge its disk"+historyAdvice)
}

// ErrSubjectOverlap returns error 10065. It appends the name of the stream that owns the subjects to JetStream's text.
func ErrSubjectOverlap(stream string) *Error {
	err := NewError(CodeStreamSubjectOverlap)
	err.Description += ": " + stream
	return err
}
