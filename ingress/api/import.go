package api

import (
	"fmt"
	"time"

	"github.com/holdfast-mq/holdfast/ingress/jsapi"
	"github.com/holdfast-mq/holdfast/storage/record"
)

// maxSourceLen bounds the source of an import, in bytes.
const maxSourceLen = 255

func badImport(format string, args ...any) *jsapi.Error {
	return jsapi.WithText(jsapi.CodeBadRequest, fmt.Sprintf(format, args...))
}

// DecodeImport decodes a STREAM.IMPORT, and runs the checks that do not depend on the stream. maxPayload is the largest
// message in bytes, or 0 for no limit.
func DecodeImport(c *Call, now time.Time, maxPayload int) (*jsapi.ImportRequest, *jsapi.Error) {
	req := new(jsapi.ImportRequest)
	if bad := jsapi.DecodeStrict(c.Body, req); bad != nil {
		return nil, bad
	}
	if bad := checkImportStep(req); bad != nil {
		return nil, bad
	}
	if bad := checkImportPosition(req.LastSeq, req.LastTime, now); bad != nil {
		return nil, bad
	}
	after := req.After
	for _, m := range req.Messages {
		if m == nil || m.Sequence <= after {
			return nil, badImport("the sequences of the messages must rise, and be above after")
		}
		after = m.Sequence
		if m.Sequence-req.Messages[0].Sequence >= jsapi.MaxImportSpan {
			return nil, badImport("one request may span at most %d sequences; split it", jsapi.MaxImportSpan)
		}
		if bad := checkImportMessage(m, now, maxPayload); bad != nil {
			return nil, bad
		}
	}
	return req, nil
}

// checkImportStep checks that the request holds at most one step, and that the step's fields are consistent.
func checkImportStep(req *jsapi.ImportRequest) *jsapi.Error {
	steps := 0
	for _, set := range []bool{len(req.Messages) > 0, req.Part != nil, req.LastSeq > 0, req.Consumer != nil, req.Done} {
		if set {
			steps++
		}
	}
	switch {
	case steps > 1:
		return badImport("messages, part, last_seq, consumer and done exclude each other")
	case steps > 0 && req.Source == "", len(req.Source) > maxSourceLen:
		return badImport("source must have 1 to %d bytes", maxSourceLen)
	case len(req.Messages) > jsapi.MaxImportBatch:
		return badImport("one request may have at most %d messages; split it", jsapi.MaxImportBatch)
	case req.PartBytes < 0, req.PartBytes > 0 && len(req.Messages) == 0, req.Part != nil && req.Part.Offset < 0:
		return badImport("part_bytes needs a message, and neither it nor an offset may be negative")
	case req.Consumer != nil && (req.Consumer.Config.Name == "" || req.Consumer.NextSeq > jsapi.MaxFirstSeq+1):
		return badImport("a consumer needs a name, and a next_seq of at most 2^62 + 1")
	case req.Consumer != nil && req.Consumer.LastValuesTo > 0 &&
		req.Consumer.Config.DeliverPolicy != jsapi.DeliverLastPerSubject:
		return badImport("last_values_to needs the deliver policy last_per_subject")
	}
	return nil
}

// checkImportPosition rejects a sequence that leaves too few for later messages, and a time in the future, which would
// give later publishes future timestamps too.
func checkImportPosition(seq uint64, at, now time.Time) *jsapi.Error {
	if seq > jsapi.MaxFirstSeq {
		return badImport("sequence %d is above the limit of 2^62", seq)
	}
	if ahead := at.Sub(now); ahead > jsapi.MaxImportAhead {
		return badImport("the time of sequence %d is %s in the future; check the clocks of both sides, or wait",
			seq, ahead.Round(time.Second))
	}
	return nil
}

func checkImportMessage(m *jsapi.StoredMsg, now time.Time, maxPayload int) *jsapi.Error {
	switch {
	case !jsapi.ValidSubject(m.Subject) || len(m.Subject) > record.MaxSubject:
		return badImport("message %d has the invalid subject %.100q", m.Sequence, m.Subject)
	case len(m.Header) > jsapi.MaxHeaderLen:
		return badImport("the headers of message %d exceed %d bytes", m.Sequence, jsapi.MaxHeaderLen)
	case !m.Time.After(time.Unix(0, 0)):
		return badImport("message %d needs a time after 1970", m.Sequence)
	case m.Size != 0:
		return badImport("message %d is truncated; read it without max_data", m.Sequence)
	}
	if bad := CheckImportSize(m.Sequence, len(m.Header)+len(m.Data), maxPayload); bad != nil {
		return bad
	}
	return checkImportPosition(m.Sequence, m.Time, now)
}

// CheckImportSize rejects an imported message that could not be delivered.
func CheckImportSize(seq uint64, size, maxPayload int) *jsapi.Error {
	if maxPayload <= 0 || size <= maxPayload {
		return nil
	}
	return jsapi.WithText(jsapi.CodeStreamMessageExceedsMaximum, fmt.Sprintf(
		"message %d is larger than max_payload of %d bytes; raise it to that of the source", seq, maxPayload))
}
