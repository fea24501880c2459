package jobs

import (
	"time"

	"github.com/holdfast-mq/holdfast/ingress/jsapi"
)

// lease is a delivery whose worker has not replied yet.
type lease struct {
	entry // as it was in the lane, with this delivery counted

	consumerSeq  uint64
	start, end   int64
	clockSkipped int64  // how far the clock has jumped since start
	gone         bool   // the job has left the stream
	cancelled    bool   // see Scheduler.Cancel
	notified     bool   // see Scheduler.NoteNotified
	replaced     bool   // see Scheduler.Replace
	worker       any    // see Scheduler.SetWorker
	graces       uint64 // how many outages have prolonged it since it was last renewed
	heardAt      int64  // when it was made, renewed or prolonged; 0 if that was before Load

	holder      *leaseHolder
	otherLeases otherLeases // the holder's other leases when this lease was made or last renewed
	onTrial     bool        // the job is a suspect that started alone; see lost.go
	ahead       bool        // the job may have to wait for a slot of its worker; see ahead.go
	renewed     bool        // the worker has extended it at least once
	first       bool        // the job had not started before; not stored
	loaded      bool        // it was made before Load
	probes      uint8       // see Scheduler.handleLossInElection
	probedSince int64       // see Scheduler.handleLossOnConnection

	heapIndex    int
	older, newer *lease
}

func (l *lease) before(other *lease) bool {
	return l.end < other.end || (l.end == other.end && l.consumerSeq < other.consumerSeq)
}

func (l *lease) setIndex(i int) { l.heapIndex = i }

// The flags of a lease row. The two bits above flagGone hold lease.graces.
const (
	flagGone      = 1
	flagCancelled = 8
	flagReplaced  = 16
	flagHolder    = 32
	flagRenewed   = 64
	flagOnTrial   = 128
	flagAhead     = 256
)

func (d *decoder) lease(consumerSeq uint64, r *roster) *lease {
	flags := d.UpTo(2*flagAhead - 1)
	l := &lease{
		consumerSeq: consumerSeq,
		loaded:      true,
		gone:        flags&flagGone != 0,
		graces:      flags >> 1 & maxGraces,
		cancelled:   flags&flagCancelled != 0,
		replaced:    flags&flagReplaced != 0,
		renewed:     flags&flagRenewed != 0,
		onTrial:     flags&flagOnTrial != 0,
		ahead:       flags&flagAhead != 0,
	}
	l.start = d.time()
	l.end = l.start + d.time()
	l.entry = d.entry()
	if flags&flagHolder == 0 {
		l.holder = r.openHolder(0, "")
		return l
	}
	worker := d.Uvarint()
	l.otherLeases = otherLeases{jobs: d.Uvarint(), suspects: d.Uvarint()}
	l.holder = r.openHolder(worker, string(d.Rest)) // the worker's name is the rest of the row
	d.Rest = nil
	return l
}

// timeoutAt returns when the attempt times out.
func (l *lease) timeoutAt() int64 {
	if l.limits.Timeout == 0 {
		return Never
	}
	return jsapi.After(l.start+l.clockSkipped, int64(l.limits.Timeout))
}

// renewedAfterTimeout reports whether the worker renewed the lease after the job's timeout. The attempt has then timed out,
// even if the worker was lost afterwards.
func (l *lease) renewedAfterTimeout(ackWait time.Duration) bool {
	return l.renewed && l.graces == 0 && l.end >= jsapi.After(l.timeoutAt(), int64(ackWait))
}

// expiryReason returns why the attempt has failed when the lease expires. A named worker always renews its leases, so if it
// did not renew after the timeout, it was lost before the timeout.
func (l *lease) expiryReason(ackWait time.Duration) Reason {
	unnamedAndTimedOut := !l.holder.named() && l.end >= l.timeoutAt()
	if l.renewedAfterTimeout(ackWait) || unnamedAndTimedOut {
		return ReasonTimeout
	}
	return ReasonAckWait
}
