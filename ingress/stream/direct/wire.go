package direct

import (
	"bytes"
	"encoding/json"
	"time"

	"github.com/holdfast-mq/holdfast/ingress/api"
	"github.com/holdfast-mq/holdfast/ingress/jsapi"
	"github.com/holdfast-mq/holdfast/storage/record"
)

// parse reads a request into q. It returns the status that rejects it, or "".
func parse(r *Request, q *jsapi.MsgGetRequest) string {
	if len(r.Header) > 0 {
		if level, _ := jsapi.HeaderGet(r.Header, jsapi.HdrRequiredLevel); !jsapi.APILevelSupported(level, api.Level) {
			return jsapi.StatusRequiredLevel
		}
	}
	if len(r.Body) > 0 && json.Unmarshal(r.Body, q) != nil {
		return jsapi.StatusMalformedRequest
	}
	switch {
	case q.MaxData > 0, r.LastFor != "" && (selects(q) || q.Batch != 0 || q.UpToSeq != 0 || q.UpToTime != nil):
		return jsapi.StatusDirectBadRequest
	case r.LastFor != "":
		q.LastFor = r.LastFor
	case !selects(q):
		return jsapi.StatusEmptyRequest
	case conflicts(q):
		return jsapi.StatusDirectBadRequest
	}
	return ""
}

func selects(q *jsapi.MsgGetRequest) bool {
	return q.Seq > 0 || q.LastFor != "" || q.NextFor != "" || len(q.MultiLastFor) > 0 || q.StartTime != nil
}

func conflicts(q *jsapi.MsgGetRequest) bool {
	seq, at, next, multi := q.Seq > 0, q.StartTime != nil, q.NextFor != "", len(q.MultiLastFor) > 0
	return (q.LastFor != "" && (seq || at || next || multi || q.Batch > 0)) ||
		(seq && at) || (next && multi) || (q.UpToSeq > 0 && q.UpToTime != nil)
}

// appendHeader appends the stored headers of m and those that describe it, and leaves the block open.
func appendHeader(dst []byte, stream string, m *record.Message) []byte {
	stored := m.Header
	if len(stored) > 0 && !bytes.HasPrefix(stored, []byte("NATS/1.0")) { // no client could parse it
		_, lines, _ := bytes.Cut(stored, []byte("\r\n"))
		stored = append([]byte(jsapi.HeaderVersion), lines...)
	}
	dst = jsapi.BeginHeader(dst, stored)
	dst = jsapi.AppendHeader(dst, jsapi.HdrStream, stream)
	dst = jsapi.AppendHeader(dst, jsapi.HdrSubject, m.Subject)
	dst = jsapi.AppendHeaderUint(dst, jsapi.HdrSequence, m.Seq)
	dst = append(dst, jsapi.HdrTimeStamp+": "...)
	dst = time.Unix(0, m.Time).UTC().AppendFormat(dst, time.RFC3339Nano)
	return append(dst, "\r\n"...)
}

// appendProgress appends the headers that every reply to a batch has.
func appendProgress(dst []byte, pending, previous uint64) []byte {
	return jsapi.AppendHeaderUint(jsapi.AppendHeaderUint(dst, jsapi.HdrNumPending, pending), jsapi.HdrLastSequence, previous)
}

// size is what a message counts against max_bytes.
func size(m *record.Message) int { return len(m.Subject) + len(m.Header) + len(m.Payload) }
