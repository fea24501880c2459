package batches

import (
	"time"

	"github.com/holdfast-mq/holdfast/ingress/jobs"
	"github.com/holdfast-mq/holdfast/ingress/jobs/rowkind"
	"github.com/holdfast-mq/holdfast/ingress/jsapi"
)

// Env connects a Set to its queue. Its functions must not call the Set.
type Env struct {
	// AgeFrom, if set, corrects the time since which a batch is idle. A later time never has an earlier result.
	AgeFrom func(idleSince int64) int64
	Rows    Rows
	// BatchEnded is called when the last pending member of a batch ends.
	BatchEnded func(jobs.Name)
	// Cascaded is called when the last descendant of a job that was passed to Cascade has stopped.
	Cascaded func(root uint64)
	// HasLetter reports whether the dead-letter stream has a sequence.
	HasLetter func(seq uint64) bool
	// EarlierSeqs, if set, returns the sequences that a stored job had before its redrives.
	EarlierSeqs func(seq uint64) []uint64
	// Batches, if set, returns the batches in the headers of a stored job, and nil for any other job.
	Batches func(seq uint64) []jobs.Batch
}

// Set holds the batches of one queue. It is not safe for concurrent use.
type Set struct {
	state

	// Keep is how long an idle batch is remembered, and Max the most batches. The owner may change them at any time.
	Keep time.Duration
	Max  int
	// Paused is explained in pause.go. The owner may change it at any time.
	Paused bool

	env  Env
	rows Rows
	err  error

	anyStopping bool // there is a stopping row
	anyResume   bool // there may be a resume row

	keeper uint64 // see Keeper

	keyBuf   [32]byte
	valueBuf [96]byte
}

// New returns an empty Set.
func New(env Env) *Set { return &Set{env: env, rows: env.Rows} }

// Load reads the state from the rows.
func (s *Set) Load() {
	s.state = state{}
	if value, ok := s.rows.Get([]byte{rowkind.BatchState}); ok {
		value = s.decodeNumbers(value, &s.batches, &s.lastID, &s.firstTask, &s.nextTask, &s.steps, &s.idle, &s.idleFloor)
		if len(value) > 0 {
			s.decodeNumbers(value, &s.empty, &s.rejected, &s.joined, &s.tied)
		}
	}
	_, _, s.anyStopping = s.rows.Seek([]byte{rowkind.BatchStopping}, []byte{rowkind.BatchStopping + 1})
	_, _, s.anyResume = s.rows.Seek([]byte{rowkind.BatchResume}, []byte{rowkind.BatchResume + 1})
}

// Err returns an error that wraps jobs.ErrCorrupt once a row was invalid. The owner must then not commit the changes.
func (s *Set) Err() error { return s.err }

// HasBatches reports whether there is a batch.
func (s *Set) HasBatches() bool { return s.batches > 0 }

// HasUnlinked reports whether the Set may know a job that has no links.
func (s *Set) HasUnlinked() bool { return s.steps+s.joined+s.tied > 0 }

// Add registers a job that was just stored as a member and a waiter of its batches, and reports whether it must wait.
func (s *Set) Add(seq uint64, links jobs.Links, now int64) (waits bool) {
	for _, named := range links.Batches {
		s.addMember(named.Name, seq, nil, now)
	}
	if links.Positioned {
		s.assignPosition(links.Batches[0].Name, links.Position, seq)
	}
	if len(links.After) == 0 {
		return false
	}
	for _, named := range links.Empty {
		if b, ok := s.readBatch(named.Name); !ok {
			s.createBatch(&b, now)
			b.flags |= flagResults
			b.ended = uint64(now)
			s.putBatch(&b)
		}
	}
	w := wait{batches: links.After}
	if links.RunOnFailure {
		w.flags = waitAlways
	}
	return s.beginWait(seq, w, now)
}

func (s *Set) addMember(name jobs.Name, seq uint64, link []byte, now int64) {
	b, ok := s.readBatch(name)
	if !ok {
		s.createBatch(&b, now)
	}
	b.pending++
	b.ended = 0
	s.putBatch(&b)
	s.rows.Put(s.linkKey(b.id, Member, seq), link)
}

func (s *Set) createBatch(b *batch, now int64) {
	if b.flags&flagEmpty != 0 {
		s.empty--
	} else {
		s.lastID++
		b.id = s.lastID
	}
	s.batches++
	b.flags &^= flagEmpty
	b.created = uint64(now)
	s.saveState()
}

// End is called for a job that has left the queue, unless it has no links and HasUnlinked is false. It returns the batches
// of the job's latest step.
func (s *Set) End(seq uint64, links jobs.Links, outcome jsapi.JobState, now int64) (steps []jobs.Batch) {
	if len(links.After) > 0 || s.steps > 0 {
		steps = s.dropWait(seq, now)
	}
	for _, named := range links.Batches {
		s.endMember(named.Name, outcome, now)
	}
	s.endJoined(seq, outcome, now)
	return steps
}

// endMember counts the outcome of a pending member, and returns the ID of the batch.
func (s *Set) endMember(name jobs.Name, outcome jsapi.JobState, now int64) (id uint64) {
	b, ok := s.readBatch(name)
	if !ok || b.pending == 0 {
		s.markCorrupt()
		return 0
	}
	if outcome == jsapi.JobDone {
		b.done++
	} else {
		b.failed++
	}
	b.pending--
	if b.pending == 0 {
		b.ended = uint64(now)
		if b.waiters > 0 {
			s.addTask(task{kind: taskDecide, id: b.id})
		}
		s.env.BatchEnded(b.name)
	}
	s.putMaybeIdle(&b, now)
	return b.id
}

// putMaybeIdle stores a batch that has just lost a member or a waiter, and so may have become idle.
func (s *Set) putMaybeIdle(b *batch, now int64) {
	if b.isIdle() {
		b.idleSince = uint64(now)
		if b.flags&flagListed == 0 {
			s.listIdle(b)
		}
	}
	s.putBatch(b)
}

func (s *Set) listIdle(b *batch) {
	b.flags |= flagListed
	if s.idle == 0 || b.idleSince < s.idleFloor {
		s.idleFloor = b.idleSince
	}
	s.idle++
	s.rows.Put(s.idleKey(int64(b.idleSince), b.name), nil)
	s.saveState()
}

// Purge forgets everything, after all jobs were removed at once.
func (s *Set) Purge() {
	// The wait row of a job that has yet to die can outlast the state row.
	from, to := []byte{rowkind.BatchState}, []byte{rowkind.BatchCameBack + 1}
	if _, _, ok := s.rows.Seek(from, to); ok {
		s.state, s.anyStopping = state{}, false
		s.rows.DeleteRange(from, to)
	}
}

// Cancel closes a batch, and has Step cancel its members. It does nothing for an unknown batch.
func (s *Set) Cancel(name jobs.Name) {
	b, ok := s.readBatch(name)
	if !ok || b.cancelled() {
		return
	}
	s.closeBatch(&b)
	b.flags |= flagCancelled
	s.putBatch(&b)
	if b.pending > 0 {
		s.addTask(task{kind: taskCancel, id: b.id})
	}
}

// Cancelled reports whether a job is a member of a cancelled batch, and is not shared.
func (s *Set) Cancelled(seq uint64, links jobs.Links) bool {
	return s.anyBatch(links.Batches, (*batch).cancelled) && !s.isShared(seq)
}

// Info returns the counts of a batch without its name and tenant, or nil if it is unknown.
func (s *Set) Info(name jobs.Name) *jsapi.BatchInfo {
	b, ok := s.readBatch(name)
	if !ok {
		return nil
	}
	info := &jsapi.BatchInfo{
		Pending: b.pending, Done: b.done, Failed: b.failed, Rejected: b.rejected, Waiters: b.waiters, Closed: b.closed(),
		Cancelled: b.cancelled(), Created: jobs.Timestamp(int64(b.created)),
	}
	if b.ended != 0 {
		info.Ended = jobs.Timestamp(int64(b.ended))
	}
	return info
}

// Next returns the first job at or above from that has or had a role in a batch, or 0.
func (s *Set) Next(name jobs.Name, role Role, from uint64) uint64 {
	b, ok := s.readBatch(name)
	if !ok {
		return 0
	}
	return s.nextLink(b.id, role, from)
}
