package control

import (
	"github.com/holdfast-mq/holdfast/ingress/jobs"
	"github.com/holdfast-mq/holdfast/ingress/jsapi"
	"github.com/holdfast-mq/holdfast/storage/record"
)

// hdrRequestID lets a client repeat a request whose reply was lost. The repeat succeeds and changes nothing, also after the
// job has ended.
const hdrRequestID = "X-Holdfast-Request-Id"

// A job remembers a request under its ID after one of these prefixes, which set it apart from the IDs of messages.
const (
	tookEffect = "\x00applied "
	wasIgnored = "\x00ignored " // the job had its signal already
)

// requestID returns the ID under which a job remembers the request, or "" if the request has none.
func (o *jobOp) requestID(prefix string) string {
	id := jobs.HeaderValue(o.call.Header, hdrRequestID)
	if len(id) == 0 {
		return ""
	}
	return prefix + string(id)
}

// hasSeen reports whether the job has had a message or request with an ID. m is nil if the job has ended.
func (o *jobOp) hasSeen(m *record.Message, id string) bool {
	switch env := &o.queue.env; {
	case id == "":
		return false
	case m == nil:
		return env.History.Receipts(o.info.Seq).Seen(id)
	default:
		return env.Journals.Mailbox(m.Seq).Seen(id)
	}
}

// rememberIfSpace makes a stored job remember a request that no quota has admitted, unless a quota is full.
func (o *jobOp) rememberIfSpace(m *record.Message, prefix string) {
	index := o.queue.env.Index
	if id := o.requestID(prefix); id != "" && index.HasSpaceToRemember(m.Seq) {
		index.Remember(m.Seq, id)
	}
}

// planOnce looks up the job, and calls change unless the request is a repeat. change must fail if its job is nil.
func (o *jobOp) planOnce(change func(*record.Message) *jsapi.Error) uint64 {
	q := o.queue
	if m := o.lookupJob(); o.err == nil && !o.hasSeen(m, o.requestID(tookEffect)) {
		o.err = change(m)
		if o.err == nil {
			o.rememberIfSpace(m, tookEffect)
			o.info = o.describeInDetail(m)
		}
	}
	return q.env.History.DependsOn()
}
