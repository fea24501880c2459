package jobs

import (
	"cmp"
	"fmt"
	"math/rand/v2"
	"os"
	"slices"
	"testing"
	"time"

	"github.com/holdfast-mq/holdfast/ingress/jobs/writeback"
)

// checkpoint is the state at the end of an envelope.
type checkpoint struct {
	rows, names *memRows
	model       *model
}

// trial applies the same random operations to a Scheduler and to the model.
type trial struct {
	*queue
	m           *model
	rng         *rand.Rand
	tenants     int
	ownLimits   bool       // tenants may get limits of their own
	workers     *fakePulls // nil if the Scheduler does not know its workers
	sent        []Delivery
	checkpoints []checkpoint
}

func pick[T any](rng *rand.Rand, from ...T) T { return from[rng.IntN(len(from))] }

func TestRandomOperationsMatchTheModel(t *testing.T) {
	t.Parallel()
	seeds := 25
	if os.Getenv("SOAK") != "" {
		seeds = 1500
	}
	for seed := range seeds {
		t.Run(fmt.Sprint(seed), func(t *testing.T) {
			r := &trial{queue: newQueue(t, Config{}), rng: rand.New(rand.NewPCG(uint64(seed), 1))}
			r.m = &model{lanes: map[laneID]modelLane{}, holders: map[Name]uint64{}, heldByPeer: map[Name]bool{}}
			r.heldByPeer = r.m.heldByPeer
			// Without a buffer, with one that is too small for the rows, and with one that holds them all.
			r.pool = writeback.NewPool(writeback.Config{Bytes: []int{0, 4 << 10, 1 << 20}[seed%3], MinShare: 1, BusyChanges: 4})
			if seed%5 >= 3 {
				r.workers = &fakePulls{}
				r.pulls = r.workers
			}
			r.Scheduler = Create(r.env(), r.settings, 0)
			r.settings.KeyPriority = seed%2 == 1
			r.tenants, r.ownLimits = pick(r.rng, 1, 3, 8), seed%4 != 0
			r.configure()
			r.seal()
			for range 1000 {
				r.step()
				r.check()
			}
			r.drain()
		})
	}
}

func (r *trial) step() {
	r.jitter = r.rng.Int64N(5)
	n := r.rng.IntN(1050)
	for _, op := range []struct {
		weight int
		run    func()
	}{
		{200, r.publishJob},
		{210, r.deliver},
		{30, r.moveJob},
		{25, r.changeHolds},
		{25, r.changeTenant},
		{20, r.inspect},
		{185, r.reply},
		{15, r.makeProgress},
		{20, r.movePeer},
		{20, r.beginOutage},
		{10, r.releaseKeys},
		{100, r.passTime},
		{50, r.removeJob},
		{35, r.indexStep},
		{70, r.seal},
		{20, r.rebuild},
		{9, r.configure},
		{3, r.purge},
		{3, r.replaceConsumer},
	} {
		n -= op.weight
		if n < 0 {
			op.run()
			break
		}
	}
	r.m.update(r.now)
}

func (r *trial) configure() {
	r.settings = Config{
		AckWait: pick(r.rng, time.Second, 20*time.Second), MaxDeliver: pick(r.rng, 0, 1, 3),
		MaxAckPending: pick(r.rng, 0, 0, 5), TenantMaxRunning: pick(r.rng, 0, 1, 2),
		RetryBase: pick(r.rng, 0, 300*time.Millisecond), RetryMax: pick(r.rng, time.Second, time.Hour),
		RateCount: pick(r.rng, 0, 0, 0, 5, 50), RatePeriod: time.Second, DeadLetter: pick(r.rng, false, true),
		TenantRateCount: pick(r.rng, 0, 0, 0, 1, 4, 100), TenantRatePeriod: 2 * time.Second, KeyPriority: r.settings.KeyPriority,
		Burst: pick(r.rng, 0, 1, 3, 10), TenantBurst: pick(r.rng, 0, 1, 3, 10),
	}
	r.liftLimits()
	r.settings.shareBlocksFrom = pick[uint64](r.rng, 0, 1, 1, 5)
	if r.settings.RetryMax == time.Hour && r.rng.IntN(2) == 0 {
		r.settings.RetryBase = 20 * time.Second
	}
	r.forgetSweptPaces()
	r.m.configure(r.settings, r.jitter, r.now)
	r.Configure(r.settings)
	r.finishReview()
	r.wait(0)
}

func (r *trial) finishReview() {
	for r.Reviewing() {
		r.Review(r.now)
	}
}

// movePeer lets another consumer take or release a key, or be deleted.
func (r *trial) movePeer() {
	switch key := name(1 + r.rng.IntN(2*r.tenants)); {
	case r.rng.IntN(5) == 0:
		r.deletePeer()
	case r.heldByPeer[key]:
		delete(r.heldByPeer, key)
		r.Unpark(key, r.now)
	default:
		r.heldByPeer[key] = true
	}
}

func (r *trial) deletePeer() {
	clear(r.heldByPeer)
	r.ReviewParked()
	r.finishReview()
}

func (r *trial) releaseKeys() {
	key, all := name(1+r.rng.IntN(2*r.tenants)), r.rng.IntN(3) == 0
	got, want := 0, 0
	if all {
		got = r.ReleaseAll(MaxStep, r.now)
	} else if r.Release(key, r.now) {
		got = 1
	}
	for _, l := range slices.Clone(r.m.leases) {
		if r.m.job(l.Seq) == nil && (all || l.Key == key) {
			r.m.endLease(l, r.now)
			want++
		}
	}
	if got != want {
		r.t.Fatalf("released %d leases, want %d", got, want)
	}
}

func (r *trial) publishJob() {
	tenant := r.rng.IntN(r.tenants)
	job := Job{Tenant: name(tenant), Priority: pick[uint8](r.rng, 0, 4, 4, 4, 9)}
	job.Limits = Limits{
		Attempts: pick(r.rng, 0, 0, 0, 1, 2), Timeout: pick(r.rng, 0, 0, 0, time.Second, 30*time.Second),
		Retry: parseRetry(pick(r.rng, "", "", "", "0s", "2s", "400ms,10s")),
	}
	if r.rng.IntN(3) == 0 {
		job.Key = name(1 + 2*tenant + r.rng.IntN(2))
	}
	if r.rng.IntN(5) == 0 {
		job.Unique = name(1 + r.rng.IntN(4))
		if holder, taken := (Unique{r.names}).Lookup(job.Unique); holder != r.m.holders[job.Unique] {
			r.t.Fatalf("the unique name is held by %d, want %d", holder, r.m.holders[job.Unique])
		} else if taken && r.rng.IntN(2) == 0 {
			return
		} else if taken {
			r.replace(holder)
		}
	}
	delay := time.Duration(r.rng.Int64N(1 + int64(pick(r.rng, 0, 0, 0, time.Second, 5*time.Second, time.Minute))))
	r.m.last = r.publish(job, delay)
	r.m.jobs = append(r.m.jobs, modelJob{Job: *r.jobs[r.last]})
	if job.Unique != (Name{}) {
		r.m.holders[job.Unique] = r.last
	}
	if !r.m.indexing {
		r.m.index(r.m.job(r.last))
	}
}

func (r *trial) deliver() {
	r.changeFleet()
	seqs, want := r.m.candidates(r.now)
	readyAt := r.ReadyAt()
	if r.workers != nil {
		r.workers.waiting = []uint64{r.rng.Uint64N(4)}
	}
	peeked, status := r.Peek(r.now)
	if r.workers != nil {
		var held bool
		seqs, want, held = r.checkPlacement(seqs, want, status)
		if held {
			return
		}
	}
	wrongJob := status == Found && !slices.Contains(seqs, peeked.Seq)
	if status != want || wrongJob {
		r.t.Fatalf("Peek = %+v with status %d, want one of %v with status %d", peeked, status, seqs, want)
	}
	if status != Found {
		if at := r.ReadyAt(); at <= r.now {
			r.t.Fatalf("ReadyAt = %d after status %d, so the owner would spin", at, status)
		}
		return
	}
	if readyAt > r.now && r.m.job(peeked.Seq).at <= r.now {
		r.t.Fatalf("ReadyAt was %v ahead although a job was ready", time.Duration(readyAt-r.now))
	}
	if r.rng.IntN(10) == 0 {
		return
	}
	j := r.m.job(peeked.Seq)
	if parked := r.Park(&j.Job); parked != r.heldByPeer[j.Key] {
		r.t.Fatalf("Park of job %d = %t", j.Seq, parked)
	} else if parked {
		lane := r.m.lanes[j.lane()]
		j.state, j.trial, lane.requeued = blocked, modelTrial{}, r.now
		r.m.lanes[j.lane()] = lane
		return
	}
	if r.reserve(j) {
		return
	}
	ahead, take := r.asksAhead(j), r.Take
	if ahead {
		take = r.TakeAhead
	}
	d := take(r.jobs[peeked.Seq], r.now)
	r.MarkSent(d.ConsumerSeq, 0) // the model has no late deliveries
	r.m.take(j, r.now)
	if r.workers != nil {
		r.m.assign(j, r.workers.waiting[0], r.now)
		r.m.leases[len(r.m.leases)-1].ahead = ahead
	}
	in := r.Info()
	peeked.Pending = d.Pending
	if want := (Delivery{j.Seq, r.m.deliveredConsumer, j.deliveries, in.Ready + in.Blocked}); d != want || peeked != want {
		r.t.Fatalf("Peek = %+v and Take = %+v, want %+v", peeked, d, want)
	}
	r.sent = append(r.sent, d)
}

// reply acts for the worker of a lease, of an earlier delivery, or of a delivery that never happened.
func (r *trial) reply() {
	d := Delivery{Seq: 1 + r.rng.Uint64N(r.last+1)}
	switch n := r.rng.IntN(10); {
	case n < 7 && len(r.m.leases) > 0:
		l := pick(r.rng, r.m.leases...)
		d = Delivery{Seq: l.Seq, ConsumerSeq: l.consumerSeq}
	case n < 9 && len(r.sent) > 0:
		d = pick(r.rng, r.sent[max(len(r.sent)-20, 0):]...)
	}
	l, j := r.m.lease(d.Seq, d.ConsumerSeq), r.m.job(d.Seq)
	got, want := Result{Outcome: LeaseLost}, LeaseLost
	switch n := r.rng.IntN(12); {
	case n >= 10:
		got, want = r.snooze(d, l, j)
	case n < 4:
		got, want = r.Ack(d.Seq, d.ConsumerSeq, r.now), r.modelAck(d.Seq, l, j)
	case n < 7:
		delay := pick(r.rng, Backoff, Backoff, 0, 2*time.Second)
		got = r.Nak(d.Seq, d.ConsumerSeq, delay, r.now)
		if l != nil && l.deadline <= r.now {
			want = r.m.fail(*l, ReasonTimeout, delay, r.jitter, r.now)
		} else if l != nil {
			want = r.m.fail(*l, ReasonNak, delay, r.jitter, r.now)
		}
	case n < 8:
		got = r.Term(d.Seq, d.ConsumerSeq, "", r.now)
		switch {
		case l == nil:
		case l.replaced:
			r.m.endAttempt(*l, r.now)
			want = Gone
		case j != nil && r.m.cfg.DeadLetter:
			r.m.endLease(*l, r.now)
			r.m.kill(j, ReasonTerm, r.now)
			want = Died
		default:
			want = r.modelAck(d.Seq, l, j)
		}
	case n < 9:
		r.extend(d, l)
	default:
		r.giveBack(d, l, j)
	}
	if got.Outcome != want {
		r.t.Fatalf("reply to %+v has outcome %d, want %d", d, got.Outcome, want)
	}
	if r.removeReplaced(); want == Finished {
		r.leases.lastFinishedSeq *= r.rng.Uint64N(2) // as if the owner had handled another ack before the removal
		r.cancel(d.Seq)
		r.m.remove(d.Seq, r.now)
	}
}

func (r *trial) modelAck(seq uint64, l *modelLease, j *modelJob) Outcome {
	leased := slices.ContainsFunc(r.m.leases, func(l modelLease) bool { return l.Seq == seq })
	if l != nil {
		r.m.noteContact(l.worker, r.now)
		r.m.endLease(*l, r.now)
	}
	switch {
	case j != nil && (j.deliveries > 0 || j.snoozed):
		return Finished
	case leased:
		return Gone
	}
	return Unknown
}

func (r *trial) extend(d Delivery, l *modelLease) {
	by := pick(r.rng, 0, time.Second, time.Minute)
	if held := r.Extend(d.Seq, d.ConsumerSeq, by, r.now); held != (l != nil) {
		r.t.Fatalf("Extend of %+v = %t", d, held)
	}
	if l == nil {
		return
	}
	l.heard, l.graces = r.now, 0
	r.m.noteContact(l.worker, r.now)
	switch by {
	case 0:
		l.end = max(l.end, r.now+int64(r.m.cfg.AckWait))
	default:
		l.end = r.now + int64(by)
	}
	l.end = min(l.end, r.m.latestEnd(l))
	l.renewed, l.company = true, r.m.companyOf(l)
}

func (r *trial) giveBack(d Delivery, l *modelLease, j *modelJob) {
	if r.Return(d.Seq, d.ConsumerSeq, r.now); l == nil {
		return
	}
	r.m.refund(l)
	if isolated, reserved := l.isolated, l.reserved; r.m.endAttempt(*l, r.now) != nil {
		j.state, j.reserved = queued, reserved
		if isolated {
			r.m.offerTrial(j, r.now)
		}
		j.deliveries--
		lane := r.m.lanes[j.lane()]
		lane.resumedNext = j.resumed
		r.m.lanes[j.lane()] = lane
	}
}

func (r *trial) passTime() {
	r.expire(time.Duration(r.rng.Int64N(int64(pick(r.rng, 50*time.Millisecond, 50*time.Millisecond, 3*time.Second)))))
}

func (r *trial) expire(after time.Duration) {
	var want []DeadJob
	got := r.wait(after)
	byEnd := func(a, b modelLease) int { return cmp.Compare(a.end, b.end) }
	for _, l := range slices.SortedStableFunc(slices.Values(r.m.leases), byEnd) {
		held := r.m.lease(l.Seq, l.consumerSeq)
		if l.end <= r.now && !r.m.prolong(held, r.outage, r.now) && !r.m.handleUndelivered(held, r.now) && r.lose(l) == Died {
			want = append(want, DeadJob{Seq: l.Seq, Reason: r.m.expiry(l), Deliveries: l.deliveries})
		}
	}
	r.removeReplaced()
	bySeq := func(a, b DeadJob) int { return cmp.Compare(a.Seq, b.Seq) }
	slices.SortFunc(got, bySeq)
	if slices.SortFunc(want, bySeq); !slices.Equal(got, want) {
		r.t.Fatalf("died %+v, want %+v", got, want)
	}
}

func (r *trial) removeJob() {
	if len(r.m.jobs) > 0 {
		seq := pick(r.rng, r.m.jobs...).Seq
		r.cancel(seq)
		r.m.remove(seq, r.now)
		if r.rng.IntN(2) == 0 {
			r.markCancelled(seq)
		}
	}
}

func (r *trial) purge() {
	r.Purge(r.last + 1)
	Unique{r.names}.Purge()
	clear(r.jobs)
	clear(r.m.holders)
	r.m.jobs, r.m.indexing = nil, false
}

func (r *trial) replaceConsumer() {
	r.Close()
	r.rows = newMemRows()
	r.Scheduler = Create(r.env(), r.settings, 1)
	m := &model{cfg: r.settings, lanes: map[laneID]modelLane{}, holders: r.m.holders, last: r.last, indexing: true}
	m.heldByPeer, m.limits = r.heldByPeer, r.limits
	for _, j := range r.m.jobs {
		m.jobs = append(m.jobs, modelJob{Job: j.Job})
	}
	r.m = m
}

func (r *trial) indexStep() {
	from, ok := r.Backlog()
	if ok != r.m.indexing {
		r.t.Fatalf("indexing = %t", ok)
	}
	if !ok {
		return
	}
	next := min(from+r.rng.Uint64N(200), r.last+1)
	for seq := from; seq < next; seq++ {
		if j := r.m.job(seq); j != nil {
			r.Index(&j.Job, r.now)
			r.m.index(j)
			r.m.update(r.now)
		}
	}
	r.EndIndexStep(next, r.last)
	r.m.indexing = next <= r.last
}

func (r *trial) seal() {
	if r.Dirty() {
		r.Flush()
	}
	r.checkpoints = append(r.checkpoints[max(len(r.checkpoints)-2, 0):], checkpoint{r.rows.clone(), r.names.clone(), r.m.clone()})
}

// rebuild loses the open envelope and up to two sealed ones.
func (r *trial) rebuild() {
	r.checkpoints = r.checkpoints[:1+r.rng.IntN(len(r.checkpoints))]
	c := r.checkpoints[len(r.checkpoints)-1]
	r.rows, r.names, r.m = c.rows.clone(), c.names.clone(), c.model.clone()
	r.settings, r.last, r.heldByPeer = r.m.cfg, r.m.last, r.m.heldByPeer
	r.limits = r.m.limits
	for i := range r.m.leases {
		r.m.leases[i].heard = 0
	}
	r.m.forgetTrials()
	clear(r.jobs)
	for _, j := range r.m.jobs {
		r.jobs[j.Seq] = &j.Job
	}
	r.reload()
	r.m.resumeAt = r.rates.resumeAt
	r.expire(0)
}

func (r *trial) check() {
	if r.Err() != nil {
		r.t.Fatal(r.Err())
	}
	got, want, lagging := r.Info(), r.m.info(r.now), r.m.info(r.now-int64(time.Second))
	if got.Delayed > want.Delayed && got.Delayed <= lagging.Delayed {
		want.Delayed, want.Ready = got.Delayed, want.Ready+want.Delayed-got.Delayed
	}
	got.DeliveredTime, got.AckTime = 0, 0
	if got != want {
		r.t.Fatalf("Info = %+v, want %+v", got, want)
	}
	var at int64
	deadJobs := r.Dead(MaxStep)
	for _, d := range deadJobs {
		j := r.m.job(d.Seq)
		if j == nil || j.state != dead || j.at < at || d.Reason != j.reason || d.Deliveries != j.deliveries {
			r.t.Fatalf("Dead returned %+v for %+v", d, j)
		}
		at = j.at
	}
	if len(deadJobs) != min(int(want.Dead), MaxStep) {
		r.t.Fatalf("Dead returned %d of %d jobs", len(deadJobs), want.Dead)
	}
}

// drain runs every job that is left.
func (r *trial) drain() {
	r.deletePeer()
	r.resumeTenants()
	r.m.update(r.now)
	for r.m.indexing {
		r.indexStep()
	}
	for rounds := 0; len(r.m.jobs)+len(r.m.leases) > 0; rounds++ {
		if rounds == 10_000 {
			r.t.Fatalf("jobs are stuck: %+v", r.m.jobs)
		}
		r.deliver()
		switch deadJobs := r.Dead(1); {
		case len(r.m.leases) > 0:
			l := r.m.leases[0]
			r.modelAck(l.Seq, &l, r.m.job(l.Seq))
			if r.Ack(l.Seq, l.consumerSeq, r.now).Outcome == Finished {
				r.cancel(l.Seq)
				r.m.remove(l.Seq, r.now)
			}
		case len(deadJobs) > 0:
			r.cancel(deadJobs[0].Seq)
			r.m.remove(deadJobs[0].Seq, r.now)
		default:
			r.supporting.waiting = []uint64{0}
			r.expire(min(time.Duration(max(r.ReadyAt()-r.now, 0)), 24*time.Hour))
		}
		r.m.update(r.now)
		r.check()
	}
	r.wait(time.Minute) // for the sweep
	r.wait(2 * time.Hour)
	r.Peek(r.now) // drops the trials of removed jobs
	r.wantDrained()
}
