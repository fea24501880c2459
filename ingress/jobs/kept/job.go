package kept

import (
	"github.com/holdfast-mq/holdfast/ingress/jobs"
	"github.com/holdfast-mq/holdfast/storage/codec"
)

// FirstRemoval is the lowest root that stands for a removal. Such a root has no row of its own in this package.
const FirstRemoval = 1 << 62

// Job describes a kept job.
type Job struct {
	Removed

	Root uint64
	// Due is when the job may run, or 0 if its saved state decides that. For a schedule, it is the next firing.
	Due int64
	// Stopping is set until the lease of the job's last run ends, and Notified once that run has learned of the cancel.
	Stopping, Notified bool
	// Resumed is set if a new job has been made of a job that is Stopping. The new job got that many Entries of its
	// journal. The job has no message any more, and its root no longer lists it.
	Resumed bool
	Entries int

	// Removed and the other fields are only stored from feature level 17.

	// Published is the time of its message, and Size the message's size.
	Published int64
	Size      uint64
	// Names are its ID and its unique name, as far as NameHolder finds the job by them.
	Names []jobs.Name
}

// Removed is what only the job of a removal keeps, because it continues exactly where it was.
type Removed struct {
	// Interrupted is set if it was running, and Waiting if it waited for batches.
	Interrupted, Waiting bool
	// Attempts counts its attempts, without an interrupted one.
	Attempts uint64
	// SuspendedUntil is when its latest suspension ends or has ended, or 0.
	SuspendedUntil int64
	// Steps are the batches of its latest step.
	Steps []string
	// Late are the late firings that waited for it, or those of a schedule.
	Late []int64
	// Errors and Progress are its notes.
	Errors, Progress []byte
}

func (j *Job) flags() []*bool {
	return []*bool{&j.Stopping, &j.Notified, &j.Resumed, &j.Interrupted, &j.Waiting}
}

func (j *Job) encode() []byte {
	var flags uint64
	for i, set := range j.flags() {
		if *set {
			flags |= 1 << i
		}
	}
	value := codec.AppendUvarints(make([]byte, 0, 64), j.Root, flags, uint64(j.Due), uint64(j.Entries))
	if j.Published == 0 {
		return value
	}
	value = codec.AppendUvarints(value, uint64(j.Published), j.Size, j.Attempts, uint64(j.SuspendedUntil))
	value = codec.AppendUvarints(value, uint64(len(j.Names)))
	for _, name := range j.Names {
		value = append(value, name[:]...)
	}
	value = codec.AppendUvarints(value, uint64(len(j.Late)))
	for _, at := range j.Late {
		value = codec.AppendUvarints(value, uint64(at))
	}
	value = codec.AppendField(codec.AppendField(value, j.Errors), j.Progress)
	for _, step := range j.Steps {
		value = codec.AppendField(value, step)
	}
	return value
}

func decodeJob(value []byte) (j Job) {
	r := codec.Reader{Rest: value}
	j.Root = r.Uvarint()
	flags := r.Uvarint()
	for i, set := range j.flags() {
		*set = flags&(1<<i) != 0
	}
	j.Due = int64(r.Uvarint())
	j.Entries = int(r.Uvarint())
	if len(r.Rest) == 0 {
		return j
	}
	j.Published = int64(r.Uvarint())
	j.Size, j.Attempts = r.Uvarint(), r.Uvarint()
	j.SuspendedUntil = int64(r.Uvarint())
	j.Names = make([]jobs.Name, r.UpTo(2))
	for i := range j.Names {
		copy(j.Names[i][:], r.Take(uint64(len(jobs.Name{}))))
	}
	for range r.UpTo(uint64(len(r.Rest))) {
		j.Late = append(j.Late, int64(r.Uvarint()))
	}
	j.Errors, j.Progress = r.Field(), r.Field()
	for len(r.Rest) > 0 && !r.Failed {
		j.Steps = append(j.Steps, r.Text())
	}
	return j
}
