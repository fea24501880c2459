package backup

import (
	"context"
	"errors"
	"os"
	"path/filepath"
	"time"

	"github.com/holdfast-mq/holdfast/cmd/holdfast/shell"
	"github.com/holdfast-mq/holdfast/node/backup"
	"github.com/holdfast-mq/holdfast/node/backup/chain"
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

// readLaterErasures only warns of a lost object, because the export of an earlier moment is the remedy for that.
func readLaterErasures(
	ctx context.Context, env *shell.Env, catalog *chain.Catalog, scratch string,
) (later laterErasures, _ error) {
	dir := filepath.Join(scratch, "latest")
	plan, err := planLatest(ctx, env, catalog)
	if err == nil {
		err = plan.OnlyMetadata().Replay(ctx, dir, func(_, _ int64) {}, func(states map[uint32]*storage.Store) (err error) {
			later.upTo = plan.Moment
			later.rows, err = backup.ReadErasures(states[replication.Metadata])
			return err
		})
	}
	if chain.IsLoss(err) {
		warn(env, "the erasures after --at are unknown, so repeat them if you restore the whole backup: %v", err)
		err = nil
	}
	return later, errors.Join(err, os.RemoveAll(dir))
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
