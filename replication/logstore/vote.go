package logstore

import (
	"errors"
	"fmt"
	"runtime"

	"github.com/holdfast-mq/holdfast/storage/record"
)

// The keys that hashicorp/raft uses in its raft.StableStore.
const (
	keyCurrentTerm  = "CurrentTerm"
	keyLastVoteTerm = "LastVoteTerm"
	keyLastVoteCand = "LastVoteCand"
)

// errNoKey is returned for a key that was never set. Raft compares its text.
var errNoKey = errors.New("not found")

// Set implements raft.StableStore. Raft sets a vote's term and then its candidate; both are written here, as one record.
func (s *Store) Set(key, val []byte) error {
	if string(key) != keyLastVoteCand {
		return fmt.Errorf("%w: stable key %q", record.ErrFormat, key)
	}
	return s.stopIfFailed(s.log.SetVote(s.voteTerm.Load(), val))
}

// Get implements raft.StableStore.
func (s *Store) Get(key []byte) ([]byte, error) {
	_, _, candidate := s.log.Vote()
	if string(key) != keyLastVoteCand || candidate == nil {
		return nil, errNoKey
	}
	return candidate, nil
}

// SetUint64 implements raft.StableStore.
//
// Raft panics if the current term cannot be stored, which would end the process with a stack trace instead of a reason.
// SetUint64 instead stops the node and ends the calling goroutine, Raft's main loop. The replica then neither votes nor
// leads, and a shutdown does not wait for it. raft.NewRaft sets only the term that is already stored, which writes nothing.
func (s *Store) SetUint64(key []byte, val uint64) error {
	switch string(key) {
	case keyCurrentTerm:
		if val == 0 && s.bootstrapInterrupted() {
			return nil // what GetUint64 returned
		}
		if err := s.stopIfFailed(s.log.SetTerm(val)); err != nil {
			s.group.Fatal(fmt.Errorf("store term %d: %w", val, err))
			runtime.Goexit()
		}
	case keyLastVoteTerm:
		s.voteTerm.Store(val)
	default:
		return fmt.Errorf("%w: stable key %q", record.ErrFormat, key)
	}
	return nil
}

// GetUint64 implements raft.StableStore.
func (s *Store) GetUint64(key []byte) (uint64, error) {
	term, voted, _ := s.log.Vote()
	var v uint64
	switch string(key) {
	case keyCurrentTerm:
		if !s.bootstrapInterrupted() {
			v = term
		}
	case keyLastVoteTerm:
		v = voted
	}
	if v == 0 {
		return 0, errNoKey
	}
	return v, nil
}

// bootstrapInterrupted reports whether a crash came between the two writes of Raft's bootstrap: term 1, then the first
// entry. Raft never bootstraps a replica that has a term, so it must not see this one. Elections start at term 2.
func (s *Store) bootstrapInterrupted() bool {
	term, voted, _ := s.log.Vote()
	return term == 1 && voted == 0 && s.log.LastIndex() == 0
}
