package outbox

import (
	"bytes"
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"strings"
	"unicode"
	"unique"

	"github.com/nats-io/nats.go"

	"github.com/holdfast-mq/holdfast/ingress/jsapi"
	"github.com/holdfast-mq/holdfast/ingress/jsapi/schedule"
)

// maxSubject keeps a publish within the server's protocol line of 4 KiB. A longer line ends the connection.
const maxSubject = 3 << 10

// An invalidError is a defect of the row itself. Other errors are retried.
type invalidError struct{ error }

func invalidRow(format string, args ...any) error { return invalidError{fmt.Errorf(format, args...)} }

func isInvalid(err error) bool {
	_, ok := errors.AsType[invalidError](err)
	return ok
}

// A job is a row that is being published to a queue.
type job struct {
	entry entry
	msg   *nats.Msg
	// A job is not sent while an earlier one that holds one of the names in follows has no PubAck.
	holds, follows []name
	err            error // of its publish
}

// A name is a key, a unique name or a batch, within a queue.
type name struct{ tenant, kind, value string }

// checkSubject returns nil or an invalidError.
func checkSubject(s string) error {
	switch {
	case len(s) > maxSubject:
		return invalidRow("the subject is longer than %d bytes", maxSubject)
	case !jsapi.ValidLiteral(s) || strings.ContainsFunc(s, unicode.IsControl) || strings.Contains(s, " ") ||
		strings.HasPrefix(s, "$"):
		return invalidRow("%.100q is not the subject of a job; give one without spaces, wildcards or a leading $", s)
	}
	return nil
}

// toMessage returns the publish of a row, or an invalidError.
func (r *row) toMessage() (*nats.Msg, error) {
	switch {
	case r.TooLarge:
		return nil, invalidRow("the payload exceeds the server's max_payload, or the headers exceed 64 KiB")
	case r.ID == "":
		return nil, invalidRow("the id is empty; give a UUID")
	case r.TwoPayloads:
		return nil, invalidRow("both payload and payload_text are set; set one of them to NULL")
	}
	if err := checkSubject(r.Subject); err != nil {
		return nil, err
	}
	h, err := parseHeaders(r.Headers)
	if err != nil {
		return nil, err
	}
	if headerValue(h, jsapi.HdrMsgID) != "" {
		return nil, invalidRow("the header %s is set from the column id; use %s for an ID of your own",
			jsapi.HdrMsgID, jsapi.HdrJobID)
	}
	// These rows would never get a PubAck.
	if slices.Contains([]string{"1", "true", "on"}, strings.ToLower(headerValue(h, "Nats-Trace-Only"))) &&
		headerValue(h, "Nats-Trace-Dest") != "" {
		return nil, invalidRow("the header Nats-Trace-Only keeps the job from being stored; leave it out")
	}
	if h.Get(jsapi.HdrBatchID) != "" && h.Get(jsapi.HdrBatchCommit) == "" {
		return nil, invalidRow("rows are not published as an atomic batch; leave out the header %s", jsapi.HdrBatchID)
	}
	if isAmbiguous(h) { // the row's transaction has committed, so a rejection would lose its job
		h.Set(jsapi.HdrKeepMeaning, "true")
	}
	h.Set(jsapi.HdrMsgID, r.ID)
	if headerValue(h, jsapi.HdrJobID) == "" && h.Get(jsapi.HdrSchedule) == "" { // a schedule cannot have an ID
		h.Set(jsapi.HdrJobID, r.ID)
	}
	return &nats.Msg{Subject: r.Subject, Header: h, Data: r.Payload}, nil
}

// isAmbiguous reports whether the server would reject a duration or a pattern in the headers as ambiguous.
func isAmbiguous(h nats.Header) bool {
	for field, values := range h {
		if schedule.CheckHeader(field, values[0]) != nil {
			return true
		}
	}
	return false
}

// parseHeaders reads a JSON object whose values are strings, numbers, booleans or arrays of them. The labels may be an
// object.
func parseHeaders(text []byte) (nats.Header, error) {
	var fields map[string]any
	decoder := json.NewDecoder(bytes.NewReader(text))
	decoder.UseNumber()
	if len(text) > 0 && decoder.Decode(&fields) != nil {
		return nil, invalidRow(`the headers are not a JSON object such as {"Holdfast-Key": "order-7"}`)
	}
	h := nats.Header{}
	for field, value := range fields {
		if field == "" || strings.ContainsFunc(field, func(r rune) bool { return r <= ' ' || r > '~' || r == ':' }) {
			return nil, invalidRow("%.100q is not the name of a header", field)
		}
		if labels, isObject := value.(map[string]any); isObject && strings.EqualFold(field, jsapi.HdrJobLabels) {
			text, err := labelsText(labels)
			if err != nil {
				return nil, err
			}
			h.Add(jsapi.HdrJobLabels, text)
			continue
		}
		values, isArray := value.([]any)
		if !isArray {
			values = []any{value}
		}
		for _, v := range values {
			if !isScalar(v) {
				return nil, invalidRow("the header %.100q is null or nested; give a string, or leave it out", field)
			}
			if text := fmt.Sprint(v); !strings.ContainsAny(text, "\r\n\x00") {
				h.Add(field, text)
				continue
			}
			return nil, invalidRow("the header %.100q has a line break or a null character", field)
		}
	}
	return h, nil
}

func isScalar(value any) bool {
	switch value.(type) {
	case string, json.Number, bool:
		return true
	}
	return false
}

// labelsText returns the header for an object of labels. Like a header, a label may be a number or a boolean.
func labelsText(labels map[string]any) (string, error) {
	texts := make(map[string]string, len(labels))
	for label, value := range labels {
		if !isScalar(value) {
			return "", invalidRow("the label %.100q is null or nested; give a string, or leave it out", label)
		}
		texts[label] = fmt.Sprint(value)
	}
	valid, err := jsapi.NewLabels(texts)
	if err != nil {
		return "", invalidRow("invalid %s: %v", jsapi.HdrJobLabels, err)
	}
	return cmp.Or(string(valid), "{}"), nil
}

// headerValue returns the value of a header whose name may have any case.
func headerValue(h nats.Header, field string) string {
	for key, values := range h {
		if strings.EqualFold(key, field) {
			return strings.Trim(values[0], " \t")
		}
	}
	return ""
}

// newJob finds the names that order a message within its queue.
func newJob(e entry, m *nats.Msg, queue *jsapi.StreamConfig) *job {
	j := &job{entry: e, msg: m}
	tenant, key := queue.JobQueue().FromSubject(m.Subject)
	tenant = cmp.Or(tenant, headerValue(m.Header, jsapi.HdrJobTenant))
	key = cmp.Or(key, headerValue(m.Header, jsapi.HdrJobKey))
	j.entry.tenant = unique.Make(tenant)
	names := func(kind string, values ...string) (all []name) {
		for _, value := range values {
			value = strings.TrimSpace(value)
			if value != "" {
				all = append(all, name{tenant, kind, value})
			}
		}
		return all
	}
	batches := func(field string) []name { return names("batch", strings.Split(headerValue(m.Header, field), ",")...) }
	exclusive := append(names("key", key), names("unique", headerValue(m.Header, jsapi.HdrJobUnique))...)
	j.holds = append(batches(jsapi.HdrJobBatch), exclusive...)
	j.follows = append(batches(jsapi.HdrJobAfter), exclusive...)
	return j
}
