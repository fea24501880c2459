package jobs

// Pulls are the waiting pulls of a consumer. Those that name no worker have the worker 0.
type Pulls = interface {
	// Choose gives the next delivery to the first pull of an accepted worker, and reports whether there is one.
	Choose(accept func(worker uint64) bool, now int64) bool
	// Next returns the worker of the delivery that is being taken.
	Next() (worker uint64, name string)
	// Expire ends the pulls of a worker, so that it has to ask again.
	Expire(worker uint64, now int64)
}

// holder is a worker that holds leases. All unnamed workers share the holder with the ID 0.
type holder struct {
	id   uint64
	name string // empty after Load if none of its rows has it

	running, suspects uint64
	shares            map[uint32]int // how many of its suspects have each suspicion.share, except 0
	trial             *lease         // of the suspect that it has started alone

	// When this Scheduler had the worker's first and last pull or reply, and its last renewal of a long job.
	firstHeard, lastHeard, longJobAt int64
}

func (h *holder) named() bool { return h.id != 0 }

func (h *holder) noteContact(now int64) {
	if h.lastHeard = now; h.firstHeard == 0 {
		h.firstHeard = now
	}
}

// company counts the other leases of a lease's worker.
type company struct{ jobs, suspects uint64 }

func (l *lease) currentCompany() company {
	return company{l.holder.running - 1, l.holder.suspects - bit(l.suspect(), 1)}
}

// trialOffer is the offer to start a suspect alone, from the time of its retry until that of its place in its lane.
type trialOffer struct {
	seq         uint64
	from, until int64
}

func (t *trialOffer) before(other *trialOffer) bool {
	return t.from < other.from || t.from == other.from && t.seq < other.seq
}

func (*trialOffer) setIndex(int) {}

// maxTrials bounds the memory of the trials that wait. Further suspects are retried without one.
const maxTrials = 1 << 14

// roster knows which worker holds which leases, and decides which workers may take a job; see lost.go. It has no rows:
// Load rebuilds the holders from the leases, and drops the trials that have not started.
type roster struct {
	pulls   Pulls
	holders map[uint64]*holder
	trials  ranking[*trialOffer]
	onTrial int // holders with a trial
	// window is how long a trial waits for an idle worker, and how long it then keeps other jobs from that worker.
	window int64
	// singleAt is when a job with a single attempt was last delivered.
	singleAt int64
}

func (r *roster) holderOf(worker uint64, name string) *holder {
	h := r.holders[worker]
	if h == nil {
		h = &holder{id: worker}
		r.holders[worker] = h
	}
	if h.name == "" {
		h.name = CutText(name, maxNameLen)
	}
	return h
}

func (r *roster) add(l *lease) {
	h := l.holder
	if h.running++; !l.suspect() {
		return
	}
	if h.suspects++; l.share != 0 {
		if h.shares == nil {
			h.shares = map[uint32]int{}
		}
		h.shares[l.share]++
	}
	if l.isolated {
		if h.trial == nil {
			r.onTrial++
		}
		h.trial = l
	}
}

func (r *roster) remove(l *lease) {
	h := l.holder
	if h.running--; h.running == 0 {
		delete(r.holders, h.id)
	}
	if !l.suspect() {
		return
	}
	if h.suspects--; l.share != 0 {
		h.shares[l.share]--
	}
	if h.trial == l {
		h.trial = nil
		r.onTrial--
	}
}

func (r *roster) inTrial(h *holder, now int64) bool {
	return h.trial != nil && now-h.trial.start < r.window
}

// chooseIdle chooses the worker of a trial. Unnamed workers cannot be told apart, so they only run one trial at a time.
func (r *roster) chooseIdle(now int64) bool {
	return r.pulls.Choose(func(worker uint64) bool {
		h := r.holders[worker]
		return h == nil || !h.named() && !r.inTrial(h, now)
	}, now)
}

// leastBusy returns the worker that is drained for a trial, or nil if none is likely to become idle in time.
func (r *roster) leastBusy(now int64) (best *holder) {
	var h *holder
	better := func(worker uint64) bool {
		h = r.holders[worker]
		return h != nil && h.named() && now-h.longJobAt > r.window/2 &&
			(best == nil || h.running < best.running || h.running == best.running && h.id < best.id)
	}
	for r.pulls.Choose(better, now) {
		best = h
	}
	return best
}

// choose chooses the worker of a job that is not on trial. draining may be nil.
func (r *roster) choose(job suspicion, draining *holder, now int64) bool {
	return r.pulls.Choose(func(worker uint64) bool {
		h := r.holders[worker]
		return h == nil || !h.named() || h != draining && !r.inTrial(h, now) && h.admits(job)
	}, now)
}

// admits reports whether the worker can add a job without exceeding the share of any suspect.
func (h *holder) admits(job suspicion) bool {
	if !job.suspect() {
		return true
	}
	for share, count := range h.shares {
		if count > 0 && h.suspects >= uint64(share) {
			return false
		}
	}
	return job.share == 0 || h.suspects < uint64(job.share)
}

// trialAt returns when Peek should next try to start a trial, or Never.
func (r *roster) trialAt(now int64) int64 {
	switch t := r.trials.first(); {
	case t == nil:
		return Never
	case t.from > now:
		return t.from
	}
	return now + int64(WithheldPause)
}
