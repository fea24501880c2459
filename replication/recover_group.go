package replication

import (
	"context"
	"errors"
	"fmt"
	"slices"

	"go.uber.org/zap"

	"github.com/holdfast-mq/holdfast/storage/record"
)

// ErrNotPlaced means that a single group cannot be recovered, because its cluster has no placement rows.
var ErrNotPlaced = errors.New("every node of the cluster holds every group")

// RecoverGroups is Recover for some groups of a cluster with placement rows. It evicts no node. The other replicas of these
// groups are quarantined and replaced once they learn of the recovery.
func RecoverGroups(cfg Config, groups []uint32) ([]Recovered, error) {
	h, held, err := newRecoveryHost(cfg)
	switch {
	case err != nil:
		return nil, err
	case h.identity.Lost:
		return nil, record.Damaged(h.identity.path, "is corrupt; use another survivor")
	case !h.identity.sparse():
		return nil, ErrNotPlaced
	}
	groups = slices.Compact(slices.Sorted(slices.Values(groups)))
	for _, id := range groups {
		if !slices.Contains(held, id) {
			return nil, fmt.Errorf("%w: group %d: %s has only groups %v", record.ErrNotFound, id, cfg.Dir, held)
		}
	}
	registry := storedRows(h.cfg.FS, h.cfg.Dir, GroupPrefix)
	all, err := h.openRecoveries(groups)
	for _, r := range all {
		row, _ := decodeRow[GroupRow](record.MetaRow{Value: registry[GroupKey(r.Group)]}) // without one the term is 0
		r.beginGeneration(row.Term)
	}
	return finishRecoveries(all, err)
}

// beginGeneration makes writeConfiguration begin a generation (see generation.go) after the replica's own, and after that
// of registered, the term in the group's row.
func (r *recovery) beginGeneration(registered uint64) {
	own := r.replica.position().Term
	r.minTerm = nextGeneration(max(own, registered))
	r.Changed = r.Changed || generation(own) < generation(registered)
}

type recoveryResult struct {
	Recovered
	err error
}

// Recover is RecoverGroups for a running replica. The caller has made sure that the group has lost its majority.
func (g *Group) Recover(ctx context.Context) (Recovered, error) {
	if !g.host.sparse.Load() {
		return Recovered{}, ErrNotPlaced
	}
	if d := g.Damage(); d.awaitsQuarantine() {
		return Recovered{}, d.err()
	}
	done := make(chan recoveryResult, 1)
	if !g.recovery.CompareAndSwap(nil, &done) {
		return Recovered{}, fmt.Errorf("%w: group %d is being recovered already", record.ErrRefused, g.id)
	}
	defer g.recovery.CompareAndSwap(&done, nil)
	g.requestRestart("an operator recovers the group from this replica")
	select {
	case result := <-done:
		return result.Recovered, result.err
	case <-ctx.Done():
		return Recovered{}, fmt.Errorf("%w: %w", record.ErrUnknownOutcome, ctx.Err())
	}
}

// recoverIfAsked does the work of Recover while the replica has no Raft instance. It returns an error if a write failed.
func (g *Group) recoverIfAsked() error {
	done := g.recovery.Swap(nil)
	if done == nil {
		return nil
	}
	r := &recovery{replica: g.replica.Load(), Recovered: Recovered{Group: g.id, Server: g.Server()}}
	if err := r.readConfiguration(); err != nil {
		*done <- recoveryResult{err: err}
		return nil //nolint:nilerr // nothing was changed, and the caller of Recover has the error
	}
	row, _, _ := Row[GroupRow](g.host.meta, GroupKey(g.id)) // without one the term is 0
	r.beginGeneration(row.Term)
	err := r.writeConfiguration()
	*done <- recoveryResult{r.Recovered, err}
	if err == nil {
		g.log.Warn("recovered the group: this replica is its only voter, and the others are evicted",
			zap.Strings("evicted", r.others), zap.Uint64("last_entry", r.LastIndex))
	}
	return err
}

// LastEntry returns the index and term of the last entry in this replica's log or snapshot. Both are 0 if it is corrupt.
func (g *Group) LastEntry() (index, term uint64) {
	p := g.replica.Load().position()
	return p.LastIndex, p.LastTerm
}
