package jobqueue

import (
	"encoding/binary"
	"encoding/json"
	"fmt"
	"time"

	"github.com/holdfast-mq/holdfast/ingress/jobs"
	"github.com/holdfast-mq/holdfast/ingress/jobs/digest"
	"github.com/holdfast-mq/holdfast/ingress/jobs/erasure"
	"github.com/holdfast-mq/holdfast/ingress/jobs/rowkind"
	"github.com/holdfast-mq/holdfast/ingress/jsapi"
	"github.com/holdfast-mq/holdfast/ingress/stream/publish"
	"github.com/holdfast-mq/holdfast/storage/record"
)

// The ID of a digest's message is kept for at least one messageIDPeriod, and at most two.
const messageIDPeriod = 24 * time.Hour

// digests implements publish.Digests.
type digests struct {
	queue *Queue
	// ids has the job that has got each recent message. A mailbox cannot keep these, because it ends with its job.
	ids Enqueues
}

func newDigests(q *Queue) *digests {
	q.rows.Filter(rowkind.MessageID)
	ids := Enqueues{queue: q, period: int64(messageIDPeriod), listKind: rowkind.MessageIDPeriods, kind: rowkind.MessageID}
	return &digests{queue: q, ids: ids}
}

func (h *publishHook) Digests() publish.Digests { return h.queue.digests } //nolint:ireturn // as publish.JobQueue requires

func (d *digests) CheckLevel() *jsapi.Error {
	if err := d.queue.group.Features.Require(digest.Level, "a digest"); err != nil {
		return jsapi.WithText(jsapi.CodeBadRequest, err.Description)
	}
	return nil
}

func (d *digests) Earlier(message *digest.Message) (seq uint64) {
	if message.Key != nil {
		value, _ := d.ids.Get(message.Key)
		seq, _ = binary.Uvarint(value)
	}
	return seq
}

func (d *digests) Living(name jobs.Name) *record.Message {
	q := d.queue
	seq, held := q.unique.Lookup(name)
	if !held || (len(q.withDead) > 0 && q.storedState(seq) == jsapi.JobDead) {
		return nil
	}
	return q.plannedMessage(seq)
}

func (d *digests) Join(job *record.Message, message *digest.Message) *jsapi.Error {
	index := controlIndex{d.queue}
	if err := index.Admit(job.Seq, &jsapi.JobSignalRequest{Topic: message.Topic, Value: message.Value}); err != nil {
		return err
	}
	if err := index.Send(job, message.Topic, "", message.Value); err != nil {
		return jsapi.ErrStoreFailed(err.Error())
	}
	d.noteMessage(job.Seq, message)
	return nil
}

func (d *digests) Start(seq uint64, message *digest.Message) {
	q := d.queue
	if q.plannedMessage(seq) != nil { // otherwise a limit of the queue has evicted it
		_ = q.journals.Send(seq, message.Topic, "", message.Value, q.suspensions.stampArrival()) // the mailbox is empty
		d.noteMessage(seq, message)
	}
}

func (d *digests) noteMessage(seq uint64, message *digest.Message) {
	d.queue.journals.MarkDigest(seq)
	if message.Key != nil {
		d.ids.Put(message.Key, binary.AppendUvarint(nil, seq))
	}
}

// nextTenant returns the first tenant from a tag on that has IDs of messages.
func (d *digests) nextTenant(from erasure.TenantTag) (_ erasure.TenantTag, found bool) {
	key := d.ids.first(from.Bytes())
	if key == nil {
		return 0, false
	}
	return erasure.TenantTag(binary.BigEndian.Uint64(key)), true
}

// eraseIDs deletes the IDs of a tenant's messages.
func (d *digests) eraseIDs(tenant erasure.TenantTag) {
	if next, found := d.nextTenant(tenant); found && next == tenant {
		d.ids.deleteRange(tenant.Bytes(), (tenant + 1).Bytes())
	}
}

// EraseMessageIDs implements control.Index.
func (x controlIndex) EraseMessageIDs(tenant string) { x.queue.digests.eraseIDs(erasure.TagOf(tenant)) }

// unread returns the unread messages of a stored digest by topic, or nil.
func (d *digests) unread(seq uint64) map[string]int {
	q := d.queue
	if !q.journals.IsDigest(seq) || q.plannedMessage(seq) == nil {
		return nil
	}
	return q.journals.Mailbox(seq).Unread()
}

// killAckedDigest handles the plain ack of a digest with unread messages, which only a dead letter can keep. Its handler is
// no workflow, so another run would not receive them either.
func (o *ackOp) killAckedDigest(unread map[string]int, now int64) jobs.Result {
	j := o.consumer
	if !o.holdsLease(j.scheduler.Attempt(o.seq)) {
		return jobs.Result{Outcome: jobs.LeaseLost}
	}
	topics, _ := json.Marshal(unread) // texts and numbers
	text := fmt.Sprintf("unread messages: the job was enqueued with messages, but its handler is not a workflow, and has "+
		"not received %.1024s. Make it a workflow that receives these topics, and redrive it", topics)
	j.queue.history.AddError(o.seq, jsapi.JobReasonTerm, text)
	o.diesUnread = true
	return j.scheduler.Term(o.seq, o.consumerSeq, text, now)
}
