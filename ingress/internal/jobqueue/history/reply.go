package history

import (
	"bytes"
	"strings"
	"unicode/utf8"

	"github.com/holdfast-mq/holdfast/ingress/jsapi"
)

const crlf = "\r\n"

// Reply is what a worker's reply says about its job.
type Reply struct {
	// Result is that of an ack. It shares the memory of the body.
	Result []byte
	// Truncated is set if the worker has cut the result.
	Truncated bool
	// Error is that of a nak or term: valid UTF-8 of at most jsapi.MaxJobErrorText bytes.
	Error string
	// Progress is nil if the reply has none. An empty one removes the job's progress.
	Progress []byte
}

// ParseReply reads a worker's reply, whose body was parsed into ack. It changes ack to an AckAck if the body has a
// result. rejection is the answer to a reply that must have no effect.
func (q *Queue) ParseReply(ack *jsapi.Ack, header, body []byte) (r Reply, rejection string) {
	if result, ok := bytes.CutPrefix(body, []byte(jsapi.ReplyAck+" ")); ok {
		ack.Kind, r.Result = jsapi.AckAck, result
	}
	if !q.On() {
		header = nil
	}
	r.Truncated = bytes.EqualFold(headerValue(header, jsapi.HdrJobResultTruncated), []byte("true"))
	r.Progress = headerValue(header, jsapi.HdrJobProgress)
	switch {
	case len(r.Result) > 0 && !q.On():
		return Reply{}, jsapi.ReplyErrNoHistory
	case len(r.Result) > jsapi.MaxJobResult || len(r.Progress) > jsapi.MaxJobProgress:
		return Reply{}, jsapi.ReplyErrTooLarge
	case bytes.ContainsAny(r.Progress, crlf): // a client would read what follows as another header of the next delivery
		r.Progress = []byte(strings.NewReplacer("\r", " ", "\n", " ").Replace(string(r.Progress)))
	}
	if ack.Kind == jsapi.AckNak || ack.Kind == jsapi.AckTerm {
		r.Error = errorText(ack, header, body)
	}
	return r, ""
}

// errorText returns the error of a nak or term. The header takes precedence over the body.
func errorText(ack *jsapi.Ack, header, body []byte) string {
	text := headerValue(header, jsapi.HdrJobError)
	switch {
	case len(text) > 0:
	case ack.Kind == jsapi.AckTerm:
		text = bytes.TrimSpace(body[len(jsapi.ReplyTerm):])
	case !ack.HasDelay:
		text = bytes.TrimSpace(body[len(jsapi.ReplyNak):])
	}
	var b strings.Builder
	for len(text) > 0 {
		r, size := utf8.DecodeRune(text)
		if b.Len()+utf8.RuneLen(r) > jsapi.MaxJobErrorText {
			break
		}
		b.WriteRune(r)
		text = text[size:]
	}
	return b.String()
}

// headerValue returns the value of the first header with a name in any case, or nil if there is none.
func headerValue(block []byte, name string) []byte {
	for _, rest, _ := bytes.Cut(block, []byte(crlf)); len(rest) > 0; {
		var line []byte
		line, rest, _ = bytes.Cut(rest, []byte(crlf))
		if len(line) <= len(name) || line[len(name)] != ':' || !bytes.EqualFold(line[:len(name)], []byte(name)) {
			continue
		}
		if value := bytes.Trim(line[len(name)+1:], " \t"); len(value) > 0 {
			return value
		}
		return []byte{}
	}
	return nil
}
