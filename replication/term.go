package replication

import (
	"context"
	"crypto/rand"
	"encoding/binary"
	"errors"
	"fmt"
	"sync/atomic"
	"time"

	"github.com/hashicorp/raft"

	"github.com/holdfast-mq/holdfast/replication/planted"
	"github.com/holdfast-mq/holdfast/storage/record"
)

// Handler does what only the leader of a group may do.
type Handler interface {
	// Lead runs for one term of leadership. It is called after every entry of earlier terms has been applied on this
	// node. When ctx ends, it must stop its goroutines and return, and the next term waits for that. If it returns
	// earlier, the group serves no requests until the next term.
	Lead(ctx context.Context, t *Term)
}

// barrierRetry is the pause before a rejected Barrier is tried again.
const barrierRetry = 10 * time.Millisecond

// Term is one period in which this node leads a group. It is safe for concurrent use.
type Term struct {
	instance *instance
	number   uint64
	clock    *clockKeeper
	cancel   context.CancelFunc
	done     <-chan struct{}
	ended    atomic.Bool
	ready    atomic.Bool
}

// Number returns the Raft term. Two Terms of one group may have the same number, because the notification of a lost
// leadership can arrive after the next election was won. The fence then tells their envelopes apart by Base.
func (t *Term) Number() uint64 { return t.number }

// Group is the replica that leads.
func (t *Term) Group() *Group { return t.instance.group }

// Base returns the fence of the last envelope applied on this replica. After Barrier has returned, and with nothing in
// flight, the first envelope of the next epoch names it as its base. That epoch is Base().Epoch+1 if Base().Term is
// Number(), and at least 1.
func (t *Term) Base() record.Fence { return t.instance.replica.fsm.Applied().Fence }

// NextID returns a proposal id that no other proposal of this boot has.
func (t *Term) NextID() record.ProposalID { return t.instance.group.ids.next() }

// Now is the cluster clock, in nanoseconds since 1970. It never goes back.
func (t *Term) Now() int64 { return t.instance.replica.clock.time() }

// Check returns nil if this node may act as the group's leader at this moment: the term has not ended, Raft still leads
// in it, and the lease is valid. Call it right before sending anything that only a leader may send. It allocates
// nothing on success. Errors wrap record.ErrNotLeader.
func (t *Term) Check() error {
	if t.ended.Load() || t.instance.resigned.Load() {
		return errTermOver
	}
	// Raft leaves the state Leader before it grants a vote, so this order proves
	// leadership in this very term at the moment State was read.
	if t.instance.raft.State() != raft.Leader || t.instance.raft.CurrentTerm() != t.number {
		return errTermOver
	}
	if !planted.NoLease && !t.instance.transport.LeaseValid(t.number) {
		return errNoLease
	}
	return nil
}

var (
	errTermOver = fmt.Errorf("%w: the term is over", record.ErrNotLeader)
	errNoLease  = fmt.Errorf("%w: no valid lease", record.ErrNotLeader)
)

// Propose appends an entry to the group's log. It never blocks. p.Done is called exactly once, from a goroutine of the
// group, with a result that the package comment lists. The proposals of one caller that reach the log do so in the
// order of the calls. p must not be changed before Done.
func (t *Term) Propose(p *record.Proposal) {
	if t.ended.Load() {
		t.instance.failProposal(p, errTermOver)
		return
	}
	t.instance.propose(p)
}

// Settle waits until every earlier proposal has been applied or has failed, or until ctx ends. Unlike Barrier, it writes
// nothing.
func (t *Term) Settle(ctx context.Context) error {
	settled := make(chan struct{})
	t.instance.afterProposals(func() { close(settled) })
	select {
	case <-settled:
		return nil
	case <-ctx.Done():
		return ctx.Err()
	}
}

// Barrier returns nil when every entry dispatched before the call has been applied on this node or can never be. It
// retries while a leadership transfer or a full queue rejects it, until ctx or the term ends. Errors wrap
// record.ErrNotLeader, or are those of ctx.
func (t *Term) Barrier(ctx context.Context) error {
	for {
		err := t.barrierOnce(ctx)
		if err == nil || !errors.Is(err, record.ErrRefused) {
			return err
		}
		select {
		case <-time.After(barrierRetry):
		case <-t.done:
			return errTermOver
		case <-ctx.Done():
			return ctx.Err()
		}
	}
}

func (t *Term) barrierOnce(ctx context.Context) error {
	answer := make(chan error, 1)
	t.instance.barrier(func(err error) { answer <- err })
	select {
	case err := <-answer:
		if err == nil && (t.instance.raft.State() != raft.Leader || t.instance.raft.CurrentTerm() != t.number) {
			return errTermOver
		}
		if errors.Is(err, record.ErrUnknownOutcome) {
			return fmt.Errorf("%w: %w", errTermOver, err)
		}
		return err
	case <-t.done:
		return errTermOver
	case <-ctx.Done():
		return ctx.Err()
	}
}

// idSource generates the proposal IDs of one process.
type idSource struct {
	boot uint64
	last atomic.Uint64
}

// newIDSource picks the random boot nonce that distinguishes this process's proposals from all others.
func newIDSource() *idSource {
	var b [8]byte
	_, _ = rand.Read(b[:]) // never fails
	return &idSource{boot: binary.BigEndian.Uint64(b[:])}
}

func (s *idSource) next() record.ProposalID { return record.NewProposalID(s.boot, s.last.Add(1)) }
