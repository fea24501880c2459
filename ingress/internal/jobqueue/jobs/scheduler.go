package jobs

import (
	"encoding/binary"
	"fmt"
	"math"
	"slices"
	"time"

	"github.com/holdfast-mq/holdfast/ingress/internal/jobqueue/writeback"
	"github.com/holdfast-mq/holdfast/storage/timeline"
)

const (
	// Never is later than every other time.
	Never int64 = math.MaxInt64
	// MaxStep bounds the leases, buckets, turns or dead jobs that one call handles.
	MaxStep = 128
)

// Config holds the settings of a consumer. A limit below 1 means no limit.
type Config struct {
	AckWait             time.Duration
	MaxDeliver          int
	MaxAckPending       int
	RetryBase, RetryMax time.Duration
	TenantMaxRunning    int
	RateCount           int
	RatePeriod          time.Duration
	TenantRateCount     int
	TenantRatePeriod    time.Duration
	// DeadLetter makes a term leave the job dead instead of removing it.
	DeadLetter bool
	// KeyPriority lets the jobs that wait for a key raise the priority of its owner. It applies to those that come while it
	// is set, and needs feature level 11 and Env.Job.
	KeyPriority bool
	// SkipConsumerSeqs is the highest consumer sequence that a worker may know from before a restore.
	SkipConsumerSeqs uint64

	// shareFrom is from how many blocked jobs on they share rows. Tests lower it from maxFind.
	shareFrom uint64
}

// Owner tells a Scheduler about its queue and its cluster.
type Owner interface {
	// KeyHeld reports whether another consumer of the queue Holds a key against the job seq.
	KeyHeld(key Name, seq uint64) bool
	// KeyReleased is called when this consumer may have stopped holding a key. The owner calls Unpark on the others.
	KeyReleased(key Name)
	// Grace returns until when a lease that expired at due continues because of outages, if its worker was last heard
	// from at heard, and the start of the latest outage.
	Grace(due, heard, wait int64) (until, began int64)
	// Level6 reports whether every node can read the rows of feature level 6.
	Level6() bool
	// Level11 reports whether every node can read packs.
	Level11() bool
	// Level12 reports whether every node can read the workers of leases, and suspects.
	Level12() bool
	// WorkerName returns the name for an argument of SetWorker, or "".
	WorkerName(worker any) string
}

// Env connects a Scheduler to its owner.
type Env struct {
	// Rows holds the rows of this consumer alone. To delete the consumer, the owner deletes all of them.
	Rows Store
	// Pool, if set, gives a busy Scheduler the memory to buffer its rows.
	Pool   *writeback.Pool
	Unique Unique
	Owner  Owner
	// Pulls, if set, lets the Scheduler choose the worker of a delivery.
	Pulls Pulls
	// WorkflowPulls is only needed for Reserve.
	WorkflowPulls WorkflowPulls
	// Processes, if set, is shared with the consumers that may have the same workers.
	Processes *Processes
	// Rand returns a random number in [0, n), like rand.Int64N.
	Rand func(n int64) int64
	// Expired, if set, is called when Tick ends the lease of a stored job. It must not call the Scheduler.
	Expired func(seq uint64, reason Reason, text string)
	// Spent, if set, is called for each job that dies in a Tick, and reports whether that Tick must stop.
	Spent func(seq uint64) bool
	// Stopped, if set, is called when the lease ends of a job that has left the stream, or is about to. It must not call
	// the Scheduler.
	Stopped func(seq uint64)
	// Requeued, if set, is called when a lease ends and its job stays in the index. It must not call the Scheduler.
	Requeued func(seq uint64)
	// Job returns a stored job, or the zero Job. Only Rescan, Transfer, Rebuild and Config.KeyPriority need it.
	Job func(seq uint64) Job
	// Timeline, if set, returns the corrections of the clock. Level13 then reports whether every node can read waits.
	Timeline func() *timeline.Timeline
	Level13  func() bool
}

// state is the value of the state row.
type state struct {
	// clock is the latest time seen, including the times of jobs. Those can be nanoseconds ahead of the cluster clock.
	clock   int64
	backlog uint64 // the next sequence to index, or 0 when the backlog is indexed
	overlap uint64 // jobs up to this sequence may be indexed out of order, and so ahead of the backlog
	purged  uint64 // all jobs below this sequence are gone
	ordinal uint64 // of the last turn
	counted int64  // the buckets up to this time are counted as ready
	paced   int64  // the slot of the last delivery under the consumer's rate

	entries, delayed, blocked, redelivered uint64

	deliveredConsumer, deliveredStream uint64
	deliveredTime, ackTime             int64

	buckets, dead list
	turns         [classes]list
}

// Scheduler decides which job a consumer delivers next. It is not safe for concurrent use.
type Scheduler struct {
	state

	cfg    Config
	rows   *writeback.Buffer
	store  Store // beneath rows
	unique Unique
	owner  Owner
	random func(int64) int64
	err    error
	dirty  bool

	expired func(seq uint64, reason Reason, text string) // may be nil
	stopped func(seq uint64)                             // may be nil

	requeued func(seq uint64)      // may be nil
	spent    func(seq uint64) bool // may be nil
	readJob  func(seq uint64) Job

	timeline     *timeline.Timeline        // as of the last advance
	readTimeline func() *timeline.Timeline // may be nil
	level13      func() bool               // may be nil

	lanes    map[laneID]*lane
	touched  []*lane
	tenants  map[Name]*tenant
	ready    [classes]ranking[*lane] // resident lanes that may deliver now
	sleeping ranking[*lane]          // resident lanes whose first job is not due
	census   Census
	rebuild  Rebuild
	handover Handover

	leases         map[uint64]*lease // by stream sequence
	heldKeys       map[Name]*lease
	expiries       ranking[*lease]
	oldest, newest *lease
	ended          []uint64      // consumer sequences of the leases that ended since the last Flush
	finished       uint64        // the last job that the owner was asked to remove
	replaced       []replacedJob // see Replaced

	recent     recentSeconds
	roster     roster
	supporters supporters

	review, storedReview uint64 // the next sequence that Review visits, or 0; and its value in the review row

	sweep    sweep
	window   window           // of the consumer's rate
	windows  map[Name]*window // of the tenants with a delivery that is unsent or was late
	unsent   []unsent
	resumeAt int64 // see loadRates

	keyBuf, endBuf [40]byte
	valueBuf       [512]byte
	packBuf        []byte
}

func newScheduler(env Env, cfg Config, rows *writeback.Buffer) *Scheduler {
	s := &Scheduler{
		state: newState(), cfg: cfg, rows: rows, store: env.Rows,
		unique: env.Unique, owner: env.Owner, random: env.Rand, expired: env.Expired, stopped: env.Stopped,
		lanes: map[laneID]*lane{}, tenants: map[Name]*tenant{}, leases: map[uint64]*lease{}, heldKeys: map[Name]*lease{},
		windows: map[Name]*window{}, requeued: env.Requeued, readJob: env.Job, spent: env.Spent,
		supporters: supporters{pulls: env.WorkflowPulls}, readTimeline: env.Timeline, level13: env.Level13,
	}
	s.sweep.at, s.census = Never, newCensus(s)
	s.rebuild.sched, s.handover.sched = s, s
	s.roster = roster{pulls: env.Pulls, holders: map[uint64]*holder{}, window: int64(min(cfg.AckWait, maxWindow))}
	if s.roster.processes = env.Processes; env.Processes == nil {
		s.roster.processes = &Processes{}
	}
	return s
}

func newState() (s state) {
	s.buckets.prefix, s.dead.prefix = []byte{kindBucket}, []byte{kindDead}
	for p := range s.turns {
		s.turns[p].prefix = []byte{kindTurn, byte(p)}
	}
	return s
}

// Create returns the Scheduler of a new consumer. Its backlog begins at the sequence first, and it delivers nothing
// until Indexed reports the end of that backlog. If first is 0, there is no backlog.
func Create(env Env, cfg Config, first uint64) *Scheduler {
	s := newScheduler(env, cfg, writeback.New(env.Rows, env.Pool))
	s.backlog, s.dirty = first, true
	return s
}

// Load returns the Scheduler of an existing consumer, and its Err. After an error, it has the leases that could be read.
func Load(env Env, cfg Config) (*Scheduler, error) {
	rows, err := writeback.Load(env.Rows, env.Pool)
	if err != nil {
		rows = writeback.New(env.Rows, env.Pool)
	}
	s := newScheduler(env, cfg, rows)
	if err != nil {
		s.err, s.rebuild.lostJournal = fmt.Errorf("%w: %w", ErrCorrupt, err), true
	}
	s.load()
	s.rebuild.lostRows = s.err != nil
	return s, s.err
}

// Close returns the memory of a Scheduler that is no longer used to its Pool, and leaves its Processes.
func (s *Scheduler) Close() {
	s.rows.Release()
	s.roster.close(s.oldest)
}

// decode reads the state row, which also holds the number of leases and the consumer sequence below the oldest.
func (s *state) decode(d *decoder) (leases, floor uint64) {
	s.clock, s.backlog, s.purged, s.ordinal = d.time(), d.number(), d.number(), d.number()
	s.counted, s.paced = d.time(), d.time()
	s.entries, s.delayed, s.blocked, s.redelivered = d.number(), d.number(), d.number(), d.number()
	s.deliveredConsumer, s.deliveredStream, s.deliveredTime, s.ackTime = d.number(), d.number(), d.time(), d.time()
	leases, floor = d.number(), d.number()
	d.list(&s.buckets)
	d.list(&s.dead)
	for p := range priorities {
		d.list(&s.turns[p])
	}
	if len(d.rest) > 0 {
		s.overlap = d.number()
	}
	for class := priorities; class < classes && len(d.rest) > 0; class++ {
		d.list(&s.turns[class])
	}
	return leases, floor
}

func (s *Scheduler) load() {
	value, _ := s.rows.Get([]byte{kindState})
	d := decoder{rest: value}
	leases, floor := s.decode(&d)
	if !s.decoded(&d, "state") {
		s.state = newState()
	}
	s.census = newCensus(s)
	s.loadLeases(leases, floor)
	s.loadReview()
	s.loadSweep()
	s.loadRates()
	s.handover.load()
	s.rebuild.load()
	for name, t := range s.tenants {
		s.loadResident(name, t)
	}
	s.flushLanes()
}

// loadLeases reads count leases above a consumer sequence. After an error it trusts neither number, and reads all.
func (s *Scheduler) loadLeases(count, floor uint64) {
	if s.err != nil {
		floor = 0
	}
	for uint64(len(s.leases)) < count || s.err != nil {
		key, value, ok := s.rows.Seek(s.numberKey(kindLease, floor+1), []byte{kindLease + 1})
		if !ok || len(key) != 1+8 {
			s.corrupt("lease")
			return
		}
		floor = binary.BigEndian.Uint64(key[1:])
		d := decoder{rest: value}
		l := d.lease(floor, &s.roster)
		if d.bad = d.bad || s.leases[l.seq] != nil; s.decoded(&d, "lease") {
			l.gone = l.gone || l.seq < s.purged
			s.track(l)
		}
	}
}

// loadResident finds the lanes of a tenant that are resident without a lease of their own.
func (s *Scheduler) loadResident(name Name, t *tenant) {
	for p := uint8(0); p < classes; p++ {
		end := append(append(append(s.endBuf[:0], kindLane), name[:]...), classes)
		key, _, ok := s.rows.Seek(s.laneKey(laneOf(name, p)), end)
		if !ok {
			break
		}
		p = min(max(p, key[len(key)-1]), classes-1)
		if l := s.lane(laneOf(name, p)); !l.listed {
			t.adopt(l)
		}
	}
	s.rankTenant(t)
}

// Configure puts new settings in force. Leases keep their end, a lower RetryMax starts a review, and another
// tenant rate makes Tick due.
func (s *Scheduler) Configure(cfg Config) {
	if cfg.RetryMax < s.cfg.RetryMax && s.delayed > 0 {
		s.startReview()
	}
	if cfg.tenantRate().interval != s.tenantInterval() {
		s.restartSweep()
	}
	s.roster.window = int64(min(cfg.AckWait, maxWindow))
	old := s.cfg
	if s.cfg = cfg; cfg.limitsTenants() != old.limitsTenants() {
		s.census.restartTurns()
	}
	if cfg.TenantMaxRunning != old.TenantMaxRunning {
		for _, t := range s.tenants {
			s.rankTenant(t)
		}
	}
}

// Err returns an error that wraps ErrCorrupt once a row was missing or invalid. The Scheduler then delivers nothing,
// and the owner may commit the changes only together with Rebuild.Begin.
func (s *Scheduler) Err() error { return s.err }

// Dirty reports whether Flush has rows to write.
func (s *Scheduler) Dirty() bool { return s.dirty || s.rows.Dirty() }

// Flush stores all changes since the last Flush.
func (s *Scheduler) Flush() {
	s.flushLanes()
	s.hintEnded()
	if s.dirty {
		s.flushState()
	}
	s.rows.Flush(s.clock)
}

func (s *Scheduler) flushState() {
	s.dirty = false
	s.flushReview()
	s.handover.flush()
	b := appendUints(s.valueBuf[:0], uint64(s.clock), s.backlog, s.purged, s.ordinal, uint64(s.counted), uint64(s.paced),
		s.entries, s.delayed, s.blocked, s.redelivered,
		s.deliveredConsumer, s.deliveredStream, uint64(s.deliveredTime), uint64(s.ackTime),
		uint64(len(s.leases)), s.ackFloor())
	b = s.dead.append(s.buckets.append(b))
	for p := range priorities {
		b = s.turns[p].append(b)
	}
	reserved := slices.ContainsFunc(s.turns[priorities:], func(l list) bool { return l.count > 0 })
	if s.overlap != 0 || reserved {
		b = appendUints(b, s.overlap)
	}
	for class := priorities; class < classes && reserved; class++ {
		b = s.turns[class].append(b)
	}
	s.rows.Put(append(s.keyBuf[:0], kindState), b)
}

func (s *Scheduler) advance(now int64) {
	s.clock = max(s.clock, now)
	if s.readTimeline != nil {
		if t := s.readTimeline(); t != s.timeline {
			s.followTimeline(t)
		}
	}
	s.counted = max(s.counted, min(s.clock, s.buckets.due()-1))
}

func (s *Scheduler) ackFloor() uint64 {
	if s.oldest == nil {
		return s.deliveredConsumer
	}
	return s.oldest.consumerSeq - 1
}

// Info is the state of a consumer.
type Info struct {
	// The jobs in each state. Running counts leases, including those whose job is gone. A job that is due counts as
	// delayed until a Tick in the next second.
	Blocked, Delayed, Ready, Running, Dead uint64
	// Redelivered counts the stored jobs that were delivered more than once.
	Redelivered uint64
	// DeliveredStream is the highest sequence delivered. AckFloorConsumer lies just below the oldest lease.
	DeliveredConsumer, DeliveredStream, AckFloorConsumer uint64
	// The times of the last delivery and the last ack, or 0.
	DeliveredTime, AckTime int64
}

// Info returns the counts. They leave out the part of the backlog that is not indexed yet.
func (s *Scheduler) Info() Info { return s.info(uint64(len(s.leases)), s.ackFloor()) }

func (s *state) info(leases, floor uint64) Info {
	return Info{
		Blocked: s.blocked, Delayed: s.delayed, Ready: s.entries - s.delayed, Running: leases,
		Dead: s.dead.count, Redelivered: s.redelivered,
		DeliveredConsumer: s.deliveredConsumer, DeliveredStream: s.deliveredStream, AckFloorConsumer: floor,
		DeliveredTime: s.deliveredTime, AckTime: s.ackTime,
	}
}

// Deadline returns when Tick has work to do, or Never.
func (s *Scheduler) Deadline() int64 {
	at := min(s.buckets.due(), s.sweep.at)
	if l := s.expiries.first(); l != nil {
		at = min(at, l.end)
	}
	if !s.Dirty() { // otherwise a Flush follows anyway
		at = min(at, s.rows.Deadline())
	}
	return at
}

// Tick ends or prolongs expired leases, counts the delayed jobs that fell due and sweeps the pace rows, up to MaxStep of
// each. It appends the jobs that died to died.
func (s *Scheduler) Tick(died []DeadJob, now int64) []DeadJob {
	s.advance(now)
	for range MaxStep {
		l := s.expiries.first()
		if l == nil || l.end > s.clock {
			break
		}
		if s.prolong(l) || s.lostByElection(l) {
			continue
		}
		if reason := l.expiry(s.cfg.AckWait); s.expire(l, reason) {
			died = append(died, DeadJob{Seq: l.seq, Reason: reason, Deliveries: l.deliveries})
			if s.spent != nil && s.spent(l.seq) {
				break
			}
		}
	}
	s.countDue()
	s.sweepPaces()
	s.dirty = s.dirty || s.rows.Deadline() <= s.clock // Flush then shortens the journal
	return died
}
