package control

import (
	"slices"

	"github.com/holdfast-mq/holdfast/ingress/jobs"
	"github.com/holdfast-mq/holdfast/ingress/plan"
	"github.com/holdfast-mq/holdfast/ingress/stream/publish"
	"github.com/holdfast-mq/holdfast/storage/record"
)

// unlistedSchedules finds the schedules that were stored by release 0.2.0, and so may be missing from
// jobs.Schedules. It reads the queue's timers once per term.
type unlistedSchedules struct {
	from record.Timer
	done bool
	seqs []uint64 // sorted once done; some may have left the queue
}

// scanTimers reads the next timers, and reports whether all are read.
func (u *unlistedSchedules) scanTimers(s *plan.Stream) bool {
	if u.done {
		return true
	}
	rows := jobs.Schedules{Rows: s.JobRows(0)}
	var more bool
	u.from, more = s.ScanTimers(u.from, func(t record.Timer) {
		if t.Kind == publish.TimerSchedule && !rows.Has(t.Seq) {
			u.seqs = append(u.seqs, t.Seq)
		}
	})
	u.done = !more
	if u.done {
		slices.Sort(u.seqs)
	}
	return u.done
}

// next returns the first sequence at or above from that may be a schedule, or 0.
func (u *unlistedSchedules) next(s *plan.Stream, from uint64) uint64 {
	old := firstFrom(u.seqs, from)
	if seq, ok := (jobs.Schedules{Rows: s.JobRows(0)}).Next(from); ok && (old == 0 || seq < old) {
		return seq
	}
	return old
}
