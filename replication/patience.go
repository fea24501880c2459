package replication

import (
	"errors"
	"sync"
	"time"

	"github.com/hashicorp/raft"
	"go.uber.org/zap"

	"github.com/holdfast-mq/holdfast/replication/transport"
)

// patience lengthens the election timeout while disks are too slow for it. An election takes up to four fsyncs in a row:
// the term and the vote on the candidate, and again on the voter. An election that fails for that reason shows how long
// an fsync takes, so the next one can wait long enough.
//
// The normal timeout returns once there is a leader. Neither the heartbeat timeout nor the lease changes.
type patience struct {
	instance *instance
	normal   time.Duration

	mu      sync.Mutex
	timeout time.Duration
}

// fsyncsPerElection includes a margin.
const fsyncsPerElection = 5

func newPatience(in *instance) *patience {
	normal := in.group.cfg.raftTimeouts().Election
	return &patience{instance: in, normal: normal, timeout: normal}
}

// observe takes the duration of an fsync in an election.
func (p *patience) observe(fsync time.Duration) {
	needed := min(fsyncsPerElection*fsync, transport.SlowElection*p.normal)
	if needed <= p.normal || !p.lacksLeader() {
		return
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	p.setTimeout(max(needed, p.timeout))
}

// leaderChanged must be called whenever the known leader changes.
func (p *patience) leaderChanged() {
	p.mu.Lock()
	defer p.mu.Unlock()
	if !p.lacksLeader() {
		p.setTimeout(p.normal)
	}
}

func (p *patience) lacksLeader() bool {
	if !p.instance.started.Load() {
		return false
	}
	_, leader := p.instance.raft.LeaderWithID()
	return leader == ""
}

func (p *patience) setTimeout(timeout time.Duration) {
	if timeout == p.timeout {
		return
	}
	p.timeout = timeout
	if err := p.instance.reload(func(c *raft.ReloadableConfig) { c.ElectionTimeout = timeout }); err != nil {
		p.instance.group.log.Debug("cannot change the election timeout", zap.Error(err))
	}
}

// askPreVote calls ask, and repeats it if the voter was busy with its disk. Raft would wait for the longer timeout before
// it asks again. A late grant is confirmed too, because the voter may just have asked for this node's vote.
func (p *patience) askPreVote(ask func() (granted bool, err error)) error {
	const promptShare = 20
	for try, confirming := 1, false; ; try++ {
		began := time.Now()
		granted, err := ask()
		if granted && !confirming && time.Since(began) > p.normal/promptShare {
			confirming = true
		} else if !errors.Is(err, transport.ErrTimeout) || !p.isExtended() {
			return err
		}
		if try == transport.SlowElection || !p.lacksLeader() {
			return err
		}
	}
}

func (p *patience) isExtended() bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.timeout > p.normal
}

// timedTerms is a raft.StableStore that reports how long it takes to store a term.
type timedTerms struct {
	raft.StableStore

	patience *patience
}

// SetUint64 implements raft.StableStore.
func (s timedTerms) SetUint64(key []byte, value uint64) error {
	began := time.Now()
	err := s.StableStore.SetUint64(key, value)
	s.patience.observe(time.Since(began))
	return err
}
