package history

import (
	"bytes"
	"encoding/base64"
	"encoding/json"
	"fmt"
	"strings"
	"unicode/utf8"

	"github.com/holdfast-mq/holdfast/ingress/jobs"
	"github.com/holdfast-mq/holdfast/ingress/jsapi"
)

const (
	crlf = "\r\n"
	// hdrErrorFields has the fields of the error of a nak or term, as a JSON object in base64.
	hdrErrorFields = "X-Holdfast-Error-Fields"
	// hdrSucceeded marks the term of a job whose handler has returned a result that cannot be saved.
	hdrSucceeded = "X-Holdfast-Succeeded"
)

// Reply is the information about a job in a worker's ack, nak, term or progress report.
type Reply struct {
	// Result is the result in an ack. It shares the memory of the body.
	Result []byte
	// Truncated is set if the worker has truncated the result.
	Truncated bool
	// ByHand is set if the result comes from a request instead; see jsapi.JobInfo.ByHand.
	ByHand string
	// Error is the error text of a nak or term: valid UTF-8 of at most jsapi.MaxJobErrorBytes.
	Error string
	// Fields are the structured fields of that error.
	Fields jsapi.ErrorFields
	// Succeeded is set if the job fails although its handler has succeeded.
	Succeeded bool
	// Progress is nil if the reply has none. An empty one removes the job's progress.
	Progress []byte
}

// ParseReply reads the header of a worker's reply, and checks the result in its body, which may be nil. If rejection is not
// empty, the reply must have no effect, and the worker gets that text.
func (q *Queue) ParseReply(header, result []byte) (r Reply, rejection string) {
	r.Result = result
	r.Truncated = bytes.EqualFold(jobs.HeaderValue(header, jsapi.HdrJobResultTruncated), []byte("true"))
	if q.On() {
		r.Progress = jobs.HeaderValue(header, jsapi.HdrJobProgress)
	}
	mayNotFit := len(result) > jsapi.MaxJobResult || len(r.Progress) > jsapi.MaxJobProgress || !q.On()
	if mayNotFit {
		rejection = q.applyLimits(&r, header)
	}
	if rejection != "" {
		return Reply{}, rejection
	}
	if bytes.ContainsAny(r.Progress, crlf) { // a client would read what follows as another header of the next delivery
		r.Progress = []byte(strings.NewReplacer("\r", " ", "\n", " ").Replace(string(r.Progress)))
	}
	return r, ""
}

// applyLimits shortens the reports that exceed their limits, because the work that they describe is done.
func (q *Queue) applyLimits(r *Reply, header []byte) (rejection string) {
	limit := q.stream.Config().ResultLimit()
	tooLarge := len(r.Result) > limit
	switch {
	case tooLarge && string(jobs.HeaderValue(header, jsapi.HdrJobCanTruncate)) == "true":
		return jsapi.ReplyErrTooLarge
	case tooLarge:
		const cause = "it has %d bytes, and the queue's limit is %d; store it elsewhere, and return a reference"
		r.Result = fmt.Appendf(nil, jsapi.NotStoredPrefix+cause, len(r.Result), limit)
		r.Truncated = true
	}
	if len(r.Progress) > jsapi.MaxJobProgress {
		r.Progress = []byte(jobs.CutText(string(r.Progress), jsapi.MaxJobProgress))
	}
	return ""
}

// ParseFailure is ParseReply for a nak or term, whose body has the given error text.
func (q *Queue) ParseFailure(header, text []byte) (r Reply, rejection string) {
	r, rejection = q.ParseReply(header, nil)
	if rejection != "" {
		return r, rejection
	}
	if !q.On() {
		header = nil
	}
	if stated := jobs.HeaderValue(header, jsapi.HdrJobError); len(stated) > 0 { // it takes precedence over the body
		text = stated
	}
	r.Error = q.truncateError(text)
	r.Fields = parseErrorFields(jobs.HeaderValue(header, hdrErrorFields))
	r.Succeeded = string(jobs.HeaderValue(header, hdrSucceeded)) == "true"
	return r, ""
}

// parseErrorFields returns nothing for an invalid value, because the failure must be recorded in any case.
func parseErrorFields(value []byte) jsapi.ErrorFields {
	text, err := base64.StdEncoding.AppendDecode(nil, value)
	if err != nil || len(text) > jsapi.MaxJobErrorBytes || !bytes.HasPrefix(text, []byte("{")) ||
		!utf8.Valid(text) || !json.Valid(text) {
		return ""
	}
	return jsapi.ErrorFields(text)
}

// truncateError returns the text of an error as valid UTF-8, within the size limit.
func (q *Queue) truncateError(text []byte) string {
	var b strings.Builder
	for len(text) > 0 {
		r, size := utf8.DecodeRune(text)
		if b.Len()+utf8.RuneLen(r) > jsapi.MaxJobErrorBytes {
			break
		}
		b.WriteRune(r)
		text = text[size:]
	}
	return b.String()
}
