package history

import (
	"bytes"
	"encoding/base64"
	"encoding/json"
	"reflect"
	"strconv"
	"time"

	"github.com/holdfast-mq/holdfast/ingress/jsapi"
)

// encodeRecord returns the same as json.Marshal. It writes the record of an ordinary job itself, because reflection took
// a fifth of the engine's time for such a job.
func encodeRecord(info *jsapi.JobInfo) ([]byte, error) {
	if !isOrdinary(*info) {
		return json.Marshal(*info) // a copy, so that info stays on its caller's stack
	}
	var buf [1024]byte
	b := strconv.AppendUint(append(buf[:0], `{"seq":`...), info.Seq, 10)
	b = appendString(b, `,"id":`, info.ID)
	b = appendString(b, `,"msg_id":`, info.MsgID)
	b = appendString(b, `,"subject":`, info.Subject)
	b = appendString(b, `,"tenant":`, info.Tenant)
	b = appendString(b, `,"key":`, info.Key)
	b = strconv.AppendInt(append(b, `,"priority":`...), int64(info.Priority), 10)
	b = appendString(b, `,"state":`, string(info.State))
	b = appendString(b, `,"consumer":`, info.Consumer)
	b = appendStrings(b, `,"batches":`, info.Batches)
	b = appendTime(b, `,"published":`, info.Published)
	b = appendTime(b, `,"started":`, info.Started)
	b = appendTime(b, `,"ended":`, info.Ended)
	b = appendString(b, `,"worker":`, info.Worker)
	b = strconv.AppendUint(append(b, `,"attempts":`...), info.Attempts, 10)
	if info.MaxAttempts != 0 {
		b = strconv.AppendInt(append(b, `,"max_attempts":`...), int64(info.MaxAttempts), 10)
	}
	b = appendString(b, `,"backoff":`, info.Backoff)
	b = appendString(b, `,"traceparent":`, info.TraceParent)
	b = appendBytes(b, `,"result":`, info.Result)
	b = appendBytes(b, `,"data":`, info.Data)
	b = strconv.AppendInt(append(b, `,"size":`...), int64(info.Size), 10)
	return bytes.Clone(append(b, '}')), nil
}

// isOrdinary reports whether a record has its required fields, and none that encodeRecord does not write.
func isOrdinary(r jsapi.JobInfo) bool {
	if r.Subject == "" || r.State == "" || r.Published.IsZero() {
		return false
	}
	r.ID, r.MsgID, r.Subject, r.Tenant, r.Key, r.State, r.Consumer, r.Worker = "", "", "", "", "", "", "", ""
	r.Seq, r.Priority, r.Attempts, r.MaxAttempts, r.Size = 0, 0, 0, 0, 0
	r.Published, r.Started, r.Ended = time.Time{}, time.Time{}, time.Time{}
	r.Backoff, r.TraceParent, r.Result, r.Data, r.Batches = "", "", nil, nil, nil
	return reflect.ValueOf(&r).Elem().IsZero()
}

// appendString, appendStrings, appendTime and appendBytes append a key and its value, unless the value is empty.
func appendString(b []byte, key, value string) []byte {
	if value == "" {
		return b
	}
	return appendQuoted(append(b, key...), value)
}

func appendStrings(b []byte, key string, values []string) []byte {
	if len(values) == 0 {
		return b
	}
	b = append(append(b, key...), '[')
	for _, value := range values {
		b = append(appendQuoted(b, value), ',')
	}
	b[len(b)-1] = ']'
	return b
}

func appendQuoted(b []byte, value string) []byte {
	for _, c := range []byte(value) {
		if c < ' ' || c > '~' || c == '"' || c == '\\' || c == '<' || c == '>' || c == '&' {
			quoted, _ := json.Marshal(value) // a string always encodes
			return append(b, quoted...)
		}
	}
	return append(append(append(b, '"'), value...), '"')
}

func appendTime(b []byte, key string, value time.Time) []byte {
	if value.IsZero() {
		return b
	}
	return append(value.AppendFormat(append(append(b, key...), '"'), time.RFC3339Nano), '"')
}

func appendBytes(b []byte, key string, value []byte) []byte {
	if len(value) == 0 {
		return b
	}
	return append(base64.StdEncoding.AppendEncode(append(append(b, key...), '"'), value), '"')
}
