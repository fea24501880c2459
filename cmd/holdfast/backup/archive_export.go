package backup

import (
	"context"
	"errors"
	"fmt"
	"io"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/dustin/go-humanize"

	"github.com/holdfast-mq/holdfast/cmd/holdfast/natsclient"
	"github.com/holdfast-mq/holdfast/cmd/holdfast/operate"
	"github.com/holdfast-mq/holdfast/cmd/holdfast/shell"
	"github.com/holdfast-mq/holdfast/node"
	"github.com/holdfast-mq/holdfast/node/backup"
	"github.com/holdfast-mq/holdfast/node/backup/archive"
	"github.com/holdfast-mq/holdfast/node/backup/chain"
	"github.com/holdfast-mq/holdfast/node/backup/objectstore"
	"github.com/holdfast-mq/holdfast/storage"
)

// exportResult is the output of archive export --json. Created is the moment that the export has reached.
type exportResult struct {
	backupResult
	// Stale has the groups that had no leader, and the earlier moments that they reach.
	Stale map[uint32]time.Time `json:"stale_groups,omitempty"`
	// Lagging has the groups that can lack messages which only their leader had confirmed.
	Lagging []uint32 `json:"lagging_groups,omitempty"`
	// Erased has the queues from which something was erased after --at, and up to ErasedUpTo.
	Erased     []backup.ErasedQueue `json:"erased,omitempty"`
	ErasedUpTo time.Time            `json:"erased_up_to,omitzero"`
}

// Run writes a backup from an archive. The file gets its name only once it is complete and fsynced.
func (c *archiveExportCmd) Run(env *shell.Env) (err error) {
	var at time.Time
	if c.At != nil {
		at, err = natsclient.ParseTime(*c.At)
		if err != nil {
			return shell.Usage(fmt.Errorf("--at: %w", err))
		}
	}
	if c.IncludeErased && c.At == nil && c.Cluster == "" {
		return shell.Usage(errors.New("--include-erased needs --at, with a moment before the erasure"))
	}
	if c.File == "" || c.File == standardStream {
		return shell.Usage(errors.New("an export needs a directory for its work, so it cannot write to a pipe; give a file"))
	}
	if _, err := os.Lstat(c.File); err == nil {
		return shell.Usage(fmt.Errorf("%s already exists, and an export replaces nothing; remove it, or give another name",
			c.File))
	}
	scratch, err := os.MkdirTemp(filepath.Dir(c.File), "."+filepath.Base(c.File)+".partial-*")
	if err != nil {
		return shell.Usage(fmt.Errorf("cannot create %s: %w; give a file in a writable directory",
			c.File, errors.Unwrap(err)))
	}
	defer func() { err = errors.Join(err, os.RemoveAll(scratch)) }()
	ctx, cancel := env.UntilSignal()
	defer cancel(nil)
	result, err := c.export(ctx, env, at, scratch)
	if err != nil {
		if ctx.Err() != nil {
			err = shell.ErrInterrupted
		}
		return fmt.Errorf("no backup was written: %w", placeError(err))
	}
	result.warnOfOmissions(env, at)
	if printed, err := (&operate.Flags{JSON: c.JSON}).Print(env, result); printed {
		return err
	}
	env.Line("Wrote %s (%s): %s.", c.File, humanize.IBytes(uint64(result.Bytes)), describeBackup(&result.Manifest))
	subject := "It"
	if len(result.Stale) > 0 || len(result.Lagging) > 0 {
		subject = "Except for the groups in the warnings, it"
	}
	env.Line("%s has everything that was confirmed before %s, which was %v ago.",
		subject, result.Created.Format(chain.TimeLayout), time.Since(result.Created).Round(time.Second))
	printErasures(env, result)
	return nil
}

func (r *exportResult) warnOfOmissions(env *shell.Env, at time.Time) {
	if at.After(r.Created) {
		warn(env, "the backup ends %v before --at and lacks the jobs of that period, because the number of groups "+
			"changed or the archive has a short gap there; an export of a later moment has those that were still stored",
			at.Sub(r.Created).Round(time.Microsecond))
	}
	for _, group := range slices.Sorted(maps.Keys(r.Stale)) {
		asOf := r.Stale[group]
		warn(env, "group %d had no leader, so its streams are as of %s, which is %v earlier",
			group, asOf.Format(chain.TimeLayout), r.Created.Sub(asOf).Round(time.Second))
	}
	for _, group := range r.Lagging {
		warn(env, "group %d was slow, so the backup can lack its latest messages with the ack level leader; "+
			"if the cluster still runs, let the archiver catch up, and export again", group)
	}
}

func (c *archiveExportCmd) export(ctx context.Context, env *shell.Env, at time.Time, scratch string) (*exportResult, error) {
	store, err := objectstore.Open(ctx, c.Place)
	if err != nil {
		return nil, err
	}
	defer store.Close()
	// A short outage of the storage must not discard all the work.
	patient := &objectstore.RetryingStore{Store: store, Warn: func(err error) { warn(env, "%v", err) }}
	catalog, err := c.chooseCatalog(ctx, env, patient)
	if err != nil {
		return nil, err
	}
	plan, err := c.plan(ctx, env, catalog, at, scratch)
	if err == nil && c.Cluster != "" && !c.IncludeErased {
		err = plan.later.readSuccessors(ctx, env, patient, catalog, scratch)
	}
	if err != nil {
		return nil, err
	}
	f, err := os.OpenFile(filepath.Join(scratch, "backup"), os.O_RDWR|os.O_CREATE, 0o600)
	if err != nil {
		return nil, err
	}
	result := &exportResult{backupResult: backupResult{File: c.File}, Stale: plan.Stale, Lagging: plan.Lagging}
	result.ErasedUpTo = plan.later.upTo
	result.Bytes, err = replayInto(ctx, env, plan, scratch, f)
	result.Erased = plan.erased
	if err == nil {
		var r *archive.Reader
		r, err = archive.NewReader(io.NewSectionReader(f, 0, result.Bytes))
		if err == nil {
			result.Manifest = r.Manifest
		}
	}
	if chain.IsLoss(err) {
		err = fmt.Errorf("%w; copy that object back, or give --at a moment before it or after the next base", err)
	}
	if err := errors.Join(err, f.Sync(), f.Close()); err != nil {
		return nil, err
	}
	return result, publishFile(f.Name(), c.File)
}

func (c *archiveExportCmd) chooseCatalog(
	ctx context.Context, env *shell.Env, store objectstore.Store,
) (*chain.Catalog, error) {
	if strings.ContainsAny(c.Cluster, "/.") {
		return nil, shell.Usage(errors.New(`--cluster: give an ID that "holdfast archive status" lists`))
	}
	catalogs, err := listArchive(ctx, env, store, c.Cluster)
	if err != nil {
		return nil, err
	}
	if len(catalogs) > 1 {
		var clusters []string
		for _, catalog := range catalogs {
			clusters = append(clusters, catalog.Cluster)
		}
		return nil, shell.Usage(fmt.Errorf(`the archive has the clusters %s; give one in --cluster; `+
			`"holdfast archive status" shows when each of them ran`, strings.Join(clusters, ", ")))
	}
	return catalogs[0], catalogs[0].Err
}

// exportPlan is a replay, and the erasures to apply after it.
type exportPlan struct {
	*chain.Plan

	later  laterErasures
	erased []backup.ErasedQueue // set by replayInto
}

func (c *archiveExportCmd) plan(
	ctx context.Context, env *shell.Env, catalog *chain.Catalog, at time.Time, scratch string,
) (plan *exportPlan, err error) {
	plan = new(exportPlan)
	if c.At == nil {
		plan.Plan, err = planLatest(ctx, env, catalog)
		return plan, err
	}
	plan.Plan, err = catalog.PlanAt(ctx, at)
	if err == nil && !c.IncludeErased {
		err = plan.later.read(ctx, env, catalog, scratch)
	}
	return plan, err
}

func planLatest(ctx context.Context, env *shell.Env, catalog *chain.Catalog) (*chain.Plan, error) {
	plan, err := catalog.PlanLatest(ctx)
	if err != nil {
		return nil, err
	}
	end, err := catalog.End(ctx)
	if end.Obstacle != nil {
		warn(env, "the archive ends with a gap, so the changes and erasures from %s to %s are unknown: %v",
			plan.Moment.Format(chain.TimeLayout), end.Time.Format(chain.TimeLayout), end.Obstacle)
	}
	return plan, err
}

// listArchive returns the catalog of one cluster or of all, of which there is at least one.
func listArchive(ctx context.Context, env *shell.Env, store objectstore.Store, cluster string) ([]*chain.Catalog, error) {
	slow := time.AfterFunc(progressLine, func() {
		_, _ = fmt.Fprintln(env.Stderr, "Listing the objects of the archive ...") // the reader may be gone
	})
	defer slow.Stop()
	catalogs, err := chain.New(store).Catalogs(ctx, cluster)
	switch {
	case err != nil || len(catalogs) > 0:
		return catalogs, err
	case cluster != "":
		return nil, shell.Usage(fmt.Errorf(`the archive has no cluster %q; "holdfast archive status" lists them`, cluster))
	}
	return nil, errors.New(`there is no archive in this place; give the directory or the bucket and folder of ` +
		`"holdfast archive run"`)
}

// replayInto carries out a plan, writes the backup, and returns its size.
func replayInto(ctx context.Context, env *shell.Env, plan *exportPlan, scratch string, f *os.File) (written int64, _ error) {
	replaying, writing := newProgress(env.Stderr, "Replaying"), newProgress(env.Stderr, "Writing")
	writing.unsized = true
	var size int64
	report := func(done, total int64) {
		size = total
		replaying.update(uint64(done), uint64(total), done)
	}
	err := plan.Replay(ctx, scratch, report, func(states map[uint32]*storage.Store) (err error) {
		replaying.printFinal(size, nil)
		if plan.CrossesMove() {
			if err := backup.CheckMoves(states); err != nil {
				return err
			}
		}
		plan.erased, err = backup.ApplyErasures(states, plan.later.rows)
		if err != nil {
			return err
		}
		out := &syncingWriter{f: f}
		return backup.WriteStates(ctx, states, plan.Moment, node.BuildVersion(), writerFunc(func(p []byte) (int, error) {
			if err := ctx.Err(); err != nil {
				return 0, err
			}
			writing.update(0, 0, written)
			written += int64(len(p))
			return out.Write(p)
		}))
	})
	writing.printFinal(written, err)
	return written, err
}
