package jobs

import (
	"strings"
	"unicode"
	"unicode/utf8"

	"github.com/holdfast-mq/holdfast/ingress/jsapi"
	"github.com/holdfast-mq/holdfast/storage/codec"
)

// Reason says why a job is dead.
type Reason uint8

// The reasons. Their numbers are stored.
const (
	ReasonNak Reason = iota
	ReasonAckWait
	ReasonTerm
	ReasonTimeout
	ReasonDependency
)

// String returns the value of the dead letter's reason header.
func (r Reason) String() string {
	return [...]string{
		jsapi.JobReasonNak, jsapi.JobReasonAckWait, jsapi.JobReasonTerm, jsapi.JobReasonTimeout, jsapi.JobReasonDependency,
	}[r]
}

// ParseReason reverses String. It returns ReasonNak for any other text.
func ParseReason(text string) Reason {
	r := ReasonDependency
	for r > ReasonNak && r.String() != text {
		r--
	}
	return r
}

// DeadJob is a job that waits to be moved to the dead-letter stream. It holds no key, lease or unique name.
type DeadJob struct {
	Seq    uint64
	Reason Reason
	// Detail is the text of the last error, made safe for a header: valid UTF-8 of at most 8 KiB, without control
	// characters.
	Detail     string
	Deliveries uint64
}

// Dead returns up to limit dead jobs, but at most MaxStep, in the order in which they died. They stay until Remove.
func (s *Scheduler) Dead(limit int) []DeadJob {
	var dead []DeadJob
	p := s.index.dead.head
	for i := range min(uint64(max(limit, 0)), MaxStep, s.index.dead.count) {
		if i > 0 {
			var ok bool
			p, ok = s.rows.nextInList(&s.index.dead, p)
			if !ok {
				break
			}
		}
		job, ok := s.index.deadJob(p)
		if !ok {
			break
		}
		dead = append(dead, job)
	}
	return dead
}

func (ix *jobIndex) deadJob(p pos) (DeadJob, bool) {
	value, _ := ix.rows.getFromList(&ix.dead, p)
	d := decoder{Rest: value}
	job := d.deadJob(p.id)
	if d.Failed {
		ix.rows.reportCorrupt("dead")
	}
	return job, !d.Failed
}

func (d *decoder) deadJob(seq uint64) DeadJob {
	job := DeadJob{Seq: seq, Reason: Reason(d.UpTo(uint64(ReasonDependency))), Deliveries: d.Uvarint()}
	job.Detail = string(d.Rest)
	return job
}

func (job *DeadJob) appendTo(b []byte) []byte {
	return append(codec.AppendUvarints(b, uint64(job.Reason), job.Deliveries), job.Detail...)
}

// deathOf returns why a job has died, or the zero DeadJob if it is not dead.
func (ix *jobIndex) deathOf(e *entry) (death DeadJob) {
	if !e.dead {
		return death
	}
	if value, _ := ix.rows.keptRow(e.seq); e.kept && len(value) > 0 {
		d := decoder{Rest: value}
		d.entry()
		return d.deadJob(e.seq)
	}
	death, _ = ix.deadJob(e.pos())
	death.Deliveries = e.deliveries
	return death
}

// killJob makes a job dead, and releases its key and its unique name. The job must have no lease, and be in no lane.
func (ix *jobIndex) killJob(e entry, reason Reason, detail string) {
	ix.releaseKey(&e)
	ix.unique.Release(e.unique, e.seq)
	e.at = ix.policy.clock
	ix.addDead(e, DeadJob{Reason: reason, Deliveries: e.deliveries, Detail: cleanDetail(detail)})
}

// addDead adds a job that holds no key to the dead list.
func (ix *jobIndex) addDead(e entry, death DeadJob) {
	e.dead = true
	e.key, e.unique = Name{}, Name{}
	ix.rows.dirty = true
	if ix.rows.divertsToKept(&e) {
		ix.putKept(e, death)
		return
	}
	ix.rows.putJobRow(&e)
	ix.rows.insertInList(&ix.dead, e.pos(), death.appendTo(ix.rows.valueBuf[:0]), ix.policy.clock)
}

// cleanDetail makes a text safe for a header; see DeadJob.Detail.
func cleanDetail(text string) string {
	var b strings.Builder
	for _, r := range text {
		if unicode.IsControl(r) {
			r = ' '
		}
		if b.Len()+utf8.RuneLen(r) > jsapi.MaxJobErrorBytes {
			break
		}
		b.WriteRune(r)
	}
	return b.String()
}
