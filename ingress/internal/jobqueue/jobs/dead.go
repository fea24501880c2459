package jobs

import (
	"strings"
	"unicode"
	"unicode/utf8"

	"github.com/holdfast-mq/holdfast/ingress/jsapi"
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
	p := s.dead.head
	for i := range min(uint64(max(limit, 0)), MaxStep, s.dead.count) {
		if i > 0 {
			var ok bool
			if p, ok = s.after(&s.dead, p); !ok {
				break
			}
		}
		job, ok := s.deadJob(p)
		if !ok {
			break
		}
		dead = append(dead, job)
	}
	return dead
}

func (s *Scheduler) deadJob(p pos) (DeadJob, bool) {
	value, _ := s.get(&s.dead, p)
	d := decoder{rest: value}
	job := d.deadJob(p.id)
	if d.bad {
		s.corrupt("dead")
	}
	return job, !d.bad
}

func (d *decoder) deadJob(seq uint64) DeadJob {
	job := DeadJob{Seq: seq, Reason: Reason(d.upTo(uint64(ReasonDependency))), Deliveries: d.number()}
	job.Detail = string(d.rest)
	return job
}

func (job *DeadJob) append(b []byte) []byte {
	return append(appendUints(b, uint64(job.Reason), job.Deliveries), job.Detail...)
}

// deathOf returns why a job has died, or the zero DeadJob if it is not dead.
func (s *Scheduler) deathOf(e *entry) (death DeadJob) {
	if !e.dead {
		return death
	}
	if value, _ := s.rebuild.keptRow(e.seq); e.kept && len(value) > 0 {
		d := decoder{rest: value}
		d.entry()
		return d.deadJob(e.seq)
	}
	death, _ = s.deadJob(e.pos())
	death.Deliveries = e.deliveries
	return death
}

// kill makes a job dead after its lease has ended.
func (s *Scheduler) kill(e entry, reason Reason, detail string) {
	s.releaseKey(&e)
	s.unique.Release(e.unique, e.seq)
	e.at = s.clock
	s.bury(e, DeadJob{Reason: reason, Deliveries: e.deliveries, Detail: cleanDetail(detail)})
}

// bury adds a job that holds no key to the dead list.
func (s *Scheduler) bury(e entry, death DeadJob) {
	e.dead, e.key, e.unique, s.dirty = true, Name{}, Name{}, true
	if s.rebuild.takes(&e) {
		s.rebuild.keep(e, death)
		return
	}
	s.putJobRow(&e)
	s.insert(&s.dead, e.pos(), death.append(s.valueBuf[:0]))
}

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
