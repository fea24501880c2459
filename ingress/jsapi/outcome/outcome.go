package outcome

import (
	"time"

	"github.com/holdfast-mq/holdfast/ingress/jsapi"
)

// A Kind is the reason why a job must not simply run again. It is empty for a job that has no record, or was only cancelled.
type Kind string

// The kinds.
const (
	Done Kind = "done"
	Dead Kind = "dead"
	// Handled is a cancelled job whose failure task has run.
	Handled Kind = "handled"
	// Stored is a job that is still in the queue.
	Stored Kind = "stored"
	// Running is a removed job whose worker may still finish it.
	Running Kind = "running"
	// Cancelled is a job that runs again although it was cancelled, and not purged. Of never returns it; see WasCancelled.
	Cancelled Kind = "cancelled"
	// Fired is a schedule that has fired. Of never returns it. Last has the ScheduledAt of its latest firing.
	Fired Kind = "fired"
)

// A Job is a job of a backup.
type Job struct {
	Seq uint64 `json:"seq"`
	// Published, in nanoseconds, distinguishes the job from one that has its sequence in a later queue of the same name.
	Published int64 `json:"published"`
	// ID is set if the job has a Holdfast-Id.
	ID     string `json:"id,omitempty"`
	Tenant string `json:"tenant,omitempty"`
}

// An Outcome is what has become of a Job.
type Outcome struct {
	Seq  uint64 `json:"seq"`
	Kind Kind   `json:"kind"`
	// Last is the job that has this outcome: the job itself, its latest redrive, or a later job with its ID.
	Last *jsapi.JobInfo `json:"last,omitempty"`
	// FailureRan is set if the failure job of Last has not been lost.
	FailureRan bool `json:"failure_ran,omitempty"`
	// Unfinished is set with Fired if the job of the latest firing was purged or cancelled.
	Unfinished bool `json:"unfinished,omitempty"`
	// Earliest is the time of the first firing that has ended since the backup. It is set with Fired, if it is known.
	Earliest time.Time `json:"earliest,omitzero"`
}

// WasCancelled reports whether the job runs again although it was cancelled, and not purged.
func (o *Outcome) WasCancelled() bool { return o.Kind == "" && o.Last != nil && !o.Last.Purged }

// A Lookup returns a job or its record, or nil if there is neither.
type Lookup func(jsapi.JobRef) (*jsapi.JobInfo, error)

// Of returns the outcome of a job. A purge frees IDs, so a producer may have enqueued the job again. The outcome of that
// later job counts too.
func Of(job *Job, find Lookup) (Outcome, error) {
	published := time.Unix(0, job.Published)
	result := Outcome{Seq: job.Seq}
	own, err := find(jsapi.JobRef{Seq: job.Seq})
	if own != nil && own.Published.Equal(published) {
		err = result.follow(own, find)
	}
	if err != nil || job.ID == "" || (result.Kind != "" && result.Kind != Dead) {
		return result, err
	}
	later, err := find(jsapi.JobRef{ID: job.ID, Tenant: job.Tenant})
	if later == nil || !later.Published.After(published) {
		return result, err
	}
	repeated := Outcome{Seq: job.Seq}
	if err := repeated.follow(later, find); err != nil || repeated.Kind != "" {
		return repeated, err
	}
	return result, nil
}

// follow sets the outcome to that of a job's latest redrive.
func (o *Outcome) follow(info *jsapi.JobInfo, find Lookup) error {
	if info.State == jsapi.JobDead || info.State == jsapi.JobCancelled {
		latest, err := find(jsapi.JobRef{Seq: info.Seq, Follow: true})
		if err != nil {
			return err
		}
		if latest != nil {
			info = latest
		}
	}
	if info.FailureSeq != 0 {
		failure, err := find(jsapi.JobRef{Seq: info.FailureSeq})
		if err != nil {
			return err
		}
		o.FailureRan = failure != nil && (failure.State != jsapi.JobCancelled || failure.Attempts > 0)
	}
	o.Last, o.Kind = info, kindOf(info)
	if o.Kind == "" && o.FailureRan {
		o.Kind = Handled
	}
	return nil
}

func kindOf(info *jsapi.JobInfo) Kind {
	switch {
	case !info.State.Final():
		return Stored
	case info.State == jsapi.JobDone || info.Finished:
		return Done
	case info.State == jsapi.JobDead:
		return Dead
	case !info.LeaseEnd.IsZero():
		return Running
	}
	return ""
}
