package wire

import (
	"encoding/binary"
	"time"
)

const (
	// HeaderJobs marks a coalesced message. Its value is the number of entries.
	HeaderJobs = "Holdfast-Jobs"
	// MaxEntries is the most jobs or replies in one coalesced message.
	MaxEntries = 1000
	// FieldPrefix is the size of the length before each field of a coalesced message.
	FieldPrefix = 4
	// MaxDelay is the longest delay that the server accepts.
	MaxDelay = 366 * 24 * time.Hour
)

// AppendField appends one field of a coalesced message: its length in four bytes, and then its content.
func AppendField[T ~string | ~[]byte](body []byte, field T) []byte {
	return append(binary.BigEndian.AppendUint32(body, uint32(len(field))), field...)
}

// SplitFields returns the fields of a coalesced message, which share its memory. It returns nil if body is malformed.
func SplitFields(body []byte, expected int) [][]byte {
	fields := make([][]byte, 0, min(max(expected, 0), len(body)/FieldPrefix))
	for len(body) >= FieldPrefix {
		end := FieldPrefix + uint64(binary.BigEndian.Uint32(body))
		if end > uint64(len(body)) {
			return nil
		}
		fields = append(fields, body[FieldPrefix:end:end])
		body = body[end:]
	}
	if len(body) > 0 || len(fields) != expected {
		return nil
	}
	return fields
}

// An Error is an error in a reply of the server.
type Error struct {
	// Status is the HTTP status that resembles the error, and Code is the error's number in the JetStream API.
	Status      int    `json:"code"`
	Code        int    `json:"err_code"`
	Description string `json:"description"`
	Reason      string `json:"reason"`
}

func (e *Error) Error() string { return e.Description }

// CodeTooLarge is the code of a message or a job that exceeds a limit.
const CodeTooLarge = 10054

// CodeNoStream is the code of a request for a queue that does not exist.
const CodeNoStream = 10059

// IsTemporary reports whether a request that was rejected with a code is sent again.
func IsTemporary(code int) bool {
	const unavailable, noResources, tooManyRequests = 10008, 10023, 10167
	return code == unavailable || code == noResources || code == tooManyRequests
}
