package jobqueue

import (
	"cmp"
	"slices"

	"github.com/holdfast-mq/holdfast/ingress/jobs"
	"github.com/holdfast-mq/holdfast/ingress/jobs/steps"
	"github.com/holdfast-mq/holdfast/ingress/jsapi"
	"github.com/holdfast-mq/holdfast/storage/record"
)

// restoreWait is called for a job that a new consumer has found in its backlog. It delays the job until its sleep or wait
// ends.
func (j *jobConsumer) restoreWait(job *jobs.Job, now int64) {
	if due := cmp.Or(j.queue.journals.Due(job.Seq), j.queue.steps.Due(job.Seq)); due != 0 {
		j.scheduler.Move(job, due, now)
	}
}

// reserveConsumerSeqs is called before the consumer is deleted. A successor with the same name then continues its consumer
// sequences, so that an earlier run of a stored job cannot pass for the holder of a new lease and write a checkpoint.
func (j *jobConsumer) reserveConsumerSeqs() {
	q := j.queue
	in := j.scheduler.Info()
	if q.history.On() && in.DeliveredStream >= q.planned.State().FirstSeq {
		q.steps.RaiseConsumerSeqFloor(in.DeliveredConsumer, in.DeliveredStream)
	}
}

// Signal implements control.Index. It stores a signal, and wakes the job if that waits for it.
func (x controlIndex) Signal(m *record.Message, signal steps.Signal) error {
	q := x.queue
	now := x.queue.now()
	q.postponeIfEarly(m) // after a correction of the clock, its wait may only seem to be over
	signal.Time = q.suspensions.stampArrival()
	wakes, err := q.steps.Signal(m.Seq, signal, now)
	if wakes {
		q.suspensions.wakeJob(m)
	} else if err == nil {
		q.suspensions.wakeIf(m, func(w jsapi.JobWait) bool { return slices.Contains(w.Signals, signal.Name) })
	}
	return err
}

// consumeSignals removes the signals that a restarting job has read. It remembers the senders that count only once.
func (q *Queue) consumeSignals(seq uint64, names []string) {
	var senders []string
	for _, signal := range q.steps.Discard(seq, names) {
		if signal.Once != "" {
			senders = append(senders, signal.Once)
		}
	}
	q.journals.AddIDs(seq, senders)
}

// Export implements deadletter.Jobs. It returns the checkpoint and signals that a dead letter keeps.
func (d deadJobs) Export(seq uint64) []byte { return d.queue.steps.Export(seq) }

// Import implements deadletter.Jobs. It gives the redriven job seq the checkpoint and signals from its dead letter.
func (d deadJobs) Import(seq, letter uint64, from steps.Origin) {
	q := d.queue
	// The letter may be from an earlier queue of the same name, whose sequences now belong to other jobs.
	old := q.history.Record(from.Seq)
	recordIsOfAnotherJob := old != nil && (old.State != jsapi.JobDead || old.DeadSeq != letter)
	if from.Seq >= seq || q.plannedMessage(from.Seq) != nil || recordIsOfAnotherJob {
		from.Seq = 0
	}
	q.steps.Import(seq, from)
	q.outputs.redrive(seq, from, old)
}
