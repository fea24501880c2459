package jobqueue

import (
	"slices"
	"time"

	"github.com/holdfast-mq/holdfast/ingress/jobs"
	"github.com/holdfast-mq/holdfast/ingress/jobs/batches"
	"github.com/holdfast-mq/holdfast/ingress/jobs/journal"
	"github.com/holdfast-mq/holdfast/ingress/jsapi"
	"github.com/holdfast-mq/holdfast/storage/record"
)

// suspensions connects the waits of workflows to the schedulers, which know only the time at which each job is due.
type suspensions struct {
	queue       *Queue
	lastArrival int64
}

// stampArrival returns the time of a new signal or message. Each is later than the one before, although the clock stands
// still during a turn.
func (s *suspensions) stampArrival() int64 {
	s.lastArrival = max(s.lastArrival+1, s.queue.group.Clock.Now())
	return s.lastArrival
}

// wakeIf wakes a job if one of its waits matches.
func (s *suspensions) wakeIf(m *record.Message, matches func(jsapi.JobWait) bool) {
	q := s.queue
	if slices.ContainsFunc(q.journals.Waits(m.Seq, q.now()), matches) {
		s.wakeJob(m)
	}
}

// wakeJob makes a job that is not running due now.
func (s *suspensions) wakeJob(m *record.Message) {
	q := s.queue
	now := q.now()
	job, _ := q.rules.Read(m)
	q.journals.Wake(m.Seq, now)
	if j := q.consumerWithJob(m.Subject, &job); j != nil {
		j.scheduler.Move(&job, now, now)
		j.recordAndRequestDispatch()
	}
}

// wakeWithNote adds an entry to the journal of a job that is not running, and lets the job run to read it, unless a batch
// still holds the job.
func (s *suspensions) wakeWithNote(m *record.Message, note journal.Note) {
	q := s.queue
	job, _ := q.rules.Read(m)
	q.journals.Note(m.Seq, note, q.now())
	s.endSuspension(&job)
	if status, _ := q.batches.set.Status(m.Seq); status == batches.Free {
		s.wakeJob(m)
	}
}

// endBackoffs makes a suspended job retry its failed steps now, and reports whether it has any. Its other waits stay.
func (s *suspensions) endBackoffs(m *record.Message) bool {
	q := s.queue
	ended := q.journals.EndBackoffs(m.Seq, q.now())
	if ended {
		s.wakeJob(m)
	}
	return ended
}

// saveMapOutcome saves the outcome of a map whose batch has ended, and returns its size. It returns 0 if that is left to the
// worker, or awaited is nil. See journal.Map.
func (s *suspensions) saveMapOutcome(seq uint64, awaited *journal.Map) (size int) {
	if awaited == nil {
		return 0
	}
	q := s.queue
	batch := q.batches.batchOf(seq, awaited.Batch)
	if !q.batches.set.HasResults(batch) {
		return 0
	}
	entries := awaited.Outcome(q.batches.set.Results(batch, 0), q.sender.MaxPayload()/4)
	if entries == nil || !q.quota.Fits(seq, len(entries)) {
		return 0
	}
	q.journals.AppendOwn(seq, entries, q.now())
	return len(entries)
}

// endSuspension ends the suspension of a job, if it has one.
func (s *suspensions) endSuspension(job *jobs.Job) {
	if s.queue.journals.Resume(job.Seq) {
		s.queue.batches.endWait(job)
	}
}

// describeWaits adds the journal and the waits of a workflow to the info of a stored job. The info's State and HeldBy must
// be set already.
func (s *suspensions) describeWaits(info *jsapi.JobInfo, now int64) {
	journals := s.queue.journals
	journals.Describe(info)
	if info.State == jsapi.JobDelayed {
		journals.Waits(info.Seq, now).Describe(info)
	}
	if info.Waits != nil && info.Due.Equal(jobs.Timestamp(jobs.WaitingDueTime)) {
		info.State, info.Due = jsapi.JobWaiting, time.Time{}
	}
}

// Send implements control.Index. It adds a message to a job's mailbox, and wakes the job if that waits for the topic.
func (x controlIndex) Send(m *record.Message, topic, id string, value []byte) error {
	q := x.queue
	if err := q.checkSpareBytes(m.Seq, len(value)); err != nil {
		return err
	}
	if err := q.journals.Send(m.Seq, topic, id, value, q.suspensions.stampArrival()); err != nil {
		return err
	}
	q.suspensions.wakeIf(m, func(w jsapi.JobWait) bool {
		return slices.Contains(w.Topics, topic) && (!w.All || q.journals.Mailbox(m.Seq).FillsList(topic))
	})
	return nil
}

// Answer implements control.Index. It stores the answer to an open ask, and wakes the job if that waits for it.
func (x controlIndex) Answer(m *record.Message, id string, value []byte) error {
	q := x.queue
	if err := q.checkSpareBytes(m.Seq, len(value)); err != nil {
		return err
	}
	q.postponeIfEarly(m) // after a correction of the clock, its wait may only seem to be over
	if err := q.journals.Answer(m.Seq, id, value, q.suspensions.stampArrival()); err != nil {
		return err
	}
	q.suspensions.wakeIf(m, func(w jsapi.JobWait) bool { return w.Ask == id })
	return nil
}

// Forget implements control.Index. It tells a workflow to run a step again.
func (x controlIndex) Forget(m *record.Message, step string) {
	x.queue.suspensions.wakeWithNote(m, journal.Note{Kind: "forget", Name: step})
	x.queue.outputs.store.Forget(m.Seq, step, x.queue.now())
}
