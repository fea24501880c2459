package coalesce

import (
	"encoding/binary"
	"encoding/json"
	"errors"
	"strconv"

	"github.com/holdfast-mq/holdfast/ingress/jsapi"
	"github.com/holdfast-mq/holdfast/ingress/jsapi/reason"
)

// Outcome is the result of enqueueing one job.
type Outcome struct {
	// Seq is the sequence of the job or, for a Duplicate, of its original. It is 0 if Err is set.
	Seq       uint64
	Duplicate bool
	Err       *jsapi.Error
}

// maxDescriptions bounds the error descriptions of one message, in bytes, so that its outcomes fit in a row.
const maxDescriptions = 32 << 10

// omittedDescription takes the place of the descriptions beyond maxDescriptions.
const omittedDescription = "too many errors in one message: enqueue this job alone for the cause"

// eachOutcome calls f for each outcome. Once the descriptions exceed maxDescriptions, it passes errors with brief ones or
// none.
func eachOutcome(outcomes []Outcome, f func(index int, o Outcome)) {
	described := 0
	for i, o := range outcomes {
		if o.Err != nil {
			described += len(o.Err.Description)
			if described > maxDescriptions {
				o.Err = &jsapi.Error{Code: o.Err.Code, ErrCode: o.Err.ErrCode, Description: reason.Brief(o.Err)}
			}
		}
		f(i, o)
	}
}

// Reply returns the reply to an enqueue. queueID needs no escaping.
func Reply(stream, queueID string, outcomes []Outcome) []byte {
	const typicalSeq, typicalRest = len("1234567890,"), 64
	name, _ := json.Marshal(stream) //nolint:errchkjson // a string cannot fail
	b := make([]byte, 0, len(name)+len(outcomes)*typicalSeq+typicalRest)
	b = append(b, `{"stream":`...)
	b = append(b, name...)
	var duplicates, rejections []byte
	b = append(b, `,"seqs":[`...)
	eachOutcome(outcomes, func(i int, o Outcome) {
		b = append(strconv.AppendUint(b, o.Seq, 10), ',')
		if o.Duplicate {
			duplicates = append(strconv.AppendInt(duplicates, int64(i), 10), ',')
		}
		if o.Err != nil {
			rejections = append(appendRejection(rejections, i, *reason.Add(o.Err)), ',')
		}
	})
	b[len(b)-1] = ']' // replaces the last comma
	b = appendList(b, "duplicates", duplicates)
	b = appendList(b, "errors", rejections)
	return append(b, `,"queue_id":"`+queueID+`"}`...)
}

func appendRejection(dst []byte, index int, e jsapi.Error) []byte {
	if e.Description == "" {
		e.Description = omittedDescription
	}
	dst = strconv.AppendInt(append(dst, `{"index":`...), int64(index), 10)
	brace := len(dst)
	dst = e.AppendJSON(dst)
	dst[brace] = ',' // merges the error's fields into the object that has the index
	return dst
}

// appendList appends a JSON array whose items each end in a comma, unless it has none.
func appendList(dst []byte, key string, items []byte) []byte {
	if len(items) == 0 {
		return dst
	}
	return append(append(append(dst, `,"`+key+`":[`...), items[:len(items)-1]...), ']')
}

// The first number of an encoded outcome. For a stored job it is tagStored plus the difference between its sequence and
// the previous stored job's.
const (
	tagRejected = iota
	tagDuplicate
	tagStored
)

// Encode returns the outcomes as a queue stores them; docs/contributing/formats.md gives the encoding.
func Encode(outcomes []Outcome) []byte {
	b, last := make([]byte, 0, len(outcomes)+binary.MaxVarintLen64), uint64(0)
	eachOutcome(outcomes, func(_ int, o Outcome) {
		switch {
		case o.Err != nil:
			for _, n := range [...]int{tagRejected, o.Err.Code, int(o.Err.ErrCode), len(o.Err.Description)} {
				b = binary.AppendUvarint(b, uint64(n))
			}
			b = append(b, o.Err.Description...)
		case o.Duplicate:
			b = binary.AppendUvarint(append(b, tagDuplicate), o.Seq)
		default:
			b = binary.AppendUvarint(b, tagStored+o.Seq-last)
			last = o.Seq
		}
	})
	return b
}

var errCorrupt = errors.New("the stored outcomes of a coalesced message are corrupt")

// Decode reverses Encode for a number of outcomes.
func Decode(b []byte, count int) ([]Outcome, error) {
	valid, last := true, uint64(0)
	next := func() uint64 {
		n, size := binary.Uvarint(b)
		valid = valid && size > 0
		b = b[max(size, 0):]
		return n
	}
	outcomes := make([]Outcome, count)
	for i := range outcomes {
		switch tag := next(); tag {
		case tagRejected:
			code := next()
			errCode := next()
			size := next()
			if size > uint64(len(b)) {
				return nil, errCorrupt
			}
			outcomes[i].Err = &jsapi.Error{Code: int(code), ErrCode: jsapi.ErrCode(errCode), Description: string(b[:size])}
			b = b[size:]
		case tagDuplicate:
			outcomes[i] = Outcome{Seq: next(), Duplicate: true}
		default:
			last += tag - tagStored
			outcomes[i].Seq = last
		}
	}
	if !valid || len(b) > 0 {
		return nil, errCorrupt
	}
	return outcomes, nil
}
