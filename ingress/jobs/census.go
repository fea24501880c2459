package jobs

import (
	"bytes"
	"cmp"
	"math"
	"time"

	"github.com/google/btree"

	"github.com/holdfast-mq/holdfast/ingress/jobs/rowkind"
)

// A Census computes the figures that depend on all lanes of a Scheduler, and verifies the counts (verify.go). It uses a
// summary of each lane in memory, which is not stored. After Load, Step reads the lane rows, and until it is Complete the
// figures cover only the lanes that were read or have changed.
type Census struct{ index *jobIndex }

// laneCensus holds the summaries of the lanes for Census, sorted in two ways.
type laneCensus struct {
	firsts *btree.BTreeG[pos]      // by the time of the first job
	turns  *btree.BTreeG[laneTurn] // by turn; nil unless tenants or tasks have a limit, or one has been held
	// packed counts the packed jobs of each tenant, which are all ready. It is nil until a tenant has been held.
	packed map[Name]int64
	paused int64 // the packed jobs of paused tenants
	// pausedClasses has a bit for each lane with jobs, by paused tenant.
	pausedClasses map[Name]uint32
	policy        *policy
	unread        []byte // the key at which Step continues, or nil
}

// censusEntry is the summary of a lane. It is zero for an empty lane.
type censusEntry struct {
	first pos // the time of the first job, and a number that no other lane has
	turn  laneTurn
}

// laneTurn holds the time from which a lane may deliver, and the numbers of all its jobs and of the packed ones.
type laneTurn struct {
	at           int64
	id           laneID
	jobs, packed uint32
}

func (t laneTurn) pausedJobs() int64 { return int64(valueIf(t.at == Forever, uint64(t.packed))) }

func (t laneTurn) before(u laneTurn) bool {
	return cmp.Or(cmp.Compare(t.at, u.at), bytes.Compare(t.id.tenant[:], u.id.tenant[:]),
		cmp.Compare(t.id.class(), u.id.class())) < 0
}

func (l *lane) censusEntry() censusEntry {
	if l.empty() {
		return censusEntry{}
	}
	first := l.firstPos()
	if l.turn.at == Forever { // nothing is overdue while the tenant is paused
		first.at = Forever
	}
	jobs := min(l.jobCount(), math.MaxUint32)
	first.id = first.id*classes + uint64(l.id.class()) // a job can move between the lanes of its tenant
	return censusEntry{first, laneTurn{l.turn.at, l.id, uint32(jobs), uint32(min(l.packed.count, jobs))}}
}

func (c *Config) limitsTenants() bool { return c.TenantMaxRunning > 0 || c.TenantRateCount > 0 }

// Census returns the Census of the Scheduler. Its methods change no rows.
func (s *Scheduler) Census() *Census { return &s.census }

const treeDegree = 16

// resetCensus empties the census, which then has yet to read the lanes.
func (ls *laneSet) resetCensus() {
	ls.census = laneCensus{firsts: btree.NewG(treeDegree, pos.before), pausedClasses: map[Name]uint32{}, policy: ls.policy}
	ls.restartCensusTurns()
}

// restartCensusTurns discards the turns, and makes Step read all lanes again.
func (ls *laneSet) restartCensusTurns() {
	ls.census.turns, ls.census.paused = nil, 0
	if ls.policy.cfg.limitsTenants() || ls.policy.anyTenantLimits() || ls.policy.anyValues() || ls.holds.byName != nil {
		ls.census.turns = btree.NewG(treeDegree, laneTurn.before)
	}
	if ls.holds.byName != nil {
		ls.census.packed = map[Name]int64{}
	}
	if ls.entries > 0 {
		ls.census.unread = []byte{rowkind.Lane}
	}
}

// recordLane replaces the summary of a lane with its current state. It is idempotent.
func (c *laneCensus) recordLane(l *lane) {
	if old := l.inCensus; old.turn.jobs > 0 {
		c.firsts.Delete(old.first)
		if c.turns != nil {
			removed, _ := c.turns.Delete(old.turn)
			c.countPacked(l.id.tenant, -int64(removed.packed))
			c.paused -= removed.pausedJobs()
		}
	}
	l.inCensus = l.censusEntry()
	c.recordPause(l)
	if !l.empty() {
		c.firsts.ReplaceOrInsert(l.inCensus.first)
		if c.turns != nil {
			replaced, _ := c.turns.ReplaceOrInsert(l.inCensus.turn)
			c.countPacked(l.id.tenant, int64(l.inCensus.turn.packed)-int64(replaced.packed))
			c.paused += l.inCensus.turn.pausedJobs() - replaced.pausedJobs()
		}
	}
}

func (c *laneCensus) recordPause(l *lane) {
	tenant, bit := l.id.tenant, uint32(1)<<l.id.class()
	switch others := c.pausedClasses[tenant] &^ bit; {
	case (l.inCensus.turn.at == Forever || l.hidden > 0) && c.policy.limitsOf(tenant).Paused:
		c.pausedClasses[tenant] = others | bit
	case others != 0:
		c.pausedClasses[tenant] = others
	default:
		delete(c.pausedClasses, tenant)
	}
}

func (c *laneCensus) countPacked(tenant Name, change int64) {
	if c.packed == nil || change == 0 {
		return
	}
	c.packed[tenant] += change
	if c.packed[tenant] == 0 {
		delete(c.packed, tenant)
	}
}

// Complete reports whether all lanes have been read.
func (c *Census) Complete() bool { return c.index.lanes.census.unread == nil }

// Step records the lanes that have changed since the last Flush, and reads up to MaxStep unread ones.
func (c *Census) Step() { c.index.lanes.stepCensus() }

func (ls *laneSet) stepCensus() {
	c := &ls.census
	for _, l := range ls.touched {
		c.recordLane(l)
	}
	for n := 0; n < MaxStep && c.unread != nil; n++ {
		key, value, ok := ls.rows.seek(c.unread, []byte{rowkind.Lane + 1})
		if !ok || len(key) != 1+len(Name{})+1 {
			c.unread = nil
			return
		}
		id := laneOf(Name(key[1:]), key[len(key)-1])
		c.unread = keyAfter(c.unread, key)
		l := ls.byID[id]
		if l == nil {
			l = &lane{id: id}
			ls.decodeLane(l, value)
		}
		c.recordLane(l)
	}
}

// ReadySince returns the earliest time from which a ready job could have run, or 0 if no job is ready.
func (c *Census) ReadySince(now int64) int64 {
	c.Step()
	since := c.index.lanes.gates.firstDue()
	if first, ok := c.index.lanes.census.firsts.Min(); ok {
		since = min(since, first.at)
	}
	if since <= max(now, c.index.policy.clock) {
		return since
	}
	return 0
}

// PausedTenants counts the paused tenants that have queued jobs.
func (c *Census) PausedTenants() int {
	c.Step()
	return len(c.index.lanes.census.pausedClasses)
}

// startHorizon is how far Startable looks ahead. At any one instant, a rate allows at most its burst.
const startHorizon = int64(time.Second)

// Startable returns how many ready jobs the limits would let free workers start within startHorizon.
func (c *Census) Startable(now int64) uint64 {
	c.Step()
	ix := c.index
	now = max(now, ix.policy.clock)
	if ix.lanes.holds.until > now {
		return 0
	}
	most := min(ix.lanes.mostReadyWithoutHold(now), freeSlots(ix.policy.cfg.MaxAckPending, len(ix.leases.bySeq)),
		ix.policy.cfg.consumerRate().startsInHorizon(ix.rates.consumerAllowedAt(), now))
	if ix.lanes.census.turns != nil {
		most = c.startableByTenants(most, now)
	}
	return uint64(most)
}

// mostReadyWithoutHold returns the ready jobs, less the packed jobs of held and paused tenants. It keeps
// startableByTenants from counting the delayed jobs of other tenants in their place.
func (ls *laneSet) mostReadyWithoutHold(now int64) int64 {
	ready := int64(ls.readyCount()) - ls.census.paused
	for _, h := range ls.holds.byEnd.items {
		if h.until > now && !ls.policy.limitsOf(h.name).Paused {
			ready -= ls.census.packed[h.name]
		}
	}
	return max(ready, 0)
}

// startableByTenants adds up the jobs that each tenant may start, and stops when the sum reaches most. Every tenant that it
// visits adds a job or holds a lease, or was held since its last turn, so Config.MaxAckPending and MaxHeldTenants bound the
// work. If a lane has a ready job, its delayed jobs are counted too.
func (c *Census) startableByTenants(most, now int64) (sum int64) {
	ix, counted := c.index, map[Name]int64{}
	until := now
	if ix.policy.mayHaveTenantRates() {
		until += startHorizon - 1
	}
	inLines := ix.lanes.startableInLines(now)
	visit := func(turn laneTurn) bool {
		name, running := turn.id.tenant, 0
		own := ix.policy.limitsOf(name)
		tenantRate := ix.policy.cfg.rateUnder(own)
		dueLater := turn.at > now && tenantRate.count == 0
		if dueLater || ix.lanes.holds.endOf(name) > now {
			return true
		}
		jobs := int64(turn.jobs) + inLines[turn.id]
		delete(inLines, turn.id)
		next := max(turn.at, now)
		if tenantRate.credit > 0 && turn.at <= now && len(counted) < MaxStep { // the rest of a burst is in a row
			next = ix.rates.tenants.allowedAt(name)
		}
		if t := ix.lanes.tenants[name]; t != nil {
			running = t.running
		}
		allowed := min(freeSlots(ix.policy.cfg.maxRunningUnder(own), running), tenantRate.startsInHorizon(next, now))
		if n := min(jobs, allowed-counted[name]); n > 0 {
			counted[name] += n
			sum += n
		}
		return sum < most
	}
	ix.lanes.census.turns.AscendLessThan(laneTurn{at: until + 1}, visit)
	for id := range inLines { // these lanes have ready jobs only at gates
		if at := ix.lanes.tenantAllowedAt(id.tenant); at <= until {
			visit(laneTurn{at: at, id: id})
		}
	}
	return min(sum, most)
}

func freeSlots(limit, running int) int64 {
	if limit < 1 {
		return math.MaxInt64
	}
	return int64(max(limit-running, 0))
}

// startsInHorizon returns how many deliveries the rate allows within startHorizon, given the earliest time of the next.
func (r rate) startsInHorizon(next, now int64) int64 {
	if r.count == 0 {
		return math.MaxInt64
	}
	return (max(now+startHorizon-max(next, now-r.credit), 0) + r.interval - 1) / r.interval
}
