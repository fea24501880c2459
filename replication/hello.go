package replication

import (
	"fmt"
	"slices"
	"time"

	"github.com/hashicorp/raft"

	"github.com/holdfast-mq/holdfast/replication/marks"
	"github.com/holdfast-mq/holdfast/replication/planted"
	"github.com/holdfast-mq/holdfast/replication/transport"
	"github.com/holdfast-mq/holdfast/storage/record"
)

// source implements transport.HelloSource for a replica. The transport exchanges a hello once per connection, and a
// beat with every append. Both carry the high-water marks (package marks) and the clocks.
type source struct {
	group   *Group
	replica *replica
}

// LocalHello implements transport.HelloSource.
func (s source) LocalHello() transport.Hello {
	beat := s.LocalBeat() // first, so that the position read below is no older than the marks
	p := s.replica.position()
	return transport.Hello{
		Term: p.Term, LastIndex: p.LastIndex, LastTerm: p.LastTerm, TruncTerm: p.TruncTerm, Beat: beat,
	}
}

// CheckHello implements transport.HelloSource. It rejects an evicted peer. It then merges the peer's marks and checks
// both replicas against them: a replica that is below its mark is corrupt. The peer gets this replica's marks, and so
// reaches the same result.
func (s source) CheckHello(peer raft.ServerAddress, h transport.Hello) error {
	if slices.Contains(s.group.host.GivenUp(), string(peer)) {
		return fmt.Errorf("%w: %s was evicted when %s was recovered", record.ErrRefused, peer, s.replica.server)
	}
	if err := s.checkGeneration(peer, h); err != nil {
		return err
	}
	if err := s.replica.marks.Merge(h.Beat.Marks); err != nil {
		return err
	}
	if err := s.stopIfBelowMark(); err != nil {
		return fmt.Errorf("%w: %w", transport.ErrBelow, err)
	}
	theirs := marks.Position{Term: h.Term, LastIndex: h.LastIndex, LastTerm: h.LastTerm, TruncTerm: h.TruncTerm}
	if m := s.replica.marks.Of(string(peer)); !planted.BelowMark && theirs.Below(m) {
		return fmt.Errorf(
			"%w: the log of %s ends at entry %d of term %d (current term %d), but it had acknowledged entry %d in term %d",
			transport.ErrBelow, peer, h.LastIndex, h.LastTerm, h.Term, m.Index, m.Term)
	}
	s.replica.clock.observeHello(peer, h.Beat)
	return nil
}

// stopIfBelowMark takes this replica out of service, and returns why, if it is below its own mark.
func (s source) stopIfBelowMark() error {
	err := s.replica.checkOwnMark()
	if err != nil && s.group.replica.Load() == s.replica {
		s.group.takeOutOfService(err)
	}
	return err
}

// LocalBeat implements transport.HelloSource.
func (s source) LocalBeat() transport.Beat {
	s.raiseOwnMark()
	b := s.replica.clock.localBeat()
	b.Marks = s.replica.marks.Encoded()
	return b
}

// raiseOwnMark raises a leader's own mark to its last fsynced entry. Raft's state and term are checked before and after
// that entry is read, which proves that no other leader changed the log in between.
func (s source) raiseOwnMark() {
	in := s.group.instance.Load()
	if in == nil || in.replica != s.replica || in.raft.State() != raft.Leader {
		return
	}
	term, tip := in.raft.CurrentTerm(), s.replica.logStore.LastStored()
	if in.raft.State() == raft.Leader && in.raft.CurrentTerm() == term && tip > 0 {
		s.replica.marks.Raise(string(s.replica.server), marks.Mark{Term: term, Index: tip})
	}
}

// ObserveMatch implements transport.HelloSource.
func (s source) ObserveMatch(peer raft.ServerAddress, term, index uint64) {
	s.replica.marks.Raise(string(peer), marks.Mark{Term: term, Index: index})
}

// ObserveBeat implements transport.HelloSource.
//
//nolint:revive // the interface's flag
func (s source) ObserveBeat(peer raft.ServerAddress, leading bool, b transport.Beat) {
	s.replica.clock.ObserveWall(string(peer), b.Wall)
	if !leading {
		return
	}
	// Streams move between the groups, whose clocks must therefore agree. The metadata group's clock dates every entry.
	if s.group.host.sparse.Load() || s.group.id == Metadata {
		s.replica.clock.Track(b.Clock, time.Duration(b.AgeWait))
	} else {
		s.replica.clock.followLeader(b)
	}
	if s.replica.marks.Merge(b.Marks) == nil {
		_ = s.stopIfBelowMark() // it takes the replica out of service itself
	}
}
