package holdfast

// hdrOrigin makes any other queue of the same name reject a request.
const hdrOrigin = "X-Holdfast-Origin"

// An origin ties a job's sequence to its queue, because a later queue of the same name gives that sequence to another job.
type origin struct {
	queueID string // empty if the application has chosen the sequence
	seq     uint64
}

func (j *jobInfo) origin() origin { return origin{queueID: j.QueueID, seq: j.Seq} }

func (r *Request) origin() origin { return origin{queueID: r.queueID, seq: r.seq} }

// byOrigin refers to a job that the server has named.
func (t *Task[A, R]) byOrigin(c *Client, o origin) *Ref[A, R] {
	return &Ref[A, R]{Seq: o.seq, client: c, task: t, bound: o}
}

// origin ties nothing if the application has chosen or changed the sequence.
func (r *Ref[A, R]) origin() origin {
	if r.bound.seq != r.Seq {
		return origin{seq: r.Seq}
	}
	return r.bound
}
