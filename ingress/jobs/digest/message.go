package digest

import (
	"bytes"
	"crypto/sha256"
	"encoding/base64"
	"encoding/json"
	"fmt"
	"slices"

	"github.com/holdfast-mq/holdfast/ingress/jobs"
	"github.com/holdfast-mq/holdfast/ingress/jobs/erasure"
	"github.com/holdfast-mq/holdfast/ingress/jobs/mailbox"
	"github.com/holdfast-mq/holdfast/ingress/jobs/steps"
	"github.com/holdfast-mq/holdfast/ingress/jsapi"
)

const (
	// Level is the feature level of digests, and of the wait for all messages.
	Level = 17
	// MaxValue is the largest value of a Message.
	MaxValue = mailbox.MaxListBytes
)

// Message is the message of a publish.
type Message struct {
	Topic string
	Value []byte
	// Key identifies a repeat of the message, and is nil if it has no ID. It begins with the erasure.TenantTag.
	Key []byte

	id []byte
}

// Cut returns the Message of a publish, or nil if it has none, and the header block of its job. The publish's IDs belong to
// the message, so that block lacks them.
func Cut(header []byte) (_ *Message, rest []byte, _ *jsapi.Error) {
	text := jobs.HeaderValue(header, jsapi.HdrJobMessage)
	if text == nil {
		return nil, header, nil
	}
	topic, value, _ := bytes.Cut(text, []byte(" "))
	m := &Message{Topic: string(topic), id: jobs.HeaderValue(header, jsapi.HdrJobID)}
	if m.id == nil {
		m.id = jobs.HeaderValue(header, jsapi.HdrMsgID)
	}
	for _, problem := range [...]string{jobs.HeaderMistake(header), m.setValue(value), checkOptions(header)} {
		if problem != "" {
			return nil, header, jsapi.WithText(jsapi.CodeBadRequest, problem)
		}
	}
	return m, jobs.WithoutHeaders(header, jsapi.HdrJobMessage, jsapi.HdrJobID, jsapi.HdrMsgID), nil
}

// setValue decodes the value of a message, and validates the message.
func (m *Message) setValue(text []byte) (problem string) {
	var valid bool
	if encoded, ok := bytes.CutPrefix(text, []byte(jsapi.MessageInBase64)); ok {
		value, err := base64.StdEncoding.AppendDecode(nil, encoded)
		m.Value, valid = value, err == nil
	} else {
		m.Value, valid = text, json.Valid(text)
	}
	switch {
	case !steps.ValidName(m.Topic):
		return fmt.Sprintf("invalid topic %.64q in %s: use 1 to %d bytes without spaces or control characters",
			m.Topic, jsapi.HdrJobMessage, steps.MaxName)
	case !valid:
		return fmt.Sprintf("invalid value %.64q in %s: use %s",
			text, jsapi.HdrJobMessage, jsapi.JobHeaderAccepts(jsapi.HdrJobMessage))
	case len(m.Value) > MaxValue:
		return fmt.Sprintf("the value in %s has %d bytes: use at most %d, or send a reference",
			jsapi.HdrJobMessage, len(m.Value), MaxValue)
	}
	return ""
}

// checkOptions validates the other headers of a publish with a message.
func checkOptions(header []byte) (problem string) {
	if jobs.HeaderValue(header, jsapi.HdrJobReplace) != nil {
		return fmt.Sprintf("%s cannot be combined with a debounce (%s), which drops jobs: give only a unique name",
			jsapi.HdrJobMessage, jsapi.HdrJobReplace)
	}
	if jobs.HeaderValue(header, jsapi.HdrJobUnique) == nil {
		return jsapi.HdrJobMessage + " needs " + jsapi.HdrJobUnique + ", which names the job that gets the message"
	}
	for _, name := range [...]string{jsapi.HdrJobReuseID, jsapi.HdrJobBatch, jsapi.HdrJobAfter, jsapi.HdrJobParent} {
		if jobs.HeaderValue(header, name) != nil {
			return fmt.Sprintf("%s cannot be combined with %s, because many publishes share the job: remove one of them",
				jsapi.HdrJobMessage, name)
		}
	}
	return ""
}

// SetKey sets Key, for a message to a tenant's unique name.
func (m *Message) SetKey(tenant string, unique jobs.Name) {
	if len(m.id) > 0 {
		sum := sha256.Sum256(slices.Concat(unique[:], m.id))
		m.Key = append(erasure.TagOf(tenant).Bytes(), sum[:len(unique)]...)
	}
}
