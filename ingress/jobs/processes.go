package jobs

// Processes tracks the jobs that each worker process runs, across all consumers that share it, because a job that crashes
// its process also ends the jobs of other queues. It has no rows. The zero value is ready to use.
type Processes struct {
	byID    map[uint64]*workerProcess
	onTrial int // processes with a trial
	// drains holds, by process, the consumer that waits for the process to become idle, and the end of that wait.
	// drainUntil is the latest of these ends.
	drains      map[uint64]consumerEvent
	drainUntil  int64
	otherGroups otherGroups
}

// workerProcess is a process that holds leases. The unnamed workers of a consumer count as one.
type workerProcess struct {
	id                uint64
	running, suspects uint64
	shares            map[uint32]int // how many of its suspects have each suspicion.share, except 0
	trial             *lease         // the lease of the suspect that it has started alone, or nil
	trialEnd          int64          // when the window of that trial ends
	remote            remoteSighting
	longJobAt         int64 // when it last renewed a lease that is older than the trial window

	// firstLoss records the first of its leases to expire after their last renewal. lostSuspects is how many suspects the
	// process ran at that time.
	firstLoss    consumerEvent
	lostSuspects uint64
}

// consumerEvent is a time that one consumer records about a process, for the other consumers to read.
type consumerEvent struct {
	consumer *roster
	at       int64
}

// byOtherConsumerAfter reports whether the event is from another consumer, and later than a time.
func (e consumerEvent) byOtherConsumerAfter(r *roster, at int64) bool {
	return e.consumer != r && e.at > at
}

// openProcess returns the process with an ID, and creates it if necessary. For the ID 0 it always creates a process, which
// is not shared with other consumers.
func (ps *Processes) openProcess(id uint64) *workerProcess {
	p := ps.byID[id]
	if p == nil {
		p = &workerProcess{id: id}
		if ps.byID == nil {
			ps.byID = map[uint64]*workerProcess{}
		}
		if id != 0 {
			ps.byID[id] = p
		}
	}
	return p
}

func (ps *Processes) addLease(p *workerProcess, l *lease, window int64) {
	p.running++
	if !l.suspect() {
		return
	}
	if p.id != 0 && ps.otherGroups.exist() {
		ps.otherGroups.groups.Exchange()
	}
	p.suspects++
	if l.share != 0 {
		if p.shares == nil {
			p.shares = map[uint32]int{}
		}
		p.shares[l.share]++
	}
	if l.onTrial {
		if p.trial == nil {
			ps.onTrial++
		}
		p.trial, p.trialEnd = l, l.start+window
	}
}

func (ps *Processes) removeLease(p *workerProcess, l *lease) {
	p.running--
	if p.running == 0 {
		delete(ps.byID, p.id)
	}
	ps.removeSuspect(p, l)
}

func (ps *Processes) removeSuspect(p *workerProcess, l *lease) {
	if !l.suspect() {
		return
	}
	p.suspects--
	if l.share != 0 {
		p.shares[l.share]--
	}
	if p.trial == l {
		p.trial = nil
		ps.onTrial--
	}
}

// drainProcess keeps a process idle for a consumer's trial, until that consumer has had time to poll again.
func (ps *Processes) drainProcess(id uint64, consumer *roster, now int64) {
	if ps.drainUntil <= now {
		ps.drains = map[uint64]consumerEvent{}
	}
	ps.drainUntil = now + int64(3*WithheldPause)
	ps.drains[id] = consumerEvent{consumer, ps.drainUntil}
}

// anyRestricted reports whether some process may be closed to jobs that are not suspects.
func (ps *Processes) anyRestricted(now int64) bool {
	return ps.onTrial > 0 || ps.drainUntil > now || ps.otherGroups.anyRestriction(now)
}

func (p *workerProcess) inTrial(now int64) bool { return p.trial != nil && now < p.trialEnd }

// lowestShare returns the lowest share among the suspects, or 0 if none has one.
func (p *workerProcess) lowestShare() (least uint32) {
	for share, count := range p.shares {
		if count > 0 {
			least = minNonZero(least, share)
		}
	}
	return least
}

// admitsJob reports whether a process can take a job that is not on trial. It cannot if a trial in any Raft group needs
// the process, or if the job would exceed the share of any suspect.
func (ps *Processes) admitsJob(id uint64, job suspicion, now int64) bool {
	a := ps.otherGroups.activity(id, now)
	if p := ps.byID[id]; p != nil {
		a = a.plus(p.activity(now))
	}
	if a.Trial || a.ClaimedBy != 0 || ps.otherGroups.hasClaimed(id, now) {
		return false
	}
	share := minNonZero(a.Share, job.share)
	return !job.suspect() || share == 0 || a.Suspects < uint64(share)
}
