package publish

import (
	"strings"
	"time"

	"github.com/holdfast-mq/holdfast/ingress/jsapi"
	"github.com/holdfast-mq/holdfast/storage/record"
)

// Republisher sends copies of committed messages to core NATS.
type Republisher interface {
	// Republish must not block. It may keep header and body, and must not change them.
	Republish(subject string, header, body []byte)
}

// UseTransforms prepares the subject transform and the republishing that t.Config specifies.
func (t *Target) UseTransforms(out Republisher) {
	// The configuration is valid, so the only error is an empty destination, which changes nothing.
	if tr := t.Config.SubjectTransform; tr != nil {
		t.transform, _ = jsapi.ParseTransform(tr.Source, tr.Destination)
	}
	if r := t.Config.RePublish; r != nil {
		if tr, err := jsapi.ParseTransform(r.Source, r.Destination); err == nil {
			t.republishRule = &republishRule{tr, r.HeadersOnly, out}
		}
	}
}

type republishRule struct {
	transform   *jsapi.Transform
	headersOnly bool
	republisher Republisher
}

// transformSubject applies the stream's transform, once, however often the publish is planned.
func (o *Op) transformSubject() *jsapi.Error {
	if !o.transformed {
		o.transformed = true
		if subject, ok := o.target.transform.Apply(o.subject); ok {
			o.subject = subject
		}
	}
	if strings.ContainsAny(o.subject, " \t\n") { // it would split a delivery's protocol line
		return jsapi.ErrStoreFailed("subject_transform produced a subject with white space; correct its destination")
	}
	return nil
}

// pendingRepublish is a message to republish once it is committed.
type pendingRepublish struct {
	rule        *republishRule
	message     *record.Message
	previousSeq uint64 // the previous message on its subject, for Nats-Last-Sequence
}

// republishMessage sends the stored message to core NATS, if the stream's republish rule matches its subject.
func (o *Op) republishMessage() {
	c := o.toRepublish
	if c == nil {
		return
	}
	o.toRepublish = nil
	m := c.message
	subject, ok := c.rule.transform.Apply(m.Subject)
	if !ok {
		return
	}
	h := jsapi.BeginHeader(make([]byte, 0, len(m.Header)+len(m.Subject)+192), m.Header)
	h = jsapi.AppendHeader(h, jsapi.HdrStream, o.target.Config.Name)
	h = jsapi.AppendHeader(h, jsapi.HdrSubject, m.Subject)
	h = jsapi.AppendHeaderUint(h, jsapi.HdrSequence, m.Seq)
	h = jsapi.AppendHeader(h, jsapi.HdrTimeStamp, time.Unix(0, m.Time).UTC().Format(time.RFC3339Nano))
	h = jsapi.AppendHeaderUint(h, jsapi.HdrLastSequence, c.previousSeq)
	body := m.Payload
	if c.rule.headersOnly {
		h = jsapi.AppendHeaderUint(h, jsapi.HdrMsgSize, uint64(len(body)))
		body = nil
	}
	c.rule.republisher.Republish(subject, jsapi.EndHeader(h), body)
}
