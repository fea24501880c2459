package replication

import (
	"context"
	"errors"
	"fmt"
	"syscall"

	"github.com/hashicorp/raft"
	"go.uber.org/zap"

	"github.com/holdfast-mq/holdfast/replication/clock"
	"github.com/holdfast-mq/holdfast/replication/fsm"
	"github.com/holdfast-mq/holdfast/replication/logstore"
	"github.com/holdfast-mq/holdfast/replication/marks"
	"github.com/holdfast-mq/holdfast/replication/planted"
	"github.com/holdfast-mq/holdfast/replication/snapshot"
	"github.com/holdfast-mq/holdfast/replication/transport"
	"github.com/holdfast-mq/holdfast/storage"
	"github.com/holdfast-mq/holdfast/storage/record"
	"github.com/holdfast-mq/holdfast/storage/seglog"
)

// replica is one incarnation of a group on this node: its files and the stores on them. A corrupt replica is replaced
// as a whole. Until then the group has a placeholder without files, in which log, logStore, snapshots, fsm and marks
// are nil.
type replica struct {
	server    raft.ServerAddress // "nodeID/incarnation", both Raft's server ID and its address
	log       *seglog.Log
	logStore  *logstore.Store // Raft's view of log
	store     *storage.Store  // never nil
	snapshots *snapshot.Store
	fsm       *fsm.Machine
	clock     *groupClock // never nil
	marks     *logstore.Marks

	archiveLog archiveLog
}

func (r *replica) isPlaceholder() bool { return r.logStore == nil }

// placeholderReplica returns the replica that stands in for one whose files are corrupt.
func (g *Group) placeholderReplica(d *Damage) *replica {
	r := &replica{server: raft.ServerAddress(d.Server), store: storage.Unavailable(d.err())}
	c, err := clock.New(g.host.cfg.Clock)
	if err != nil {
		c = &clock.Clock{} // unreachable: the configuration was valid when the host was opened
	}
	r.clock = &groupClock{Clock: c, cfg: g.host.cfg.Clock}
	return r
}

// openReplica opens the files in the group's directory, or creates them. A new replica gets the incarnation given, or a
// random one if that is empty. If the files fail to open, the closed replica is returned too, for its server ID.
func (g *Group) openReplica(given string) (*replica, error) {
	inc, err := loadOrCreateIncarnation(g.cfg.FS, g.cfg.Dir, given)
	if err != nil {
		return nil, err
	}
	r := &replica{server: transport.Address(g.host.cfg.NodeID, inc)}
	if err := g.openFiles(r); err != nil {
		return r, errors.Join(err, r.close())
	}
	return r, nil
}

func (g *Group) openFiles(r *replica) error {
	lc, sc := g.cfg.Log, g.cfg.Store
	lc.FS, sc.FS = g.cfg.FS, g.cfg.FS
	lc.Dir, sc.Dir = g.cfg.FS.PathJoin(g.cfg.Dir, logDir), g.cfg.FS.PathJoin(g.cfg.Dir, stateDir)
	if err := checkLogExists(g.cfg.FS, lc.Dir, sc.Dir); err != nil {
		return err
	}
	lc.Logger, sc.Logger = g.log, g.log
	lc.AwaitConfirm = true
	sc.Fatal, sc.Damaged = g.fatal, g.takeOutOfService
	var err error
	r.log, err = seglog.Open(lc)
	if err != nil {
		return err
	}
	r.store, err = storage.Open(sc)
	if err != nil {
		return err
	}
	keep := g.cfg.Retention
	r.snapshots = snapshot.New(snapshot.Config{
		State: r.store, Log: r.log, Logger: g.log, ReadFailed: g.snapshotReadFailed,
		KeepFor: keep.InstallKeep, MaxLogBytes: keep.InstallLogBytes, CaughtUp: keep.MinTrailing / 2,
	})
	events := replicaEvents{g}
	r.logStore = logstore.New(logstore.Config{
		Log: r.log, State: r.store, Group: events, Logger: g.log, Boot: g.ids.boot,
		RetainFrom: func() uint64 { return min(r.snapshots.RetainFrom(), g.archiveFrom(r)) },
	})
	r.fsm = fsm.New(r.store, r.snapshots, events, g.log)
	payload, err := logstore.ReadSealPayload(r.log)
	if err != nil {
		return record.Damaged(lc.Dir, "cannot decode the log's seal: %w", err)
	}
	r.clock, err = newGroupClock(g.host.cfg.Clock, payload, r.store.Applied().Time)
	if err != nil {
		return err
	}
	r.marks, err = logstore.LoadMarks(string(r.server), payload)
	if err != nil {
		return record.Damaged(lc.Dir, "cannot decode the log's seal: %w", err)
	}
	g.recordSnapshotTime()
	return nil
}

// snapshotReadFailed ends the leadership of a replica that cannot read its own state. Raft would retry forever, and the
// follower would never get its snapshot.
func (g *Group) snapshotReadFailed(err error) {
	switch {
	case isDamage(err):
		g.takeOutOfService(err)
	case errors.Is(err, syscall.EIO):
		g.fatal(fmt.Errorf("read a snapshot for a follower: %w", err))
	}
}

// replicaEvents passes the events of a replica's parts to its group.
type replicaEvents struct{ group *Group }

func (e replicaEvents) RestartRaft(reason string) { e.group.requestRestart(reason) }
func (e replicaEvents) Corrupt(err error)         { e.group.takeOutOfService(err) }
func (e replicaEvents) Fatal(err error)           { e.group.fatal(err) }
func (e replicaEvents) StateChanged()             { e.group.notifyChanged() }

func (e replicaEvents) ApplyFailed(err error) {
	if isDamage(err) {
		e.group.takeOutOfService(err)
	} else {
		e.group.fatal(err)
	}
}

func (e replicaEvents) DeferCommits() bool {
	in := e.group.instance.Load()
	return e.group.id != Metadata && (in == nil || !in.isLeader())
}

func (e replicaEvents) StoringConfiguration(c raft.Configuration) {
	if in := e.group.instance.Load(); in != nil {
		in.setVoters(c)
	}
}

// StoringEntries runs before the log store writes entries. A leader dates them and sends them to its followers early,
// and a non-voter waits until it has applied the previous ones.
func (e replicaEvents) StoringEntries(logs []*raft.Log) {
	switch in := e.group.instance.Load(); {
	case in == nil:
	case in.isLeader():
		e.group.host.dateEntries(logs)
		in.transport.SendEarly(logs, in.raft.CommitIndex())
	default:
		in.catchUp.beforeStoring(logs, in.raft.CommitIndex())
	}
}

func (r *replica) close() error {
	var err error
	if r.fsm != nil {
		r.fsm.Close()
	}
	if r.snapshots != nil {
		err = r.snapshots.Close()
	}
	if r.store != nil {
		err = errors.Join(err, r.store.Close())
	}
	if r.log != nil {
		err = errors.Join(err, r.log.Close())
	}
	return err
}

// verifyReplica checks that the log and the state belong together, and that the log reaches the replica's own
// high-water mark.
func (g *Group) verifyReplica(r *replica) error {
	if err := r.store.Activate(); err != nil { // finishes a snapshot install that Raft's stop interrupted
		return err
	}
	r.fsm.Reload()
	err := reconcileLog(r.log, r.store, g.log)
	if err == nil {
		err = r.checkOwnMark()
	}
	if isDamage(err) && record.DamagedFile(err) == "" && !errors.Is(err, seglog.ErrDamaged) {
		return &record.FileError{File: g.cfg.FS.PathJoin(g.cfg.Dir, logDir), Cause: err}
	}
	return err
}

// checkOwnMark returns a corruption error if the replica is below its own high-water mark: it has lost entries that it
// acknowledged.
func (r *replica) checkOwnMark() error {
	m, at := r.marks.Of(string(r.server)), r.log.Position()
	reachesMark := at.Term >= m.Term && at.Last >= m.Index
	if planted.BelowMark || reachesMark {
		return nil
	}
	p := r.position()
	if !p.Below(m) {
		return nil
	}
	return damagef("writes were lost: the log ends at entry %d of term %d (current term %d), "+
		"but this replica had acknowledged entry %d in term %d",
		p.LastIndex, p.LastTerm, p.Term, m.Index, m.Term)
}

// position returns the end of the replica's log, or of its snapshot if that is later. It is zero for a placeholder.
func (r *replica) position() marks.Position {
	if r.isPlaceholder() {
		return marks.Position{}
	}
	// Read the log before the snapshot: an install publishes the snapshot before it drops the log.
	at := r.log.Position()
	p := marks.Position{Term: at.Term, LastIndex: at.Last, LastTerm: at.LastTerm, TruncTerm: at.TruncTerm}
	if s := r.store.Pointer().Snapshot; s.Index > p.LastIndex {
		p.LastIndex, p.LastTerm = s.Index, s.Term
	}
	return p
}

// applied returns how far the state has applied the log. It is zero for a placeholder.
func (r *replica) applied() fsm.Position {
	if r.fsm == nil {
		return fsm.Position{}
	}
	return r.fsm.Applied()
}

// waitApplied returns when the entry index is applied.
func (r *replica) waitApplied(ctx context.Context, index uint64) error {
	if r.fsm == nil {
		return fmt.Errorf("%w: no replica", record.ErrDamaged)
	}
	return r.fsm.Wait(ctx, index)
}

// reconcileLog compares a replica's log with its state before Raft starts, and finishes an install that a crash
// interrupted. A mismatch that no crash can cause is record.ErrDamaged: the log lost fsynced entries, or the state does
// not come from this log. doc.go lists the rules.
func reconcileLog(log *seglog.Log, store *storage.Store, logger *zap.Logger) error {
	a, p := store.Applied(), store.Pointer()
	snap := p.Snapshot
	if a.Reach() < snap.Index {
		return damagef("the state ends at entry %d, but its snapshot is at entry %d", a.Reach(), snap.Index)
	}
	first, last := log.FirstIndex(), log.LastIndex()
	differs, err := hasOtherTerm(log, snap.Index, snap.Term)
	if err != nil {
		return err
	}
	if last < snap.Index || differs {
		if !p.Installed {
			return damagef(
				"the log ends at %d, or disagrees with the local snapshot at entry %d of term %d",
				last,
				snap.Index,
				snap.Term,
			)
		}
		if last > 0 {
			logger.Info("dropping the log that an installed snapshot replaces",
				zap.Uint64("last", last), zap.Uint64("snapshot", snap.Index))
		}
		if a.Index > snap.Index {
			return damagef("the state ends at entry %d, but the log ends at %d", a.Index, last)
		}
		if last == 0 {
			return nil
		}
		return log.Reset()
	}
	if last < a.Index {
		return damagef("the log ends at %d, but the state has applied %d", last, a.Index)
	}
	if first > snap.Index+1 {
		return damagef("the log starts at %d, but the snapshot before it is at entry %d", first, snap.Index)
	}
	differs, err = hasOtherTerm(log, a.Index, a.Term)
	if err != nil {
		return err
	}
	if differs {
		return damagef(
			"the state has applied entry %d of term %d, but the log has a different entry at that index",
			a.Index,
			a.Term,
		)
	}
	if term, _, _ := log.Vote(); term < log.LastTerm() {
		return damagef("the last entry has term %d, but the current term is %d", log.LastTerm(), term)
	}
	return nil
}

// hasOtherTerm reports whether the log has an entry at index with a different term.
func hasOtherTerm(log *seglog.Log, index, term uint64) (bool, error) {
	got, err := log.Term(index)
	if errors.Is(err, seglog.ErrNotFound) {
		return false, nil
	}
	return err == nil && got != term, err
}

// damagef returns an error that wraps record.ErrDamaged.
func damagef(format string, args ...any) error {
	return fmt.Errorf("%w: %s", record.ErrDamaged, fmt.Sprintf(format, args...))
}
