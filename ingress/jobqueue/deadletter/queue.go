package deadletter

import (
	"fmt"
	"time"

	"github.com/holdfast-mq/holdfast/ingress/jobs"
	"github.com/holdfast-mq/holdfast/ingress/jobs/batches"
	"github.com/holdfast-mq/holdfast/ingress/jobs/steps"
	"github.com/holdfast-mq/holdfast/ingress/jsapi"
	"github.com/holdfast-mq/holdfast/ingress/plan"
	"github.com/holdfast-mq/holdfast/ingress/stream/leader"
	"github.com/holdfast-mq/holdfast/ingress/stream/publish"
	"github.com/holdfast-mq/holdfast/storage/record"
)

// Jobs reads and changes the planned jobs of the job queue.
type Jobs interface {
	// Dead returns up to limit dead jobs, those of each consumer in the order in which they died. It may return fewer
	// although there are more.
	Dead(limit int) []Job
	// End removes a dead job from the queue. letter is the sequence of its planned dead letter.
	End(job *Job, letter uint64)
	// SetWaiting sets the reason why dead jobs stay in the queue, "" for none.
	SetWaiting(reason string)
	// CanRedrive reports whether the batches of a letter allow its redrive. seq is the sequence that the letter's job
	// had, and job is what the letter becomes.
	CanRedrive(seq uint64, job *record.Message) batches.Revival
	// Handled reports whether a parent has acted on the failure of that job.
	Handled(seq uint64, job *record.Message) bool
	// HolderOfID returns the ID of a job and the latest job that has it, or zeros.
	HolderOfID(job *record.Message) (id jobs.Name, holder uint64)
	// Redriven is called after the new job has been planned.
	Redriven(seq uint64, job *record.Message)
	// Restarted is called after Redriven for a new job that starts over, and so no longer needs its children.
	Restarted(seq uint64)
	// Export returns the saved state that the letter of a dead job must keep for a redrive, or nil.
	Export(seq uint64) []byte
	// Import passes that state to the job seq, which a redrive has just made of a letter.
	Import(seq, letter uint64, from steps.Origin)
	// Resume is Redriven and Import for the kept job seq. It returns the size of the state.
	Resume(seq uint64, job *record.Message) uint64

	// Batches returns the batches of the queue, Links those of a job's header, and BatchName one of the job's tenant.
	Batches() *batches.Set
	Links(job *record.Message) jobs.Links
	BatchName(job *record.Message, text string) jobs.Name
	// LatestWait returns the batches of the latest step of a job, or nil if they are unknown.
	LatestWait(seq uint64) []jobs.Name
	// State returns the state of a job, or "" if it is not in the queue.
	State(seq uint64) jsapi.JobState
	// HasSaved reports whether a job that is stored or kept has a journal or a checkpoint.
	HasSaved(seq uint64) bool
	// HasEnded reports whether a job, or the last one that redrives have made of it, has left the queue without a letter.
	// known is false if it has left the queue and has no record.
	HasEnded(seq uint64) (ended, known bool)
	// DeadAncestors returns the letters of the parents that have one, upwards from the given job, until one has none.
	DeadAncestors(parent uint64) (letters []uint64)
}

// Streams finds another stream of a queue's account by name.
type Streams interface {
	// Load starts to load a stream, and reports whether that is still in progress. It is not called during Op.Plan.
	Load(queue *leader.Stream, name string) (loading bool)
	// Find returns a stream if it is live and loaded in this group, and whether the account has it in any group.
	Find(queue *leader.Stream, name string) (st *leader.Stream, exists bool)
	// Plan returns the plan of a live stream of this group without loading the stream, or nil.
	Plan(queue *leader.Stream, name string) *plan.Stream
}

// Queue is the dead-letter handling of one loaded job queue for one leadership term.
type Queue struct {
	stream  *leader.Stream // the job queue
	streams Streams
	jobs    Jobs
	stores  Stores // of the queue

	maxPayload func() int

	moving  bool       // a step of the move is in flight or scheduled
	woken   bool       // a job has died since the last step was planned
	redrive *redriveOp // the running redrive, or nil
	letters letterIndex
	single  *tree // the unfinished work of RedriveOne, or nil
	epoch   int   // counts the calls of Reload
}

// Reload is called after the plan was rebuilt. The trees that are being walked then begin again.
func (q *Queue) Reload() {
	q.epoch++
	q.single = nil
}

// New returns the Queue of a job queue. maxPayload returns the account's largest message in bytes.
func New(st *leader.Stream, streams Streams, jobs Jobs, stores Stores, maxPayload func() int) *Queue {
	return &Queue{stream: st, streams: streams, jobs: jobs, stores: stores, maxPayload: maxPayload}
}

// wholeStream is the consumer ID under which plan.Stream.JobRows keeps the rows that belong to no consumer.
const wholeStream = 0

// Has reports whether the dead-letter stream has a sequence. It does not load that stream.
func (q *Queue) Has(seq uint64) bool {
	s := q.streams.Plan(q.stream, q.TargetName())
	return s != nil && s.Planned(seq) != nil
}

// HasLetterOf reports whether the dead-letter stream has the letter of a job, and how many bytes it has read. It does not
// load that stream.
func (q *Queue) HasLetterOf(job, letter uint64) (exists bool, size int) {
	s := q.streams.Plan(q.stream, q.TargetName())
	if s == nil || letter > s.State().LastSeq {
		return false, 0
	}
	m := s.Planned(letter)
	if m == nil {
		return false, 0
	}
	return headerNumber(m.Header, jsapi.HdrDeadSequence) == job, len(m.Header) + len(m.Payload)
}

// LastSeq returns the sequence of the newest letter that there has been, or 0. It does not load the dead-letter stream.
func (q *Queue) LastSeq() uint64 {
	if s := q.streams.Plan(q.stream, q.TargetName()); s != nil {
		return s.State().LastSeq
	}
	return 0
}

// Removals is a value that changes whenever a letter is removed.
type Removals struct {
	stream record.StreamID
	count  uint64
}

// Removals returns the present value. It does not load the dead-letter stream.
func (q *Queue) Removals() Removals {
	s := q.streams.Plan(q.stream, q.TargetName())
	if s == nil {
		return Removals{}
	}
	return Removals{stream: s.ID, count: s.State().LastSeq - s.State().Messages}
}

const (
	// stepMessages bounds the messages that one step reads.
	stepMessages = 128
	// loadPoll is the pause between two checks whether the dead-letter stream has loaded.
	loadPoll = 10 * time.Millisecond
)

// TargetName returns the name of the dead-letter stream, or "" if the stream names none.
func (q *Queue) TargetName() string {
	if settings := q.stream.Config().JobQueue(); settings != nil {
		return settings.DeadLetter
	}
	return ""
}

// submitWhenLoaded submits op in a later turn of the engine, once the dead-letter stream has loaded.
func (q *Queue) submitWhenLoaded(op plan.Op) {
	g := q.stream.Group
	g.Post(func() {
		if name := q.TargetName(); name != "" && q.streams.Load(q.stream, name) {
			g.Later(loadPoll, func() { q.submitWhenLoaded(op) })
			return
		}
		if _, answersAck := op.(*recallOp); answersAck {
			q.stream.SubmitReply(op)
		} else {
			q.stream.SubmitBackground(op)
		}
	})
}

// letterStream returns the dead-letter stream, or the reason why the queue has none.
func (q *Queue) letterStream() (st *leader.Stream, reason string) {
	name, queue := q.TargetName(), q.stream.Row.Name
	if name == "" {
		return nil, fmt.Sprintf("job queue %q has no dead-letter stream; set its metadata %s", queue, jsapi.MetaDeadLetter)
	}
	st, exists := q.streams.Find(q.stream, name)
	switch {
	case !exists:
		return nil, fmt.Sprintf("dead-letter stream %q does not exist; create it with the metadata %s=%s",
			name, jsapi.MetaDeadLetterFor, queue)
	case st == nil || st.Config().DeadLetterFor() != queue:
		return nil, fmt.Sprintf("stream %q is not paired with this queue; a dead-letter stream must be created with "+
			"the metadata %s=%s", name, jsapi.MetaDeadLetterFor, queue)
	}
	return st, ""
}

// step is one bounded step that moves messages from one stream to another.
type step struct {
	planner  *plan.Planner
	from, to *leader.Stream
	move     func(s *plan.Stream, subject string, header, payload []byte) *jsapi.Error

	read, bytes uint64
	moved       uint64
}

func newStep(p *plan.Planner, from, to *leader.Stream, out *publish.Appender) *step {
	out.Begin(p, to.Target)
	return &step{planner: p, from: from, to: to, move: out.Move}
}

// exhausted reports whether the step has reached its limits, so that the rest of the work must wait for the next step.
func (s *step) exhausted() bool {
	return s.read >= stepMessages || s.bytes >= plan.StepBytes || s.planner.Full()
}

// readMessage returns a message of the source, or nil if it is removed in the planned state.
func (s *step) readMessage(seq uint64) *record.Message {
	s.read++
	m := s.from.Plan().Planned(seq)
	if m != nil {
		s.bytes += plan.StoredSize(m.Subject, m.Header, m.Payload)
	}
	return m
}

// storeCopy plans a copy of m with a new header block, after which the caller removes the original. Quotas are checked
// as if the original were already removed, so that a full account can still move messages.
func (s *step) storeCopy(m *record.Message, header []byte) *jsapi.Error {
	source, quota := s.from.Plan(), &s.from.Target.Quota
	if quota.On() {
		// A restart may have given the job larger arguments than its stored message has.
		quota.Set(source.State().Bytes - min(source.State().Bytes, plan.StoredSize(m.Subject, m.Header, m.Payload)))
	}
	if err := s.move(s.to.Plan(), m.Subject, header, m.Payload); err != nil {
		if quota.On() {
			quota.Set(source.State().Bytes)
		}
		return err
	}
	s.moved++
	return nil
}

// dependsOn returns the envelope that the result of the step depends on.
func (s *step) dependsOn() uint64 { return max(s.from.DependsOn(), s.to.DependsOn()) }

// exceedsLimit reports whether n is above a stream limit, where 0 and -1 mean none.
func exceedsLimit(n uint64, limit int64) bool { return limit > 0 && n > uint64(limit) }
