package publish

import (
	"bytes"
	"crypto/sha256"
	"encoding/binary"
	"fmt"
	"iter"
	"slices"

	"github.com/holdfast-mq/holdfast/ingress/jobs"
	"github.com/holdfast-mq/holdfast/ingress/jsapi"
	"github.com/holdfast-mq/holdfast/ingress/jsapi/coalesce"
	"github.com/holdfast-mq/holdfast/ingress/jsapi/reason"
	"github.com/holdfast-mq/holdfast/ingress/jsapi/unset"
	"github.com/holdfast-mq/holdfast/ingress/plan"
	"github.com/holdfast-mq/holdfast/storage/record"
)

// jobOverhead is the number of bytes that each job of a coalesced message adds in the planner's budget.
const jobOverhead = 192

// enqueues stores the outcomes of recent coalesced messages in the planned state, so that a repeat gets the same reply.
type enqueues interface {
	Get(id []byte) (outcomes []byte, ok bool)
	Put(id, outcomes []byte)
}

// Coalesced is a message with many jobs of one subject. Each is checked and stored like a publish of its own, and one
// reply has all outcomes. Only the server can use it.
type Coalesced struct {
	message        *Op // the enclosing message, which sends the reply; its err rejects all jobs
	recentOutcomes enqueues
	count          int             // the number of jobs, or 0 if the message is malformed
	fields         coalesce.Fields // the headers and the payload of each job
	outcomes       []coalesce.Outcome
	toRepublish    []*pendingRepublish

	// eachJob reuses these for every job, so that a job allocates only the bytes that the stream keeps.
	job        Op
	jobHeaders jsapi.PublishHeaders
}

// NewCoalesced returns the operation of a coalesced message to a job queue. It sets Size; the caller sets Arrived.
func NewCoalesced(target *Target, out Replier, m *record.Message, reply string, recent enqueues) *Coalesced {
	c := &Coalesced{message: New(target, out, m, reply), recentOutcomes: recent}
	count, _ := coalesce.Count(m.Header)
	fields, err := coalesce.Parse(m.Payload, count, coalesce.EnqueueFields)
	if err != nil {
		c.message.err = jsapi.WithText(jsapi.CodeBadRequest, err.Error())
		return c
	}
	c.message.err = c.checkOwnHeaders()
	if c.message.err == nil {
		c.count, c.fields = count, fields
		c.message.Size += count * jobOverhead
	}
	return c
}

// checkOwnHeaders rejects a header on the enclosing message that would have an effect on a single job.
func (c *Coalesced) checkOwnHeaders() *jsapi.Error {
	for line := range bytes.Lines(coalesce.Headers(c.message.header)) {
		name, _, _ := bytes.Cut(line, []byte(":"))
		if string(name) == jsapi.HdrMsgID || bytes.EqualFold(name, []byte(coalesce.Header)) {
			continue
		}
		if string(name) == unset.Header && c.message.target.FeatureLevel() >= unset.Level {
			continue
		}
		const prefix = "holdfast"
		hasHoldfastPrefix := len(name) > len(prefix) && bytes.EqualFold(name[:len(prefix)], []byte(prefix))
		resemblesName := func(known string) bool { return sameLetters(string(name), known) }
		if hasHoldfastPrefix || slices.ContainsFunc(natsHeaders(), resemblesName) {
			return jsapi.WithText(jsapi.CodeBadRequest, fmt.Sprintf(
				"coalesced message has the header %.64q: it takes only %s and %s, and each job has its own headers",
				name, coalesce.Header, jsapi.HdrMsgID))
		}
	}
	return nil
}

// eachJob yields an Op for each job, which is valid until the next one. The Op has a copy of the job's bytes, because a job
// that stays in memory must not keep the whole message there.
func (c *Coalesced) eachJob() iter.Seq2[int, *Op] {
	return func(yield func(int, *Op) bool) {
		m, fields := c.message, c.fields
		for i := range c.count {
			headers := fields.Next()
			payload := fields.Next()
			o := &c.job
			*o = Op{target: m.target, subject: m.subject, replied: true, parsed: &noHeaders}
			if len(headers) == 0 {
				o.payload = bytes.Clone(payload)
			} else {
				block := coalesce.AppendBlock(make([]byte, 0, coalesce.BlockOverhead+len(headers)+len(payload)), headers)
				o.header = slices.Clip(block)
				o.payload = block[len(block):] // shares the header's allocation
				o.payload = append(o.payload, payload...)
				o.parsed = &c.jobHeaders
				o.parsed.Parse(o.header)
			}
			if !yield(i, o) {
				return
			}
		}
	}
}

// Base implements plan.Op.
func (c *Coalesced) Base() *plan.OpBase { return &c.message.OpBase }

// CountUnacked is Op.CountUnacked for the whole message.
func (c *Coalesced) CountUnacked(n *int) { c.message.CountUnacked(n) }

// Refuse rejects all jobs without planning.
func (c *Coalesced) Refuse(e *jsapi.Error) {
	for _, o := range c.eachJob() {
		o.reportEarlyRejection()
	}
	if c.count > 0 {
		c.message.err = e
	}
	c.countRejected()
	c.replyWithError()
}

// replyWithError rejects the whole message, unless it has had a reply.
func (c *Coalesced) replyWithError() {
	c.message.err = reason.Add(c.message.err)
	c.message.sendReply()
}

// Shed is Op.Shed for the whole message.
func (c *Coalesced) Shed() { c.message.Shed() }

// Plan implements plan.Op. A repeat of an earlier message gets that message's outcomes. Otherwise Plan stores the jobs, and
// also their outcomes if the message has an ID and at least one job was accepted.
func (c *Coalesced) Plan(p *plan.Planner) uint64 {
	m := c.message
	if c.count == 0 { // the message is malformed, and NewCoalesced has set its error
		return noEnvelope
	}
	m.err = nil
	c.outcomes = nil
	c.toRepublish = nil
	s, err := p.Open(m.target.ID)
	if err != nil {
		m.err = jsapi.NewError(jsapi.CodeStreamNotFound)
		return noEnvelope
	}
	m.wasPlanned = true
	key := c.outcomesKey()
	if key != nil {
		if stored, repeated := c.recentOutcomes.Get(key); repeated {
			c.replayOutcomes(p, stored)
			return envelopeOfLastChange(s)
		}
	}
	c.storeJobs(p, s)
	if slices.ContainsFunc(c.outcomes, func(o coalesce.Outcome) bool { return o.Err == nil }) {
		if key != nil {
			c.recentOutcomes.Put(key, coalesce.Encode(c.outcomes))
		}
	} else if i := slices.IndexFunc(c.outcomes, func(o coalesce.Outcome) bool { return jsapi.IsTemporary(o.Err) }); i >= 0 {
		// No outcomes are stored, so a repeat of this message may still store the jobs. Rejecting it as a whole keeps the
		// client from also sending them in a new message.
		m.err = c.outcomes[i].Err
	}
	return envelopeOfLastChange(s)
}

// outcomesKey returns the key of the message's outcomes, or nil if it has no ID. The key includes the subject, so that a
// publisher can neither read nor suppress the jobs of another.
func (c *Coalesced) outcomesKey() []byte {
	m := c.message
	if len(m.parsed.MsgID) == 0 {
		return nil
	}
	var buf [128]byte
	b := binary.AppendUvarint(buf[:0], uint64(c.count))
	b = binary.AppendUvarint(b, uint64(len(m.subject)))
	b = append(b, m.subject...)
	b = append(b, m.parsed.MsgID...)
	sum := sha256.Sum256(b)
	return sum[:len(jobs.Name{})]
}

// replayOutcomes takes the stored outcomes of an earlier copy of the message. Another copy may have been rejected, so it
// also notifies the job batches that these members are not missing.
func (c *Coalesced) replayOutcomes(p *plan.Planner, stored []byte) {
	var err error
	c.outcomes, err = coalesce.Decode(stored, c.count)
	if err != nil {
		p.Fatal(&plan.RowError{Stream: c.message.target.ID, Err: err})
		return
	}
	batches := c.message.target.batchMembers()
	for i, o := range c.eachJob() {
		if seq := c.outcomes[i].Seq; batches != nil && seq != 0 && len(o.header) > 0 {
			job := o.asJob()
			batches.Retried([]record.Message{job}, job, seq)
		}
	}
}

// storeJobs checks and plans each job, and fills in c.outcomes.
func (c *Coalesced) storeJobs(p *plan.Planner, s *plan.Stream) {
	m := c.message
	c.outcomes = make([]coalesce.Outcome, c.count)
	var blocked blockedKeys
	var commonErr *jsapi.Error
	if _, ok := jsapi.HeaderGet(m.header, hdrNoTenant); ok {
		commonErr = m.target.checkTenantOptional()
	}
	due := m.expiryDue // from an earlier Plan; the first stored job writes that row again
	for i, o := range c.eachJob() {
		o.shed, o.err = m.shed, commonErr
		stop := o.resolveCoalesced(s, &blocked)
		if !stop {
			o.expiryDue = due
			o.planMessage(p, s)
			m.expiryDue = max(m.expiryDue, o.expiryDue)
			due = 0
		}
		if o.err != nil {
			o.reportRejectedMember(s, noEnvelope)
			blocked.blockKeyOf(o)
			o.ack = jsapi.PubAck{}
		}
		c.outcomes[i] = coalesce.Outcome{Seq: o.ack.Seq, Duplicate: o.ack.Duplicate, Err: o.err}
		if o.toRepublish != nil {
			c.toRepublish = append(c.toRepublish, o.toRepublish)
		}
	}
}

// resolveCoalesced runs the checks of one job of a coalesced message. If stop is true, the job must not be stored: it is
// rejected (o.err) or a duplicate (o.ack).
func (o *Op) resolveCoalesced(s *plan.Stream, blocked *blockedKeys) (stop bool) {
	if o.shed {
		o.err = jsapi.NewError(jsapi.CodeStreamTooManyRequests)
	} else if o.err == nil && len(o.header) > 0 {
		o.err = checkCoalescibleHeaders(o.parsed)
	}
	if o.err == nil {
		o.err = o.prepareMessage()
	}
	if o.err == nil && *blocked != nil {
		o.err = (*blocked)[o.jobKey()]
	}
	if o.err != nil {
		return true
	}
	_, stop = o.resolveAgainstState(s)
	return stop
}

// checkCoalescibleHeaders rejects the headers of a job that involve other subjects, other jobs or other messages.
func checkCoalescibleHeaders(h *jsapi.PublishHeaders) *jsapi.Error {
	_, batchSeq := h.BatchSeq()
	_, lastSeq := h.ExpectedLastSeq()
	_, lastSubjectSeq := h.ExpectedLastSubjectSeq()
	var name string
	switch {
	case h.HasSchedule():
		name = jsapi.HdrSchedule + "*"
	case len(h.Rollup) > 0:
		name = jsapi.HdrRollup
	case batchSeq || len(h.BatchID)+len(h.BatchCommit) > 0:
		name = "Nats-Batch-*"
	case lastSeq || lastSubjectSeq || len(h.ExpectedLastSubject)+len(h.ExpectedLastMsgID) > 0:
		name = "Nats-Expected-Last-*"
	default:
		return nil
	}
	return jsapi.WithText(jsapi.CodeBadRequest, name+" is not accepted in a coalesced message: publish this job alone")
}

// blockedKeys maps the key of each job that was rejected temporarily to its error. Later jobs with that key get the same
// error, so that they stay in order when the client sends them again.
type blockedKeys map[jobs.Name]*jsapi.Error

// blockKeyOf blocks the key of a rejected job if the client will retry it.
func (h *blockedKeys) blockKeyOf(o *Op) {
	if !jsapi.IsTemporary(o.err) {
		return
	}
	if key := o.jobKey(); key != (jobs.Name{}) {
		if *h == nil {
			*h = make(blockedKeys)
		}
		(*h)[key] = o.err
	}
}

// jobKey returns the key of a job, which is zero if it has none.
func (o *Op) jobKey() jobs.Name {
	job, _ := o.target.jobs.rules.Read(o.asMessage())
	return job.Key
}

// Done implements plan.Op.
func (c *Coalesced) Done(*plan.Planner) {
	m := c.message
	if m.unacked != nil {
		*m.unacked--
	}
	c.countRejected()
	for _, pending := range c.toRepublish {
		m.toRepublish = pending
		m.republishMessage()
	}
	if m.err != nil || m.replied {
		c.replyWithError()
		return
	}
	m.replied = true
	m.replier.Reply(m.replySubject, nil, coalesce.Reply(m.target.Config.Name, m.target.Lineage.ID(), c.outcomes))
	for i := range c.outcomes {
		if c.outcomes[i].Err == nil {
			m.observeAck()
		}
	}
}

// Fail implements plan.Op.
func (c *Coalesced) Fail(certain bool) { c.message.Fail(certain) }
