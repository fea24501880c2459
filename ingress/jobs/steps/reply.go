package steps

import (
	"bytes"
	"encoding/base64"
	"fmt"
	"strings"
	"time"
	"unicode"
	"unicode/utf8"

	"github.com/holdfast-mq/holdfast/ingress/jobs"
	"github.com/holdfast-mq/holdfast/ingress/jsapi"
	"github.com/holdfast-mq/holdfast/storage/record"
)

// Reply is the checkpoint and the awaited signal in a worker's reply.
type Reply struct {
	// Checkpoint is nil if the reply has none. An empty one removes the job's checkpoint.
	Checkpoint []byte
	// Signal and Timeout are the arguments of jsapi.ReplySignal.
	Signal  string
	Timeout time.Duration
}

// noTimeout is the Timeout of a wait without a deadline.
const noTimeout time.Duration = -1

// ParseReply reads a worker's reply. It returns nil if that has neither a checkpoint nor an awaited signal. rejection is the
// answer if the reply is invalid.
func ParseReply(header, body []byte) (r *Reply, rejection string) {
	encoded := jobs.HeaderValue(header, jsapi.HdrJobCheckpoint)
	args, asks := bytes.CutPrefix(body, []byte(jsapi.ReplySignal))
	switch {
	case encoded == nil && !asks:
		return nil, ""
	case asks && len(args) > 0 && args[0] != ' ':
		return nil, jsapi.ReplyErrUnknown
	case len(encoded) > base64.StdEncoding.EncodedLen(jsapi.MaxJobCheckpoint):
		return nil, overLimit()
	}
	r = new(Reply)
	if asks && !r.parseSignal(string(args)) {
		return nil, jsapi.ReplyErrBadSignal
	}
	var err error
	if encoded != nil {
		r.Checkpoint, err = base64.StdEncoding.AppendDecode([]byte{}, encoded)
	}
	switch {
	case err != nil:
		return nil, jsapi.ReplyErrBadCheckpoint
	case len(r.Checkpoint) > jsapi.MaxJobCheckpoint:
		return nil, overLimit()
	}
	return r, ""
}

func overLimit() string {
	return fmt.Sprintf("%s: a checkpoint may have %d bytes", jsapi.ReplyErrTooLarge, jsapi.MaxJobCheckpoint)
}

func (r *Reply) parseSignal(args string) (valid bool) {
	name, timeout, _ := strings.Cut(strings.TrimSpace(args), " ")
	r.Signal = name
	if timeout == jsapi.DelayForever {
		r.Timeout = noTimeout
		return ValidName(name)
	}
	r.Timeout, valid = jobs.ParseDelay(timeout)
	return valid && ValidName(name)
}

// Deadline returns when a wait for the reply's signal ends if it begins now.
func (r *Reply) Deadline(now int64) int64 {
	if r.Timeout == noTimeout {
		return jobs.Forever
	}
	return jsapi.After(now, int64(r.Timeout))
}

// deliveryRoom is the bytes that a delivery needs for the job's progress and the names of the added headers.
const deliveryRoom = 1 << 10

// CheckDelivery returns the answer to a reply whose checkpoint would make the delivery of a job exceed maxPayload.
func (r *Reply) CheckDelivery(m *record.Message, maxPayload int) (rejection string) {
	names := 2 * len(m.Subject) // see jobs.Rules.WithNames
	size := len(m.Header) + len(m.Payload) + names + deliveryRoom + base64.StdEncoding.EncodedLen(len(r.Checkpoint))
	if len(r.Checkpoint) == 0 || size <= maxPayload {
		return ""
	}
	return fmt.Sprintf("%s: the job and its checkpoint in base64 must fit max_payload of %d bytes",
		jsapi.ReplyErrTooLarge, maxPayload)
}

// MaxName is the longest name of a signal in bytes.
const MaxName = 255

// ValidName reports whether text can name a signal.
func ValidName(text string) bool {
	return text != "" && len(text) <= MaxName && utf8.ValidString(text) &&
		!strings.ContainsFunc(text, func(r rune) bool { return unicode.IsSpace(r) || unicode.IsControl(r) })
}
