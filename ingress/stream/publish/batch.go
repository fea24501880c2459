package publish

import (
	"bytes"
	"encoding/json"
	"strings"

	"github.com/holdfast-mq/holdfast/ingress/jsapi"
	"github.com/holdfast-mq/holdfast/ingress/plan"
	"github.com/holdfast-mq/holdfast/storage/record"
)

// fastBatchSuffix ends the reply subject of a message in a fast batch.
const fastBatchSuffix = ".$FI"

// FastBatchReply returns the client's reply subject if the message belongs to a fast batch, and otherwise "". Behind a
// service import, that subject is in Nats-Request-Info.
func (o *Op) FastBatchReply() string {
	if strings.HasSuffix(o.replySubject, fastBatchSuffix) {
		return o.replySubject
	}
	if !o.parsed.RequestInfo {
		return ""
	}
	return importedFastBatchReply(o.header)
}

func importedFastBatchReply(header []byte) string {
	text, _ := jsapi.HeaderGet(header, jsapi.HdrRequestInfo)
	if !bytes.Contains(text, []byte(fastBatchSuffix+`"`)) {
		return ""
	}
	var info struct {
		Reply string `json:"reply"`
	}
	if json.Unmarshal(text, &info) != nil || !strings.HasSuffix(info.Reply, fastBatchSuffix) {
		return ""
	}
	return info.Reply
}

// Headers returns the message's parsed headers, which must not be changed.
func (o *Op) Headers() *jsapi.PublishHeaders { return o.parsed }

// JoinBatch makes the publish a part of an atomic or fast batch, which then sends the replies instead of the Op. It returns
// the errors that JetStream reports when such a message arrives. s is nil if the stream is being deleted.
func (o *Op) JoinBatch(s *plan.Stream) *jsapi.Error {
	err := o.joinBatch(s)
	if err != nil {
		o.reportEarlyRejection()
		o.target.countRejected(1, o.subject, err)
	}
	return err
}

func (o *Op) joinBatch(s *plan.Stream) *jsapi.Error {
	o.batched, o.replied = true, true
	if o.parsed.RequiredLevel != nil {
		o.header = jsapi.HeaderRemove(o.header, jsapi.HdrRequiredLevel)
	}
	switch {
	case s == nil:
		return jsapi.NewError(jsapi.CodeStreamNotFound)
	case o.target.Config.Sealed:
		return jsapi.NewError(jsapi.CodeStreamSealed)
	}
	o.stripHeaders()
	if err := o.target.admitBatchBytes(s, plan.StoredSize(o.subject, o.header, o.payload)); err != nil {
		return err
	}
	o.updateQuota(s) // releases the charge, because nothing is stored yet
	if n := int(o.target.Config.MaxMsgSize); n >= 0 && len(o.header)+len(o.payload) > n {
		return jsapi.NewError(jsapi.CodeStreamMessageExceedsMaximum)
	}
	return nil
}

// admitBatchBytes checks the disk space and the quotas for size bytes of a batch, and charges them; see quota.Meter.Admit.
func (t *Target) admitBatchBytes(s *plan.Stream, size uint64) *jsapi.Error {
	if t.lowOnDisk() {
		return jsapi.ErrLowDiskSpace()
	}
	if t.Quota.On() {
		return t.Quota.Admit(t.Config, s.State().Bytes, size)
	}
	return nil
}

// Result returns the outcome of the last Plan.
func (o *Op) Result() (jsapi.PubAck, *jsapi.Error) { return o.ack, o.err }

// asMessage returns the subject, header and payload that the publish would store.
func (o *Op) asMessage() *record.Message {
	return &record.Message{Subject: o.subject, Header: o.header, Payload: o.payload}
}
