package snapshot

import (
	"errors"
	"fmt"
	"io"
	"sync"
	"sync/atomic"
	"time"

	"github.com/hashicorp/raft"
	"go.uber.org/zap"

	"github.com/holdfast-mq/holdfast/replication/transport"
	"github.com/holdfast-mq/holdfast/storage"
)

// Log is the extent of the group's log. *seglog.Log implements it.
type Log interface {
	FirstIndex() uint64
	LastIndex() uint64
	BytesFrom(index uint64) int64
}

// Config holds what a Store needs. The package comment explains the limits.
type Config struct {
	State  *storage.Store
	Log    Log
	Logger *zap.Logger
	// ReadFailed receives every error from making or reading a checkpoint.
	ReadFailed func(error)

	KeepFor     time.Duration
	MaxLogBytes int64
	CaughtUp    uint64
}

// Store implements raft.SnapshotStore and transport.SnapshotHolder. It is safe for concurrent use.
type Store struct {
	cfg Config

	next      atomic.Pointer[resumePoint] // of the install that Raft creates next, or nil
	opening   chan struct{}               // a lock, taken before mu, that is held while a checkpoint is made
	verifying sync.WaitGroup
	closed    atomic.Bool

	mu         sync.Mutex // guards the fields below
	current    *offer     // returned by the next Open; nil if that needs a new checkpoint
	offers     map[*offer]bool
	followers  map[raft.ServerAddress]*follower
	verifiedAt time.Time // when a rejected offer was last verified
}

var _ raft.SnapshotStore = (*Store)(nil)

// resumePoint is the offset from which the leader was asked to send a checkpoint.
type resumePoint struct {
	id     storage.CheckpointID
	offset int64
}

// New returns a Store. Close it before its state.
func New(c Config) *Store {
	return &Store{
		cfg: c, opening: make(chan struct{}, 1),
		offers: make(map[*offer]bool), followers: make(map[raft.ServerAddress]*follower),
	}
}

// Close removes all checkpoints. No transfer may be in progress.
func (s *Store) Close() error {
	s.mu.Lock()
	s.closed.Store(true)
	clear(s.followers)
	s.mu.Unlock()
	s.verifying.Wait()
	if err := s.RemoveUnused(); err != nil {
		return fmt.Errorf("remove offered snapshots: %w", err)
	}
	return nil
}

// HeldSnapshot implements transport.SnapshotHolder.
func (s *Store) HeldSnapshot(id transport.SnapshotID, size int64) int64 {
	held := s.cfg.State.Held(storage.CheckpointID(id))
	if held >= size {
		held = 0 // the stored bytes cannot be a part of this snapshot
	}
	s.next.Store(&resumePoint{id: storage.CheckpointID(id), offset: held})
	return held
}

// List implements raft.SnapshotStore. There is at most one snapshot.
func (s *Store) List() ([]*raft.SnapshotMeta, error) {
	p := s.cfg.State.Pointer()
	if p.Snapshot.Index == 0 {
		return nil, nil
	}
	return []*raft.SnapshotMeta{raftMeta(&p.Snapshot)}, nil
}

func raftMeta(m *storage.SnapshotMeta) *raft.SnapshotMeta {
	out := &raft.SnapshotMeta{
		Version: raft.SnapshotVersionMax, ID: fmt.Sprintf("%d-%d", m.Term, m.Index),
		Index: m.Index, Term: m.Term, ConfigurationIndex: m.ConfIndex,
	}
	if len(m.Conf) > 0 {
		out.Configuration = raft.DecodeConfiguration(m.Conf)
	}
	return out
}

// Open implements raft.SnapshotStore. Raft calls it to pass an installed snapshot to the state machine, and to send a
// snapshot to a follower.
func (s *Store) Open(string) (*raft.SnapshotMeta, io.ReadCloser, error) {
	if s.cfg.State.NeedsActivate() {
		p := s.cfg.State.Pointer()
		return raftMeta(&p.Snapshot), installed{}, nil
	}
	f, err := s.acquireOffer()
	if err != nil {
		return nil, nil, err
	}
	return f.meta, newOfferReader(s, f), nil
}

// installed is an empty reader that represents an installed state which is not active yet.
type installed struct{}

// Read implements io.Reader.
func (installed) Read([]byte) (int, error) { return 0, io.EOF }

// Close implements io.Closer.
func (installed) Close() error { return nil }

// Activate switches to the snapshot that Open returned as rc. A checkpoint of this replica's own state is already active.
func (s *Store) Activate(rc io.ReadCloser) error {
	for {
		w, ok := rc.(raft.ReadCloserWrapper)
		if !ok {
			break
		}
		rc = w.WrappedReadCloser()
	}
	switch rc.(type) {
	case installed:
		return s.cfg.State.Activate()
	case *offerReader:
		return nil
	default:
		return fmt.Errorf("restore from a %T", rc)
	}
}

// Create implements raft.SnapshotStore. The sink becomes an install if Raft writes to it, and a local snapshot if Raft
// passes it to Persist.
func (s *Store) Create( //nolint:revive // the interface's arguments
	v raft.SnapshotVersion, index, term uint64, c raft.Configuration, confIndex uint64, _ raft.Transport,
) (raft.SnapshotSink, error) {
	if v != raft.SnapshotVersionMax {
		return nil, fmt.Errorf("snapshot version %d, this build knows %d", v, raft.SnapshotVersionMax)
	}
	return &sink{store: s, meta: storage.SnapshotMeta{
		Index: index, Term: term, ConfIndex: confIndex, Conf: raft.EncodeConfiguration(c),
	}}, nil
}

// sink is a snapshot that is being created.
type sink struct {
	store     *Store
	meta      storage.SnapshotMeta
	install   *storage.Install
	published bool
}

// ID implements raft.SnapshotSink.
func (k *sink) ID() string { return raftMeta(&k.meta).ID }

// Write implements io.Writer. p is the next part of the leader's checkpoint.
func (k *sink) Write(p []byte) (int, error) {
	if k.install == nil {
		if err := k.beginInstall(); err != nil {
			return 0, err
		}
	}
	return k.install.Write(p)
}

// beginInstall starts the install, or resumes it at the offset that HeldSnapshot returned.
func (k *sink) beginInstall() error {
	from := k.store.next.Swap(nil)
	if from == nil {
		from = &resumePoint{}
	}
	in, err := k.store.cfg.State.ContinueInstall(from.id, k.meta)
	if err != nil {
		return err
	}
	if in.Written() != from.offset {
		return errors.Join(fmt.Errorf("the install resumes at %d, but the stream is at %d", in.Written(), from.offset),
			in.Abort())
	}
	k.install = in
	return nil
}

// Close implements raft.SnapshotSink. It verifies an install and publishes it as the group's state.
func (k *sink) Close() error {
	switch {
	case k.install != nil:
		return k.install.Commit()
	case k.published:
		return nil
	default:
		return errors.New("snapshot without content")
	}
}

// Cancel implements raft.SnapshotSink. It keeps the bytes received, so that the transfer can resume.
func (k *sink) Cancel() error {
	if k.install == nil {
		return nil
	}
	return k.install.Suspend()
}

// Local returns the state machine's snapshot of this replica's own state.
func (s *Store) Local() raft.FSMSnapshot { return localSnapshot{s} }

type localSnapshot struct{ store *Store }

// Persist implements raft.FSMSnapshot. It flushes the state and writes the pointer; Raft then compacts the log.
func (l localSnapshot) Persist(rs raft.SnapshotSink) error {
	k, ok := rs.(*sink)
	if !ok {
		return fmt.Errorf("persist to a %T", rs)
	}
	// The log is empty right after an install. At the next start, a local snapshot without a log would look like a lost log.
	if last := l.store.cfg.Log.LastIndex(); last < k.meta.Index {
		return fmt.Errorf("the log ends at %d, before the snapshot at %d", last, k.meta.Index)
	}
	if err := l.store.cfg.State.PublishLocal(k.meta); err != nil {
		return err
	}
	k.published = true
	return nil
}

// Release implements raft.FSMSnapshot.
func (localSnapshot) Release() {}
