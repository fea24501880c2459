package replication

import (
	"context"
	"fmt"
	"time"

	"github.com/hashicorp/raft"

	"github.com/holdfast-mq/holdfast/replication/transport"
	"github.com/holdfast-mq/holdfast/storage/record"
)

// The recovery of a single group raises its survivor's term to the next multiple of 2^32, which elections never reach. The
// upper half of a term is therefore the group's generation. A replica with entries of an earlier generation may have
// applied entries that the survivor lacks, so it is evicted: quarantined and replaced like a corrupt one. No list of those
// replicas is needed, which the survivor might not know completely.

const generationShift = 32

func generation(term uint64) uint64 { return term >> generationShift }

// nextGeneration returns the first term of the generation after that of term.
func nextGeneration(term uint64) uint64 { return (generation(term) + 1) << generationShift }

// isEvicted reports whether a replica with this current term and last index is evicted. known is any term that its
// group has reached.
func isEvicted(term, lastIndex, known uint64) bool {
	return lastIndex > 0 && generation(term) < generation(known)
}

// checkGeneration rejects the hello of an evicted replica, and takes this replica out of service if it is evicted.
func (s source) checkGeneration(peer raft.ServerAddress, h transport.Hello) error {
	if isEvicted(h.Term, h.LastIndex, s.replica.position().Term) {
		return fmt.Errorf("%w: %s was evicted when group %d was recovered", record.ErrRefused, peer, s.group.id)
	}
	return s.group.evictIfOlder(s.replica, h.Term)
}

// evictIfOlder takes a replica out of service if its group has reached term in a later generation.
func (g *Group) evictIfOlder(r *replica, term uint64) error {
	if p := r.position(); !isEvicted(p.Term, p.LastIndex, term) {
		return nil
	}
	err := record.Damaged(g.cfg.Dir, "replica %s was evicted when the group was recovered from another replica", r.server)
	if g.replica.Load() == r {
		g.takeOutOfService(err)
	}
	return err
}

// evictIfObsolete takes this replica out of service, and returns why, if the rows of the metadata group say that it is
// evicted or that its group was dropped. Hellos are not enough: replicas that return together need not meet a newer one.
func (g *Group) evictIfObsolete() error {
	r := g.replica.Load()
	if row, _ := g.host.meta.Get(DroppedKey(g.id)); row.Version != 0 && r.position().LastIndex > 0 {
		err := record.Damaged(g.cfg.Dir, "the group was dropped while replica %s was away", r.server)
		g.takeOutOfService(err)
		return err
	}
	row, _, _ := Row[GroupRow](g.host.meta, GroupKey(g.id)) // without group 0 this node leads nothing
	return g.evictIfOlder(r, row.Term)
}

// awaitRegistry is evictIfObsolete for a leader that is about to serve. A node that started with placed groups first catches
// up with the metadata group, once: they may have been recovered or dropped while it was down.
func (g *Group) awaitRegistry(ctx context.Context) error {
	if g.id == Metadata || !g.host.sparse.Load() {
		return nil
	}
	select {
	case <-g.host.caughtUp:
		return g.evictIfObsolete()
	case <-ctx.Done():
		return ctx.Err()
	}
}

// catchUpRetry is the pause between two attempts to catch up with group 0 after a start.
const catchUpRetry = 50 * time.Millisecond

// watchRegistry closes h.caughtUp if the start has left it open, and then checks the replicas until ctx ends.
func (h *Host) watchRegistry(ctx context.Context) {
	select {
	case <-h.caughtUp:
	default:
		for h.catchUpMetadata(ctx) != nil {
			sleep(ctx, catchUpRetry)
			if ctx.Err() != nil {
				return
			}
		}
		close(h.caughtUp)
	}
	for ; ctx.Err() == nil; sleep(ctx, topologyCheck) {
		for _, g := range h.Groups()[1:] {
			if h.sparse.Load() {
				_ = g.evictIfObsolete() // it takes the replica out of service itself
			}
		}
	}
}
