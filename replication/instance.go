package replication

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/hashicorp/raft"
	"go.uber.org/zap"

	"github.com/holdfast-mq/holdfast/replication/logstore"
	"github.com/holdfast-mq/holdfast/replication/planted"
	"github.com/holdfast-mq/holdfast/replication/raftlogger"
	"github.com/holdfast-mq/holdfast/replication/transport"
	"github.com/holdfast-mq/holdfast/storage/record"
)

// instance is one hashicorp/raft instance of a group. The group replaces it when the library is stuck, and keeps the
// log, the state and the directory.
type instance struct {
	group         *Group
	replica       *replica
	raft          *raft.Raft
	transport     *transport.GroupTransport
	leaderChanges chan bool     // Raft's NotifyCh
	stopped       chan struct{} // closed when Raft's goroutines have ended
	collector     *collector
	maxInFlight   int64
	catchUp       catchUp
	patience      *patience
	reloadMu      sync.Mutex // serializes changes of Raft's configuration
	// term is the term that is being served, nil without one.
	term     atomic.Pointer[Term]
	inFlight atomic.Int64
	started  atomic.Bool // raft is set
	resigned atomic.Bool // the replica is corrupt
	routines sync.WaitGroup
	cancel   context.CancelFunc

	waitLogged bool // used only by logRecoveryWait

	// mu guards closed. Proposals hold it for reading, so that stop waits for them.
	mu           sync.RWMutex
	closed       bool
	watchMu      sync.Mutex
	transferring transferWatch // guarded by watchMu
}

// newInstance starts Raft on a replica that has passed verifyReplica.
func (g *Group) newInstance(ctx context.Context, r *replica) (*instance, error) {
	trans, err := g.host.openGroupTransport(g, r)
	if err != nil {
		return nil, fmt.Errorf("group %d: %w", g.id, err)
	}
	in := &instance{
		group: g, replica: r, transport: trans, leaderChanges: make(chan bool, notifyBuffer), stopped: make(chan struct{}),
		maxInFlight: g.cfg.Retention.maxInFlight(),
	}
	r.store.Resume()
	logger := raftlogger.New(g.log, g.host.cfg.NodeID, in.silenceExpected)
	conf := raftConfig(raft.ServerID(r.server), g.cfg.raftTimeouts(), g.cfg.Retention, logger)
	conf.NotifyCh = in.leaderChanges
	logs := &logstore.Lazy{Store: r.logStore}
	in.patience = newPatience(in)
	appendBytes := cmp.Or(g.host.cfg.Transport.AppendBytes, transport.DefaultAppendBytes)
	send := sender{trans, logs, appendBytes, in.patience, new(sync.Map)}
	in.raft, err = raft.NewRaft(conf, r.fsm, logs, timedTerms{r.logStore, in.patience}, r.snapshots, send)
	if err != nil {
		return nil, errors.Join(fmt.Errorf("group %d: start Raft: %w", g.id, err), trans.Close())
	}
	in.started.Store(true)
	logs.Start()
	in.setVoters(in.raft.GetConfiguration().Configuration())
	in.collector = newCollector(in.watchForStuckTransfer)
	ctx, in.cancel = context.WithCancel(ctx)
	in.catchUp.waitApplied = r.fsm.Wait
	in.catchUp.limit = 2 * g.cfg.Timeouts.Heartbeat
	in.catchUp.stopped = ctx //nolint:fatcontext // assigned once
	in.routines.Go(func() { in.watchLeadership(ctx) })
	in.routines.Go(func() { in.watchKnownLeader(ctx) })
	if g.cfg.raftTimeouts() != g.cfg.Timeouts {
		in.routines.Go(func() { in.startFirstElection(ctx) })
	}
	in.electIfOnlyVoter()
	return in, nil
}

// silenceExpected reports whether a node has a known reason not to reply.
func (in *instance) silenceExpected(node string) bool {
	if restarting := in.group.host.cfg.Restarting; restarting != nil && restarting(node) {
		return true
	}
	return in.transport.ReceivingSnapshot(node)
}

// stop ends the instance and completes every proposal. The order matters, because Raft's own shutdown waits for calls
// to the transport and leaves futures unanswered.
func (in *instance) stop() error {
	in.mu.Lock()
	in.closed = true
	in.mu.Unlock()
	in.cancel()                        // the term ends: nothing acts as the leader any more
	in.replica.store.Interrupt()       // Raft's goroutines may be waiting indefinitely for free disk space
	err := in.transport.Close()        // calls to peers fail at once
	down := in.raft.Shutdown().Error() // waits for Raft's goroutines
	close(in.stopped)                  // releases the remaining futures; see releaseOn
	in.routines.Wait()                 // the handler has returned
	in.collector.close()
	return errors.Join(err, down)
}

// propose passes p to Raft, unless the instance is closed or too many proposals are in flight. In either case the
// collector calls p.Done.
func (in *instance) propose(p *record.Proposal) {
	in.mu.RLock()
	defer in.mu.RUnlock()
	if in.closed {
		in.failProposal(p, errTermOver)
		return
	}
	if err := in.reserveSlot(); err != nil {
		in.failProposal(p, err)
		return
	}
	if refuse := in.group.host.cfg.rejectProposal; refuse != nil && in.group.id != Metadata && refuse(p) {
		in.inFlight.Add(-1)
		in.failProposal(p, proposalError(raft.ErrEnqueueTimeout))
		return
	}
	if planted.EarlyAck {
		p = doneWhenDurable(p)
	}
	if p.Durable != nil {
		in.replica.logStore.OnDurable(p.ID, p.Durable)
	}
	id := p.ID // a copy, because the log retains the slice
	f := in.raft.ApplyLog(raft.Log{Data: p.Entry, Extensions: id[:]}, 0)
	releaseOn(f, in.stopped)
	in.collector.add(pendingProposal{future: f, done: func(err error) {
		in.inFlight.Add(-1)
		in.replica.logStore.CancelOnDurable(id)
		p.Done(err)
	}})
}

// doneWhenDurable is the injected bug planted.EarlyAck.
func doneWhenDurable(p *record.Proposal) *record.Proposal {
	var once sync.Once
	done := func(err error) { once.Do(func() { p.Done(err) }) }
	return &record.Proposal{ID: p.ID, Entry: p.Entry, Done: done, Durable: func() {
		if p.Durable != nil {
			p.Durable()
		}
		done(nil)
	}}
}

// failProposal completes, with err, a proposal that was never passed to Raft.
func (in *instance) failProposal(p *record.Proposal, err error) {
	in.collector.add(pendingProposal{rejection: err, done: p.Done})
}

// reserveSlot counts one more proposal in flight, or fails at the limit. The limit keeps ApplyLog from blocking. It
// also keeps a follower's uncommitted tail well below the trailing entries of a snapshot (see Retention.validate).
func (in *instance) reserveSlot() error {
	if n := in.inFlight.Add(1); n > in.maxInFlight {
		in.inFlight.Add(-1)
		return fmt.Errorf("%w: %d proposals in flight", record.ErrRefused, in.maxInFlight)
	}
	return nil
}

// barrier calls done when every entry dispatched before is applied here, or with an error.
func (in *instance) barrier(done func(error)) {
	in.mu.RLock()
	defer in.mu.RUnlock()
	if in.closed {
		in.collector.add(pendingProposal{rejection: errTermOver, done: done})
		return
	}
	if err := in.reserveSlot(); err != nil {
		in.collector.add(pendingProposal{rejection: err, done: done})
		return
	}
	f := in.raft.Barrier(0)
	releaseOn(f, in.stopped)
	in.collector.add(pendingProposal{future: barrierFuture{f}, done: func(err error) {
		in.inFlight.Add(-1)
		done(err)
	}})
}

// afterProposals calls done when every earlier proposal has been applied or has failed.
func (in *instance) afterProposals(done func()) {
	in.mu.Lock() // a proposal may be durable before it has reached the collector
	defer in.mu.Unlock()
	in.collector.add(pendingProposal{done: func(error) { done() }})
}

// barrierFuture adapts the future of a barrier, which has no index or response, to raft.ApplyFuture.
type barrierFuture struct{ raft.Future }

func (barrierFuture) Index() uint64 { return 0 }
func (barrierFuture) Response() any { return nil }

// watchForStuckTransfer receives Raft's result of every proposal and barrier. It requests a restart if a leadership
// transfer has rejected all of them for too long.
func (in *instance) watchForStuckTransfer(err error) {
	in.watchMu.Lock()
	stuck := in.transferring.recordResult(err, time.Now(), in.group.cfg.Timeouts.Election)
	in.watchMu.Unlock()
	if stuck > stuckTransfer*in.group.cfg.Timeouts.Election {
		in.group.requestRestart("a leadership transfer is stuck")
	}
}

// electIfOnlyVoter lets the only voter of a group elect itself at once, instead of waiting one or two heartbeat
// timeouts for a leader that cannot exist.
func (in *instance) electIfOnlyVoter() {
	servers := in.raft.GetConfiguration().Configuration().Servers
	votesOnlyIfSelf := func(s raft.Server) bool {
		return (s.ID == raft.ServerID(in.replica.server)) == (s.Suffrage == raft.Voter)
	}
	if len(servers) == 0 || in.isLeader() || !all(servers, votesOnlyIfSelf) {
		return
	}
	in.expireFollowerTimer()
}

// expireFollowerTimer makes a follower campaign now, unless it has heard from a leader within the heartbeat timeout.
// Raft checks that whenever the timeout is shortened.
func (in *instance) expireFollowerTimer() {
	if err := in.reload(func(c *raft.ReloadableConfig) { c.HeartbeatTimeout-- }); err != nil {
		in.group.log.Debug("cannot start the election early", zap.Error(err))
	}
}

func (in *instance) reload(change func(*raft.ReloadableConfig)) error {
	in.reloadMu.Lock()
	defer in.reloadMu.Unlock()
	c := in.raft.ReloadableConfig()
	change(&c)
	return in.raft.ReloadConfig(c)
}

func all[T any](list []T, f func(T) bool) bool {
	return !slices.ContainsFunc(list, func(v T) bool { return !f(v) })
}

// resign ends the current Term, and makes Check fail for all later ones of this instance.
func (in *instance) resign() {
	in.resigned.Store(true)
	if t := in.term.Load(); t != nil {
		t.end()
	}
}

// isLeader reports whether Raft is in the leader state, even if no Term is served yet.
func (in *instance) isLeader() bool { return in.raft.State() == raft.Leader }

// takeSnapshot takes a snapshot, after which Raft compacts the log to the trailing entries that Retention allows.
func (in *instance) takeSnapshot() error {
	keep, _ := in.group.currentRetention()
	trailing := in.replica.trailingEntries(keep)
	if err := in.reload(func(c *raft.ReloadableConfig) { c.TrailingLogs = trailing }); err != nil {
		return err
	}
	err := in.raft.Snapshot().Error()
	if errors.Is(err, raft.ErrNothingNewToSnapshot) {
		return nil
	}
	in.group.log.Debug("snapshot", zap.Uint64("trailing", trailing), zap.Error(err))
	return err
}
