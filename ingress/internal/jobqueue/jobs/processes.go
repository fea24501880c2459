package jobs

// Processes knows what each worker process runs for all consumers that share it, because a job that kills its process
// also ends the jobs of other queues. It has no rows. The zero value is ready to use.
type Processes struct {
	byID    map[uint64]*workerProcess
	onTrial int // processes with a trial
	// drains has the consumer that waits for a process to become idle, until a time. drainUntil is the latest of these.
	drains     map[uint64]consumerEvent
	drainUntil int64
	others     otherGroups
}

// workerProcess is a process that holds leases. The unnamed workers of a consumer count as one.
type workerProcess struct {
	id                uint64
	running, suspects uint64
	shares            map[uint32]int // how many of its suspects have each suspicion.share, except 0
	trial             *lease         // of the suspect that it has started alone
	trialEnd          int64          // when the window of that trial ends
	remote            remoteSighting
	longJobAt         int64 // its last renewal of a long job

	// firstLoss is the first expiry of a lease since its last renewal, and lostSuspects how many suspects it ran then.
	firstLoss    consumerEvent
	lostSuspects uint64
}

// consumerEvent is something that one consumer tells the others about a process.
type consumerEvent struct {
	consumer *roster
	at       int64
}

// byOtherAfter reports whether the event is from another consumer, and later than a time.
func (e consumerEvent) byOtherAfter(r *roster, at int64) bool { return e.consumer != r && e.at > at }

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
	if p.id != 0 && ps.others.exist() {
		ps.others.groups.Exchange()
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

// drainProcess reserves a process for a consumer's trial, until that consumer has had time to poll again.
func (ps *Processes) drainProcess(id uint64, consumer *roster, now int64) {
	if ps.drainUntil <= now {
		ps.drains = map[uint64]consumerEvent{}
	}
	ps.drainUntil = now + int64(3*WithheldPause)
	ps.drains[id] = consumerEvent{consumer, ps.drainUntil}
}

// anyRestricted reports whether some process may be closed to jobs that are not suspects.
func (ps *Processes) anyRestricted(now int64) bool {
	return ps.onTrial > 0 || ps.drainUntil > now || ps.others.anyRestriction(now)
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

// admitsJob reports whether a process can add a job that is not on trial. No trial may need the process, in any group, and
// no
// suspect's share may be exceeded.
func (ps *Processes) admitsJob(id uint64, job suspicion, now int64) bool {
	a := ps.others.activity(id, now)
	if p := ps.byID[id]; p != nil {
		a = a.plus(p.activity(now))
	}
	if a.Trial || a.ClaimedBy != 0 || ps.others.hasClaimed(id, now) {
		return false
	}
	share := minNonZero(a.Share, job.share)
	return !job.suspect() || share == 0 || a.Suspects < uint64(share)
}
