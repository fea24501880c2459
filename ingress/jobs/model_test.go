package jobs

import (
	"cmp"
	"maps"
	"slices"
	"time"
)

type jobState uint8

const (
	unindexed jobState = iota
	blocked
	queued
	running
	dead
)

type modelJob struct {
	Job
	state         jobState
	at            int64
	resumed       bool
	backoff       bool
	snoozed       bool
	reserved      bool
	deliveries    uint64
	reason        Reason
	inherited     uint8
	losses, share uint32
	trial         modelTrial
}

func (j *modelJob) lane() laneID { return laneID{j.Tenant, max(j.Priority, j.inherited), j.reserved} }

type modelLease struct {
	Job
	modelHolder
	consumerSeq, deliveries uint64
	start, end, heard       int64
	graces                  int
	deadline                int64
	cancelled, replaced     bool
	reserved                bool
}

func (m *model) overran(l modelLease) bool {
	return l.renewed && l.end-int64(m.cfg.AckWait) >= l.deadline
}

func (m *model) expiry(l modelLease) Reason {
	if l.end >= l.deadline && (l.worker == 0 || m.overran(l)) {
		return ReasonTimeout
	}
	return ReasonAckWait
}

// modelLane bounds since when a lane has waited. It may go to the end of the line when its tenant becomes idle or one
// of its jobs is removed, which is recorded in requeued.
type modelLane struct {
	since, requeued int64
	resumedNext     bool
}

// model is the specification of a Scheduler. It searches all jobs for every decision.
type model struct {
	cfg                            Config
	jobs                           []modelJob // by sequence
	replaced                       []uint64   // that the owner has yet to remove
	leases                         []modelLease
	lanes                          map[laneID]modelLane
	holders                        map[Name]uint64
	heldByPeer                     map[Name]bool
	indexing                       bool
	supported                      bool // a worker that supports workflows is free
	last                           uint64
	deliveredConsumer, deliveredTo uint64
	resumeAt                       int64
	heldUntil, lastDelivery        int64
	paced, singleAt                int64
	paces                          map[Name]modelPace
	limits                         map[Name]TenantLimits // replaced at each change
}

func (m *model) clone() *model {
	c := *m
	c.jobs, c.leases, c.lanes, c.holders = slices.Clone(m.jobs), slices.Clone(m.leases), maps.Clone(m.lanes), maps.Clone(m.holders)
	c.heldByPeer = maps.Clone(m.heldByPeer)
	c.paces = maps.Clone(m.paces)
	return &c
}

func (m *model) job(seq uint64) *modelJob {
	if i := slices.IndexFunc(m.jobs, func(j modelJob) bool { return j.Seq == seq }); i >= 0 {
		return &m.jobs[i]
	}
	return nil
}

func (m *model) lease(seq, consumerSeq uint64) *modelLease {
	if i := slices.IndexFunc(m.leases, func(l modelLease) bool { return l.Seq == seq && l.consumerSeq == consumerSeq }); i >= 0 {
		return &m.leases[i]
	}
	return nil
}

func (m *model) keyHeld(j *modelJob) bool {
	return j.Key != Name{} && (m.heldByPeer[j.Key] || slices.ContainsFunc(m.leases, func(l modelLease) bool { return l.Key == j.Key }) ||
		slices.ContainsFunc(m.jobs, func(o modelJob) bool { return o.Key == j.Key && o.Seq < j.Seq && o.state != dead }))
}

func (m *model) index(j *modelJob) {
	j.state, j.at = queued, j.Due
	if m.keyHeld(j) {
		j.state = blocked
	}
	if j.Unique != (Name{}) && m.holders[j.Unique] == 0 {
		m.holders[j.Unique] = j.Seq
	}
}

func (m *model) freeName(j *modelJob) {
	if m.holders[j.Unique] == j.Seq {
		delete(m.holders, j.Unique)
	}
}

func (m *model) remove(seq uint64, now int64) {
	j := m.job(seq)
	m.freeName(j)
	if l, ok := m.lanes[j.lane()]; ok && j.state == queued {
		l.requeued = now
		m.lanes[j.lane()] = l
	}
	m.jobs = slices.DeleteFunc(m.jobs, func(j modelJob) bool { return j.Seq == seq })
}

func (m *model) running(id laneID) (inLane, ofTenant int) {
	for _, l := range m.leases {
		if l.Tenant == id.tenant {
			ofTenant++
			if l.Priority == id.priority && l.reserved == id.reserved {
				inLane++
			}
		}
	}
	return inLane, ofTenant
}

func (m *model) endLease(l modelLease, now int64) {
	m.leases = slices.DeleteFunc(m.leases, func(o modelLease) bool { return o.Seq == l.Seq })
	if j := m.job(l.Seq); j != nil {
		j.reserved = false
	}
	if _, n := m.running(laneID{tenant: l.Tenant}); n > 0 {
		return
	}
	for id, lane := range m.lanes {
		if id.tenant == l.Tenant {
			lane.requeued = now
			m.lanes[id] = lane
		}
	}
}

// endAttempt ends a lease without an ack, and returns its job if that stays.
func (m *model) endAttempt(l modelLease, now int64) *modelJob {
	if m.endLease(l, now); l.replaced && m.job(l.Seq) != nil {
		m.replaced = append(m.replaced, l.Seq)
		return nil
	}
	return m.job(l.Seq)
}

func (m *model) kill(j *modelJob, reason Reason, now int64) {
	j.state, j.reason, j.at = dead, reason, now
	m.freeName(j)
}

func (m *model) fail(l modelLease, reason Reason, delay time.Duration, jitter, now int64) Outcome {
	j := m.endAttempt(l, now)
	switch {
	case j == nil:
		return Gone
	case m.maxAttempts(j) > 0 && int(j.deliveries) >= m.maxAttempts(j):
		m.kill(j, reason, now)
		return Died
	}
	j.losses, j.share = 0, 0
	j.backoff = delay == Backoff
	if j.backoff {
		delay = m.backoff(j, jitter)
	}
	j.state, j.resumed, j.at = queued, true, now+int64(delay)
	return Retrying
}

func (m *model) maxAttempts(j *modelJob) int { return cmp.Or(j.Limits.Attempts, m.cfg.MaxDeliver) }

func (m *model) retryMax(j *modelJob) time.Duration {
	if r := j.Limits.Retry; r.Set && r.Max >= 0 {
		return r.Max
	}
	return max(m.cfg.RetryMax, j.Limits.Retry.Base)
}

func (m *model) backoff(j *modelJob, jitter int64) time.Duration {
	d := m.cfg.RetryBase
	if j.Limits.Retry.Set {
		d = j.Limits.Retry.Base
	}
	for range max(j.deliveries, 1) - 1 {
		d = min(2*d, m.retryMax(j))
	}
	return d - d/2*time.Duration(jitter)/4
}

func (m *model) configure(cfg Config, jitter, now int64) {
	m.convertPaces(cfg, now)
	m.cfg = cfg
	for i := range m.jobs {
		j := &m.jobs[i]
		if j.state == queued && j.backoff && j.at > now+int64(m.retryMax(j)+time.Duration(min(j.losses, 1))*maxTrialWindow) {
			j.at, j.reserved = now+int64(m.backoff(j, jitter)), false
		}
	}
}

func (m *model) latestEnd(l *modelLease) int64 {
	if l.deadline == Never {
		return Never
	}
	stopTime := max(m.cfg.AckWait, 15*time.Second)
	if l.Key != (Name{}) {
		stopTime += time.Minute
	}
	return l.deadline + int64(stopTime)
}

// prolong gives an expired lease one more ack wait after an outage.
func (m *model) prolong(l *modelLease, outage, now int64) bool {
	end := min(outage+int64(m.cfg.AckWait), m.latestEnd(l))
	if l.heard >= outage || end <= now || l.graces == maxGraces {
		return false
	}
	l.end, l.heard = end, now
	l.graces++
	return true
}

// inherit gives a job in a lane the highest priority that waits for its key.
func (m *model) inherit(j *modelJob, now int64) {
	was := j.lane()
	j.inherited = 0
	for _, o := range m.jobs {
		if m.cfg.KeyPriority && o.state == blocked && o.Key == j.Key && o.Seq > j.Seq {
			j.inherited = max(j.inherited, o.Priority)
		}
	}
	if j.lane() == was {
		return
	}
	j.resumed, j.at, j.reserved = true, max(j.at, now), false
	if l, ok := m.lanes[was]; ok {
		l.requeued = now
		m.lanes[was] = l
	}
}

// update releases the jobs whose key is free, and notes which lanes wait.
func (m *model) update(now int64) {
	firsts := func() map[laneID]int64 {
		first := map[laneID]int64{}
		for _, j := range m.jobs {
			if at, ok := first[j.lane()]; j.state == queued && (!ok || j.at < at) {
				first[j.lane()] = j.at
			}
		}
		return first
	}
	for i := range m.jobs {
		if j := &m.jobs[i]; j.state == queued {
			m.inherit(j, now)
		}
	}
	first := firsts()
	maps.DeleteFunc(m.lanes, func(id laneID, _ modelLane) bool { return first[id] == 0 })
	for i := range m.jobs {
		if j := &m.jobs[i]; j.state == blocked && !m.keyHeld(j) {
			j.state, j.resumed, j.at, j.reserved = queued, true, max(j.at, now), false
			m.inherit(j, now)
		}
	}
	for id, at := range firsts() {
		l := m.lanes[id]
		if at > now || l.since == 0 || l.since > now {
			l.since = max(at, now)
		}
		m.lanes[id] = l
	}
}

// head returns the next job of a lane, or nil if none is ready.
func (m *model) head(id laneID, now int64) *modelJob {
	var fresh, resumed *modelJob
	for i := range m.jobs {
		j, best := &m.jobs[i], &fresh
		if j.resumed {
			best = &resumed
		}
		if j.state == queued && j.lane() == id && j.at <= now && (*best == nil || j.at < (*best).at) {
			*best = j
		}
	}
	resumedIsNext := resumed != nil && m.lanes[id].resumedNext
	if fresh == nil || resumedIsNext {
		return resumed
	}
	return fresh
}

// candidates returns the jobs that may be delivered next. There are several if lanes have waited equally long.
func (m *model) candidates(now int64) ([]uint64, Status) {
	switch {
	case m.indexing:
		return nil, Indexing
	case m.cfg.MaxAckPending > 0 && len(m.leases) >= m.cfg.MaxAckPending:
		return nil, AtLeaseLimit
	}
	var ready []laneID
	for id := range m.lanes {
		unsupported := id.reserved && !m.supported
		if max(m.paces[id.tenant].next, m.paces[id.tenant].heldUntil) > now || unsupported || m.limits[id.tenant].Paused {
			continue
		}
		if m.head(id, now) != nil && !m.atCap(id.tenant) {
			ready = append(ready, id)
		}
	}
	var seqs []uint64
	for _, id := range ready {
		mine := m.load(id)
		if !slices.ContainsFunc(ready, func(o laneID) bool {
			theirs := m.load(o)
			switch {
			case o.priority != id.priority:
				return o.priority > id.priority
			case theirs != mine:
				return theirs < mine
			}
			return max(m.lanes[o].since, m.lanes[o].requeued, m.paces[o.tenant].latest) < m.lanes[id].since
		}) {
			seqs = append(seqs, m.head(id, now).Seq)
		}
	}
	switch {
	case len(ready) == 0:
		return nil, Empty
	case now < m.resumeAt, now < m.heldUntil, m.interval() > 0 && now < m.paced+m.interval():
		return nil, RateLimited
	}
	return seqs, Found
}

func (m *model) interval() int64 {
	return m.cfg.consumerRate().interval
}

func (m *model) take(j *modelJob, now int64) {
	j.state = running
	j.deliveries++
	m.deliveredConsumer++
	m.deliveredTo = max(m.deliveredTo, j.Seq)
	deadline := Never
	if j.Limits.Timeout > 0 {
		deadline = now + int64(j.Limits.Timeout)
	}
	leased := j.Job
	leased.Priority = j.lane().priority
	m.leases = append(m.leases, modelLease{
		Job: leased, consumerSeq: m.deliveredConsumer, deliveries: j.deliveries,
		end: now + int64(m.cfg.AckWait), start: now, heard: now, deadline: deadline, reserved: j.reserved,
	})
	m.endTurn(j, now)
	m.lastDelivery = now
	m.chargeTenant(j.Tenant, now)
	if step := m.interval(); step > 0 {
		m.paced = m.cfg.consumerRate().slotFor(m.paced+step, m.resumeAt, now)
	}
}

// info counts as ready the jobs that were due at the given time.
func (m *model) info(dueAt int64) Info {
	in := Info{
		Running: uint64(len(m.leases)), DeliveredConsumer: m.deliveredConsumer, DeliveredStream: m.deliveredTo,
		AckFloorConsumer: m.deliveredConsumer,
	}
	if len(m.leases) > 0 {
		in.AckFloorConsumer = m.leases[0].consumerSeq - 1
	}
	for _, j := range m.jobs {
		switch {
		case j.state == blocked:
			in.Blocked++
		case j.state == dead:
			in.Dead++
		case j.state != queued:
		case j.at > dueAt:
			in.Delayed++
		default:
			in.Ready++
		}
		if j.deliveries > 1 {
			in.Redelivered++
		}
	}
	return in
}
