package jobs

import (
	"cmp"
	"slices"
	"strings"
	"time"

	"github.com/holdfast-mq/holdfast/ingress/jsapi"
	"github.com/holdfast-mq/holdfast/storage/record"
)

// idScope keeps IDs apart from unique names, whose scope is a subject. Both are held in Unique.
const idScope = " "

// HdrAlias gives a job an ID without deduplication: the ID refers to the latest job that has it.
const HdrAlias = "X-Holdfast-Alias"

// IDName returns the Job.ID of the job with a tenant, which may be empty, and an ID. It is zero for an empty ID.
func IDName(tenant, id string) Name {
	if id == "" {
		return Name{}
	}
	return TenantName(tenant).ID(id)
}

// TenantName returns the Job.Tenant of a tenant, which may be empty.
func TenantName(tenant string) Name {
	if tenant == "" {
		return Name{}
	}
	return hashName(Name{}, "", []byte(tenant))
}

// ID returns the Job.ID of the job with an ID whose Job.Tenant is n.
func (n Name) ID(id string) Name { return hashName(n, idScope, []byte(id)) }

// MsgID scopes a message ID to the tenant n, for the duplicate window. The separator is a line break, which no job's
// message ID contains.
func (n Name) MsgID(id []byte) []byte {
	if n == (Name{}) {
		return id
	}
	return slices.Concat(id, []byte{'\n'}, n[:])
}

// BareMsgID reverses Name.MsgID.
func BareMsgID(scoped string) string {
	id, _, _ := strings.Cut(scoped, "\n")
	return id
}

// Tenant returns the Job.Tenant of a publish.
func (r Rules) Tenant(subject string, header []byte) Name {
	return TenantName(r.TenantText(subject, header))
}

// TenantText returns the tenant of a publish, or "".
func (r Rules) TenantText(subject string, header []byte) string {
	if tenant, _ := r.fromSubject(subject); tenant != "" {
		return tenant
	}
	return string(HeaderValue(header, jsapi.HdrJobTenant))
}

// DescribeHeaders fills in the fields of info that come from a job's headers and subject. For a schedule, it describes the
// jobs that the schedule creates.
func (r Rules) DescribeHeaders(info *jsapi.JobInfo, m *record.Message) {
	var h headers
	h.parse(m.Header)
	info.ID = cmp.Or(string(h.id), CutText(string(h.alias), maxNameLen))
	info.Priority = jsapi.DefaultJobPriority
	info.Backoff = cmp.Or(string(h.backoff), info.Backoff) // it may have those of its task
	info.Timeout = cmp.Or(string(h.timeout), info.Timeout)
	info.Batches, info.After = h.batchNames(), h.awaitedBatches()
	info.OnFailure = string(h.onFailure)
	info.Labels = jsapi.LabelsOf(h.labels)
	if h.scheduledAt != nil && len(h.schedule) == 0 {
		info.ScheduledAt = parseFiring(h.scheduledAt)
	}
	if parent := h.parseParent(Name{}); parent != nil {
		info.Parent = parent.Seq
	}
	if position, ok := h.parsePosition(); ok {
		info.Position = new(uint64)
		*info.Position = position
	}
	if p, ok := h.parsePriority(); ok {
		info.Priority = int(p)
	}
	subject := m.Subject
	if len(h.schedule) > 0 {
		subject = cmp.Or(string(h.target), subject)
	}
	tenant, key := r.fromSubject(subject)
	info.Tenant, info.Key = cmp.Or(tenant, string(h.tenant)), cmp.Or(key, string(h.key))
}

// parseFiring reads jsapi.HdrJobScheduledAt. A publisher may have set that, so the result is zero for an invalid value.
func parseFiring(text []byte) time.Time {
	at, err := time.Parse(time.RFC3339, string(text))
	if err != nil || !Timestamp(at.UnixNano()).Equal(at) {
		return time.Time{}
	}
	return at.UTC()
}

// ID returns the Job.ID of a publish that has passed Check.
func (r Rules) ID(subject string, header []byte) Name {
	var h headers
	h.parse(header)
	if h.id == nil {
		return Name{}
	}
	return r.jobOf(subject, &h, 0).ID
}

func (r Rules) checkID(h *headers) string {
	switch {
	case h.id == nil:
	case !r.History:
		return jsapi.HdrJobID + " needs a queue with history: set the queue's metadata " + jsapi.MetaHistory +
			", or remove the header"
	case len(h.id) > maxNameLen:
		return nameTooLong(jsapi.HdrJobID, h.id)
	case len(h.schedule) > 0:
		return jsapi.HdrJobID + " cannot be combined with " + jsapi.HdrSchedule + ", whose jobs would share it: " +
			"remove the header"
	}
	return ""
}

// Attempt describes the latest delivery of a job.
type Attempt struct {
	// Number counts from 1. It is 0 if this consumer has not delivered the job.
	Number uint64
	// Limit is the number at which a failure kills the job, or 0 for none.
	Limit int
	// Limits are those of the job and its task when it started.
	Limits Limits
	// ConsumerSeq and Start are those of the lease, or 0 if the job has none.
	ConsumerSeq uint64
	Start       int64
	// Gone is set if the job has left the stream, and only its lease remains.
	Gone bool
	// Worker is the value that SetWorker attached to the lease.
	Worker any
	// Tenant and Value are set if the job has a lease.
	Tenant, Value Name
}

// HasLease reports whether the attempt was running when it was described.
func (a Attempt) HasLease() bool { return a.Start != 0 }

// Attempt returns the latest delivery of a job.
func (s *Scheduler) Attempt(seq uint64) Attempt {
	if l := s.leases.bySeq[seq]; l != nil {
		return Attempt{
			Number: l.deliveries, Limit: s.policy.maxAttempts(l.limits), Limits: l.limits,
			ConsumerSeq: l.consumerSeq, Start: l.start, Gone: l.gone, Worker: l.worker,
			Tenant: l.lane.tenant, Value: l.value,
		}
	}
	e, _ := s.rows.jobRow(seq)
	return Attempt{Number: e.deliveries, Limit: s.policy.maxAttempts(e.limits), Limits: e.limits}
}

// WasDelivered reports whether a job has had a delivery, also one that used no attempt.
func (s *Scheduler) WasDelivered(seq uint64) bool {
	e, _ := s.rows.jobRow(seq)
	return e.snoozed || s.Attempt(seq).Number > 0
}

// SetDeathDetail sets the Detail of a job that has just died.
func (s *Scheduler) SetDeathDetail(seq uint64, detail string) {
	e, ok := s.rows.jobRow(seq)
	if !ok || !e.dead {
		return
	}
	death := s.index.deathOf(&e)
	death.Detail = cleanDetail(detail)
	if e.kept {
		s.index.putKept(e, death)
		return
	}
	s.rows.put(s.index.dead.key(s.rows.keyBuf[:0], e.pos()), death.appendTo(s.rows.valueBuf[:0]))
}
