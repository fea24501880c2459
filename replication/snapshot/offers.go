package snapshot

import (
	"errors"
	"io"
	"math"
	"sync"
	"time"

	"github.com/hashicorp/raft"
	"go.uber.org/zap"

	"github.com/holdfast-mq/holdfast/replication/transport"
	"github.com/holdfast-mq/holdfast/storage"
)

// offer is a checkpoint that followers can be sent. Store.mu guards its fields; only users changes once it is made.
type offer struct {
	checkpoint *storage.Checkpoint // nil while it is being made
	meta       *raft.SnapshotMeta
	index      uint64
	users      int // open readers and verifications
}

// follower is a replica that is receiving a snapshot, or has installed one and needs the entries after it.
type follower struct {
	offer      *offer // nil once it is installed
	index      uint64 // the last entry that it has, or will have after the install
	received   int64  // bytes of the checkpoint
	progressAt time.Time
}

// acquireOffer adds a user to the current offer, or to a new checkpoint of the latest state.
func (s *Store) acquireOffer() (*offer, error) {
	s.opening <- struct{}{}
	defer func() { <-s.opening }()
	if f := s.reuseOffer(); f != nil {
		return f, nil
	}
	// Register it first, so that the log is retained while the checkpoint is made.
	f := &offer{index: s.cfg.State.Pointer().Snapshot.Index, users: 1}
	s.mu.Lock()
	s.offers[f] = true
	s.mu.Unlock()
	c, err := s.cfg.State.Checkpoint()
	if err != nil {
		s.mu.Lock()
		delete(s.offers, f)
		s.mu.Unlock()
		s.cfg.ReadFailed(err)
		return nil, err
	}
	m := c.Meta()
	meta := raftMeta(&m)
	meta.Size = c.Size() // the receiver checks it
	s.mu.Lock()
	f.checkpoint = c
	f.meta = meta
	f.index = meta.Index
	s.current = f
	s.mu.Unlock()
	return f, nil
}

// reuseOffer adds a user to the current offer. It returns nil if there is none, or if the log no longer reaches back to it.
func (s *Store) reuseOffer() *offer {
	s.mu.Lock()
	defer s.mu.Unlock()
	f := s.current
	if f == nil {
		return nil
	}
	first := s.cfg.Log.FirstIndex()
	if s.cfg.State.Pointer().Snapshot.Index > f.index && (first == 0 || first > f.index) {
		return nil
	}
	f.users++
	return f
}

func (s *Store) releaseOffer(f *offer) error {
	s.mu.Lock()
	f.users--
	s.mu.Unlock()
	return s.RemoveUnused()
}

// verifyOffer checks, in the background, an offer that a follower rejected. Files are sent as they are, so the cause may
// be corruption on this replica. The follower may also have its own reasons, so this runs at most once per KeepFor.
func (s *Store) verifyOffer(f *offer) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.closed.Load() || (!s.verifiedAt.IsZero() && time.Since(s.verifiedAt) < s.cfg.KeepFor) {
		return
	}
	s.verifiedAt = time.Now()
	f.users++
	s.verifying.Go(func() {
		if err := f.checkpoint.Verify(func() bool { return !s.closed.Load() }); err != nil {
			s.cfg.ReadFailed(err)
		}
		if err := s.releaseOffer(f); err != nil {
			s.cfg.Logger.Warn("cannot remove a snapshot that was prepared for a follower", zap.Error(err))
		}
	})
}

// offerReader streams an offer to one follower.
type offerReader struct {
	*io.SectionReader
	store *Store
	offer *offer
	once  sync.Once
}

var _ transport.Resumable = (*offerReader)(nil)

func newOfferReader(s *Store, f *offer) *offerReader {
	source := reportingReader{f.checkpoint, s.cfg.ReadFailed}
	return &offerReader{SectionReader: io.NewSectionReader(source, 0, f.checkpoint.Size()), store: s, offer: f}
}

// reportingReader passes the errors of r to failed.
type reportingReader struct {
	reader io.ReaderAt
	failed func(error)
}

// ReadAt implements io.ReaderAt.
func (r reportingReader) ReadAt(p []byte, off int64) (int, error) {
	n, err := r.reader.ReadAt(p, off)
	if err != nil {
		r.failed(err)
	}
	return n, err
}

// SnapshotID implements transport.Resumable.
func (r *offerReader) SnapshotID() transport.SnapshotID {
	return transport.SnapshotID(r.offer.checkpoint.ID())
}

// Reached implements transport.Resumable: the follower has accepted the snapshot up to offset.
func (r *offerReader) Reached(to raft.ServerAddress, offset int64) {
	r.store.mu.Lock()
	defer r.store.mu.Unlock()
	peer := r.store.followers[to]
	if peer == nil || peer.offer != r.offer {
		r.store.followers[to] = &follower{offer: r.offer, index: r.offer.index, received: offset, progressAt: time.Now()}
	} else if offset > peer.received {
		peer.received, peer.progressAt = offset, time.Now()
	}
}

// Settled implements transport.Resumable: the follower has installed or rejected the snapshot.
func (r *offerReader) Settled(to raft.ServerAddress, success bool) { //nolint:revive // the interface's flag
	if !success {
		r.store.verifyOffer(r.offer)
	}
	r.store.mu.Lock()
	defer r.store.mu.Unlock()
	peer := r.store.followers[to]
	if peer == nil || peer.offer != r.offer {
		return
	}
	if success {
		peer.offer, peer.progressAt = nil, time.Now()
		return
	}
	delete(r.store.followers, to) // its next transfer starts from the beginning
	if r.store.current == r.offer && !r.store.resumableLocked(r.offer) {
		r.store.current = nil
	}
}

// Close implements io.Closer. It removes checkpoints that no follower can resume.
func (r *offerReader) Close() error {
	var err error
	r.once.Do(func() { err = r.store.releaseOffer(r.offer) })
	return err
}

// resumableLocked reports whether a follower may resume a transfer of f.
func (s *Store) resumableLocked(f *offer) bool {
	for _, peer := range s.followers {
		if peer.offer == f {
			return true
		}
	}
	return false
}

// RemoveUnused removes the checkpoints that are not being read and that no follower can resume.
func (s *Store) RemoveUnused() error {
	var unused []*storage.Checkpoint
	s.mu.Lock()
	for f := range s.offers {
		if f.users > 0 || s.resumableLocked(f) {
			continue
		}
		delete(s.offers, f)
		if s.current == f {
			s.current = nil
		}
		unused = append(unused, f.checkpoint)
	}
	s.mu.Unlock()
	var err error
	for _, c := range unused {
		err = errors.Join(err, c.Close())
	}
	return err
}

// RetainFrom returns the first entry that the log must keep for followers, or math.MaxUint64. If that part has grown
// beyond its limit, it stops tracking all followers.
func (s *Store) RetainFrom() uint64 {
	s.mu.Lock()
	defer s.mu.Unlock()
	limit, first := s.cfg.MaxLogBytes, s.cfg.Log.FirstIndex()
	from := uint64(math.MaxUint64)
	retain := func(index uint64) {
		index = max(1, index)
		if index >= first { // otherwise it is already compacted
			from = min(from, index)
		}
	}
	for f := range s.offers {
		if f.users > 0 {
			retain(f.index)
		}
		if f.checkpoint != nil {
			limit = max(limit, f.checkpoint.Size())
		}
	}
	for _, peer := range s.followers {
		retain(peer.index)
	}
	if bytes := s.cfg.Log.BytesFrom(from); from < math.MaxUint64 && bytes > limit {
		s.cfg.Logger.Warn("the log has grown too large to retain; followers that are receiving a snapshot may need another",
			zap.Int64("bytes", bytes), zap.Int64("limit", limit))
		clear(s.followers)
		s.current = nil
		return math.MaxUint64
	}
	return from
}

// TrackFollowers records the followers' progress, and stops tracking those that have caught up or stalled. It reports
// whether there were any; the caller then calls RemoveUnused and compacts the log.
func (s *Store) TrackFollowers(progress []transport.Progress) (released bool) {
	last := s.cfg.Log.LastIndex()
	match := make(map[raft.ServerAddress]uint64, len(progress))
	for _, p := range progress {
		match[p.Address] = p.Match
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	before := len(s.followers)
	for addr, peer := range s.followers {
		if m := match[addr]; peer.offer == nil && m > peer.index {
			peer.index, peer.progressAt = m, time.Now()
		}
		switch {
		case peer.offer == nil && peer.index+s.cfg.CaughtUp >= last:
			delete(s.followers, addr)
		case time.Since(peer.progressAt) > s.cfg.KeepFor:
			s.cfg.Logger.Info("a follower's snapshot transfer makes no progress; no longer retaining the log for it",
				zap.String("follower", string(addr)), zap.Int64("bytes", peer.received))
			delete(s.followers, addr)
		}
	}
	return len(s.followers) != before
}

// Retained returns the sizes of the checkpoints on offer, and the number of followers for which the log is retained.
func (s *Store) Retained() (sizes map[storage.CheckpointID]int64, followers int) {
	s.mu.Lock()
	defer s.mu.Unlock()
	sizes = make(map[storage.CheckpointID]int64)
	for f := range s.offers {
		if f.checkpoint != nil {
			sizes[f.checkpoint.ID()] = f.checkpoint.Size()
		}
	}
	return sizes, len(s.followers)
}
