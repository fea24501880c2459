package jobs

// Pulls are the waiting pulls of a consumer. A pull that names no worker has the worker ID 0.
type Pulls = interface {
	// Choose gives the next delivery to the first pull of an accepted worker, and reports whether there is one.
	Choose(accept func(worker uint64) bool, now int64) bool
	// Next returns the worker of the delivery that is being taken.
	Next() (worker uint64, name string)
	// Expire ends the pulls of a worker, so that it has to ask again.
	Expire(worker uint64, now int64)
}

// leaseHolder is a worker that holds leases. All unnamed workers share the holder with the ID 0.
type leaseHolder struct {
	id   uint64
	name string // empty after Load if none of its rows has it

	process *workerProcess
	leases  int // of this consumer

	// When this Scheduler received the worker's first and last pull or reply.
	firstHeard, lastHeard int64
}

func (h *leaseHolder) named() bool { return h.id != 0 }

func (h *leaseHolder) noteContact(now int64) {
	h.lastHeard = now
	if h.firstHeard == 0 {
		h.firstHeard = now
	}
}

// otherLeases counts the other leases of a lease's worker.
type otherLeases struct{ jobs, suspects uint64 }

func (l *lease) currentOthers() otherLeases {
	p := l.holder.process
	return otherLeases{p.running - 1, p.suspects - valueIf(l.suspect(), 1)}
}

func (c otherLeases) atLeast(other otherLeases) otherLeases {
	return otherLeases{max(c.jobs, other.jobs), max(c.suspects, other.suspects)}
}

// trialOffer lets a suspect start alone on an idle worker, from the end of its backoff until it is due in its lane.
type trialOffer struct {
	seq         uint64
	from, until int64
}

func (t *trialOffer) before(other *trialOffer) bool {
	return t.from < other.from || (t.from == other.from && t.seq < other.seq)
}

func (*trialOffer) setIndex(int) {}

// maxTrials bounds the memory of the trials that wait. Further suspects are retried without one.
const maxTrials = 1 << 14

// roster knows which worker holds which leases, and decides which workers may take a job; see lost.go. It has no rows:
// Load rebuilds the holders from the leases, and drops the trials that have not started.
type roster struct {
	pulls     Pulls
	holders   map[uint64]*leaseHolder
	trials    minHeap[*trialOffer]
	processes *Processes
	closed    bool
	// trialWindow is how long a trial waits for an idle worker, and how long it then keeps other jobs from that worker.
	trialWindow int64
	// singleAttemptAt is when a job with a single attempt was last delivered.
	singleAttemptAt int64
}

func (r *roster) openHolder(worker uint64, name string) *leaseHolder {
	h := r.holders[worker]
	if h == nil {
		h = &leaseHolder{id: worker, process: r.processes.openProcess(worker)}
		r.holders[worker] = h
	}
	if h.name == "" {
		h.name = CutText(name, maxNameLen)
	}
	return h
}

func (r *roster) addLease(l *lease) {
	l.holder.leases++
	r.processes.addLease(l.holder.process, l, r.trialWindow)
}

func (r *roster) removeLease(l *lease) {
	h := l.holder
	h.leases--
	if h.leases == 0 {
		delete(r.holders, h.id)
	}
	if !r.closed {
		r.processes.removeLease(h.process, l)
	}
}

// close removes the leases of a Scheduler that is no longer used from their processes.
func (r *roster) close(oldest *lease) {
	for l := oldest; l != nil && !r.closed; l = l.newer {
		r.processes.removeLease(l.holder.process, l)
	}
	r.closed = true
}

// chooseIdle chooses the worker of a trial, and reports whether there is one. A named worker must hold no lease of any
// consumer, in this Raft group or another. Unnamed workers cannot be told apart, so they only run one trial at a time.
func (r *roster) chooseIdle(among Pulls, now int64) bool {
	return among.Choose(func(worker uint64) bool {
		if h := r.holders[worker]; h != nil && !h.named() {
			return !h.process.inTrial(now)
		}
		return r.processes.byID[worker] == nil && r.processes.otherGroups.allowsTrial(worker, now)
	}, now)
}

// drainLeastBusy chooses the process to drain for a trial: the one with the fewest jobs among those without a long job.
// Other consumers give it no job as long as this consumer keeps calling. It returns nil if no process is likely to become
// idle in time.
//
// In a cluster with several Raft groups, it claims a process instead, and always returns nil. The claim then keeps jobs from
// that process; see Processes.admitsJob.
func (r *roster) drainLeastBusy(now int64) (best *workerProcess) {
	if r.processes.otherGroups.exist() {
		r.claimLeastBusy(now)
		return nil
	}
	// Choose stops at the first accepted worker, so it is called until no worker is better than the best so far.
	var p *workerProcess
	better := func(worker uint64) bool {
		p = r.processes.byID[worker]
		return p != nil && now-p.longJobAt > r.trialWindow/2 &&
			(best == nil || p.running < best.running || (p.running == best.running && p.id < best.id))
	}
	for r.pulls.Choose(better, now) {
		best = p
	}
	if best != nil {
		r.processes.drainProcess(best.id, r, now)
	}
	return best
}

// chooseAdmitting chooses the worker of a job that is not on trial, and reports whether there is one. The worker must admit
// the job, and must not be drained by any consumer. draining is the process that this consumer drains, or nil.
func (r *roster) chooseAdmitting(among Pulls, job suspicion, draining *workerProcess, now int64) bool {
	return among.Choose(func(worker uint64) bool {
		p := r.processes.byID[worker]
		return !r.processes.drains[worker].byOtherConsumerAfter(r, now) &&
			(p == nil || p != draining) && r.processes.admitsJob(worker, job, now)
	}, now)
}

// nextTrialAt returns when Peek should next try to start a trial, or Never.
func (r *roster) nextTrialAt(now int64) int64 {
	switch t := r.trials.first(); {
	case t == nil:
		return Never
	case t.from > now:
		return t.from
	}
	return now + int64(WithheldPause)
}
