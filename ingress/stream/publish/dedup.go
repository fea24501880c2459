package publish

import (
	"crypto/sha256"
	"encoding/hex"

	"github.com/holdfast-mq/holdfast/ingress/jobs"
	"github.com/holdfast-mq/holdfast/ingress/jsapi"
	"github.com/holdfast-mq/holdfast/ingress/plan"
	"github.com/holdfast-mq/holdfast/replication/command"
)

// resolveDuplicate reports whether the message's ID was used within the duplicate window. If so, it sets o.ack to the PubAck
// of a duplicate.
func (o *Op) resolveDuplicate(s *plan.Stream) bool {
	window := int64(o.target.Config.Duplicates)
	if len(o.parsed.MsgID) == 0 || window <= 0 {
		return false
	}
	seq, storedAt, found := o.findID(s)
	if !found || storedAt <= o.target.IDsExpired {
		return false
	}
	if windowEnd := jsapi.After(s.Timeline().Shift(storedAt), window); windowEnd <= s.NextTime() {
		return false
	}
	o.ack.Seq, o.ack.Duplicate = seq, true
	return true
}

// findID returns the sequence and time of the earlier message with this message's ID. It also looks for the ID without the
// tenant, because the first attempt may have been stored by a release before 0.5.0.
func (o *Op) findID(s *plan.Stream) (seq uint64, at int64, ok bool) {
	tenant := o.target.idScope(o.subject, o.header)
	seq, at, ok = s.Dedup(DedupKey(tenant.MsgID(o.parsed.MsgID)))
	if ok || tenant == (jobs.Name{}) {
		return seq, at, ok
	}
	seq, at, ok = s.Dedup(DedupKey(o.parsed.MsgID))
	if !ok {
		return 0, 0, false
	}
	queue := o.target.jobs
	if owner, known := queue.TenantOf(seq); known {
		return seq, at, owner == tenant
	}
	return seq, at, queue.rules.TenantToken > 0 // with a tenant in every subject, no recent job can have written the row
}

// dedupKey returns the key under which the message's ID is stored, which includes its tenant.
func (o *Op) dedupKey() string {
	return DedupKey(o.target.idScope(o.subject, o.header).MsgID(o.parsed.MsgID))
}

// DedupKey returns the key under which a message ID is stored for deduplication: the ID itself, or its digest if it is too
// long for a row.
func DedupKey(id []byte) string {
	if len(id) <= command.MaxMsgID {
		return string(id)
	}
	return digestID(id)
}

func digestID(id []byte) string {
	sum := sha256.Sum256(id)
	return "sha256:" + hex.EncodeToString(sum[:])
}

// lastMsgID returns the message ID of the stream's last sequence. If that message was removed, the ID comes from its
// deduplication row, in the form of DedupKey. A stream without a duplicate window has no such row.
func (t *Target) lastMsgID(s *plan.Stream) string {
	m := s.Planned(s.State().LastSeq)
	if m == nil && t.jobs != nil {
		return jobs.BareMsgID(s.LastID())
	}
	if m == nil {
		return s.LastID()
	}
	v, _ := jsapi.HeaderGet(m.Header, jsapi.HdrMsgID)
	return string(v)
}
