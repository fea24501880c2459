package jobs

import (
	"fmt"
	"slices"
	"strconv"

	"github.com/holdfast-mq/holdfast/ingress/jsapi"
)

// Lease is the delivery that a job names as its parent.
type Lease struct {
	Queue, Consumer  string
	Seq, ConsumerSeq uint64
	// Tenant is the tenant of the child.
	Tenant Name
}

// Grants reports whether a lease of this consumer may publish children: its job is stored, has the child's tenant and has
// not timed out.
func (s *Scheduler) Grants(parent *Lease, now int64) bool {
	l := s.leases.bySeq[parent.Seq]
	return l != nil && l.consumerSeq == parent.ConsumerSeq && !l.gone && l.lane.tenant == parent.Tenant &&
		l.timeoutAt() > max(now, s.policy.clock)
}

// parseParent returns the valid parent of a job, or nil.
func (h *headers) parseParent(tenant Name) *Lease {
	if h.parent == nil {
		return nil
	}
	ack, ok := jsapi.ParseAckReply(string(h.parent))
	if !ok || ack.StreamSeq == 0 || ack.StreamSeq == jsapi.NoSequence {
		return nil
	}
	return &Lease{
		Queue: ack.Stream, Consumer: ack.Consumer, Seq: ack.StreamSeq, ConsumerSeq: ack.ConsumerSeq, Tenant: tenant,
	}
}

// parsePosition returns the valid position of a job.
func (h *headers) parsePosition() (position uint64, ok bool) {
	if h.position == nil {
		return 0, false
	}
	position, err := strconv.ParseUint(string(h.position), 10, 32)
	return position, err == nil && position <= jsapi.MaxJobPosition
}

// ReusesID reports whether a publish that has passed Check may take the ID of a dead or cancelled job.
func ReusesID(header []byte) bool {
	var h headers
	h.parse(header)
	return h.reuseID != nil
}

// checkDependentHeaders validates the headers that are valid only together with another header or a setting of the queue.
func (r Rules) checkDependentHeaders(h *headers) string {
	if h.message != nil { // a publish that may have a message has removed the header by now
		return jsapi.HdrJobMessage + " cannot be part of a schedule, an atomic or fast batch, or an import: " +
			"publish the job by itself"
	}
	if h.parent == nil && h.position == nil && h.empty == nil && h.reuseID == nil && h.maxDelay == nil {
		return ""
	}
	_, placed := h.parsePosition()
	_, bounded := h.parseMaxDelay()
	for _, header := range [...]struct {
		name   string
		value  []byte
		valid  bool
		needs  string
		hasAll bool
	}{
		{
			jsapi.HdrJobParent, h.parent, h.parseParent(Name{}) != nil,
			"a queue with history (" + jsapi.MetaHistory + ")", r.History,
		},
		{jsapi.HdrJobPosition, h.position, placed, jsapi.HdrJobBatch, h.batch != nil},
		{jsapi.HdrJobEmpty, h.empty, h.awaitsEmpty(), jsapi.HdrJobAfter, h.after != nil},
		{jsapi.HdrJobReuseID, h.reuseID, string(h.reuseID) == "true", jsapi.HdrJobID, h.id != nil},
		{jsapi.HdrJobMaxDelay, h.maxDelay, bounded, jsapi.HdrJobReplace, h.replace != nil},
	} {
		switch {
		case header.value == nil:
		case !header.hasAll:
			return header.name + " needs " + header.needs + ": add that, or remove the header"
		case !header.valid:
			return fmt.Sprintf("invalid %s %.64q: use %s", header.name, header.value, jsapi.JobHeaderAccepts(header.name))
		}
	}
	if h.parent != nil && len(h.schedule) > 0 {
		return jsapi.HdrJobParent + " cannot be combined with " + jsapi.HdrSchedule + ", whose jobs outlast the lease: " +
			"remove the header"
	}
	return ""
}

// awaitsEmpty reports whether the list of empty batches is valid, and the job waits for each batch in it.
func (h *headers) awaitsEmpty() bool {
	empty := SplitBatches(h.empty, jsapi.MaxJobAfter)
	if empty == nil {
		return false
	}
	awaited := h.awaitedBatches()
	return !slices.ContainsFunc(empty, func(text string) bool { return !slices.Contains(awaited, text) })
}
