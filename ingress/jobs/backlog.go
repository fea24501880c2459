package jobs

// backlog is the range of stored jobs that the consumer has yet to index.
type backlog struct {
	next uint64 // the next sequence to index, or 0 if all jobs are indexed
	// Jobs up to overlap may have been indexed out of order, by a Rescan, a Transfer or a Rebuild. Such a job can be in the
	// index although its sequence is not below next.
	overlap uint64
}

// pending reports whether some stored jobs are not indexed yet.
func (b *backlog) pending() bool { return b.next != 0 }

// Backlog returns the first sequence that is not indexed yet, or false if all jobs are indexed. The owner passes the
// consumer's stored jobs from there on to Index.
func (s *Scheduler) Backlog() (from uint64, ok bool) { return s.backlog.next, s.backlog.pending() }

// Index indexes the next job of the backlog. Jobs must come in the order of their sequences. It returns false for a job
// that is indexed already.
func (s *Scheduler) Index(job *Job, now int64) bool {
	if !s.index.inBacklog(job) {
		return false
	}
	s.backlog.next = job.Seq + 1
	s.rows.forgetKept(job.Seq)
	if _, taken := s.index.unique.Lookup(job.Unique); !taken { // a job that died in an earlier consumer lost its name
		s.index.unique.Assign(job.Unique, job.Seq)
	}
	s.index.addEntry(newEntry(job), max(now, job.Time))
	return true
}

// EndIndexStep ends a step of indexing that covered the sequences below next. last is the stream's last planned sequence.
func (s *Scheduler) EndIndexStep(next, last uint64) {
	if !s.backlog.pending() {
		return
	}
	s.rows.dirty = true
	s.backlog.next = max(s.backlog.next, next)
	if s.backlog.next > last {
		s.backlog.next = 0
	}
	if !s.backlog.pending() && s.rows.rebuilding() {
		s.rebuild.finish()
	}
}

// Rescan makes the stored jobs from first to last a backlog again, because the consumer now selects more subjects. Index
// skips the jobs that are in the index already.
func (s *Scheduler) Rescan(first, last uint64) {
	s.backlog = backlog{next: first, overlap: last}
	s.rows.dirty = true
}

// inBacklog reports whether a job is still waiting to be indexed.
func (ix *jobIndex) inBacklog(job *Job) bool {
	pastCursor := ix.backlog.pending() && job.Seq >= ix.backlog.next
	return pastCursor && (job.Seq > ix.backlog.overlap || !ix.contains(job))
}
