package backup

import (
	"context"
	"errors"
	"os"
	"path/filepath"
	"slices"
	"time"

	"github.com/holdfast-mq/holdfast/cmd/holdfast/shell"
	"github.com/holdfast-mq/holdfast/node/backup"
	"github.com/holdfast-mq/holdfast/node/backup/chain"
	"github.com/holdfast-mq/holdfast/node/backup/objectstore"
	"github.com/holdfast-mq/holdfast/replication"
	"github.com/holdfast-mq/holdfast/storage"
	"github.com/holdfast-mq/holdfast/storage/record"
)

// laterErasures are the erasures that an archive knows of at its newest restorable moment. A new base has all earlier
// erasures, so only a gap at the end of the archive can hide one.
type laterErasures struct {
	rows []record.MetaRow
	upTo time.Time
}

// read adds the erasures of a cluster. It only warns of a lost object, because the export of an earlier moment is the remedy
// for that.
func (l *laterErasures) read(ctx context.Context, env *shell.Env, catalog *chain.Catalog, scratch string) error {
	dir := filepath.Join(scratch, "latest")
	plan, err := planLatest(ctx, env, catalog)
	if err == nil {
		err = plan.OnlyMetadata().Replay(ctx, dir, func(_, _ int64) {}, func(states map[uint32]*storage.Store) error {
			rows, err := backup.ReadErasures(states[replication.Metadata])
			l.rows = append(l.rows, rows...)
			if plan.Moment.After(l.upTo) {
				l.upTo = plan.Moment
			}
			return err
		})
	}
	if chain.IsLoss(err) {
		warn(env, "the later erasures are unknown, so repeat them if you restore the whole backup: %v", err)
		err = nil
	}
	return errors.Join(err, os.RemoveAll(dir))
}

// readSuccessors adds the erasures of the clusters that were restored from a lost one. The cluster of a restore drill began
// while its source still ran, so its erasures do not count.
func (l *laterErasures) readSuccessors(
	ctx context.Context, env *shell.Env, store objectstore.Store, lost *chain.Catalog, scratch string,
) error {
	catalogs, err := listArchive(ctx, env, store, "")
	if err != nil {
		return err
	}
	for _, other := range catalogs {
		if other.Err != nil || !other.Period().From.After(lost.Period().To) {
			continue
		}
		_, newest, err := other.Newest(ctx)
		if newest != nil && other.HasMoment() && slices.Contains(newest.Cut.Predecessors, lost.Cluster) {
			err = l.read(ctx, env, other, scratch)
		}
		if err != nil && !chain.IsLoss(err) {
			return err
		}
	}
	return nil
}

func printErasures(env *shell.Env, result *exportResult) {
	for _, q := range result.Erased {
		env.Line("Every restore omits what was erased later from queue %q of account %q (tenants: %d, jobs: %d).",
			q.Queue, q.Account, q.Tenants, q.Jobs)
	}
	if !result.ErasedUpTo.IsZero() {
		env.Line("It applies the erasures up to %s.", result.ErasedUpTo.Format(chain.TimeLayout))
	}
}
