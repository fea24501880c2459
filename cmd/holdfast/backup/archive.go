package backup

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/dustin/go-humanize"

	"github.com/holdfast-mq/holdfast/cmd/holdfast/backup/archiver"
	"github.com/holdfast-mq/holdfast/cmd/holdfast/operate"
	"github.com/holdfast-mq/holdfast/cmd/holdfast/shell"
	"github.com/holdfast-mq/holdfast/node/backup/chain"
	"github.com/holdfast-mq/holdfast/node/backup/objectstore"
)

// The limits of --interval. A longer one would fail the health check.
const (
	minInterval = 10 * time.Millisecond
	maxInterval = 30 * time.Second
)

// Run archives a cluster until a signal.
func (c *archiveRunCmd) Run(env *shell.Env) error {
	switch {
	case c.Interval < minInterval || c.Interval > maxInterval:
		return shell.Usage(fmt.Errorf("--interval: is %v; give %v to %v", c.Interval, minInterval, maxInterval))
	case c.BaseEvery < c.Interval:
		return shell.Usage(fmt.Errorf("--base-every: is %v; give at least --interval, such as 6h", c.BaseEvery))
	}
	ctx, cancel := env.UntilSignal()
	defer cancel(nil)
	store, err := objectstore.Open(ctx, c.Place)
	if err != nil {
		return placeError(err)
	}
	defer store.Close()
	return placeError(archiver.Run(ctx, archiver.Config{
		Store: store, Interval: c.Interval, BaseEvery: c.BaseEvery, Keep: c.Keep, Listen: c.Listen, Log: env.Stderr,
		Client: &operate.Flags{Admin: c.Admin, TokenFile: c.TokenFile, TLSCA: c.TLSCA, Timeout: c.Timeout},
		Place:  c.Place,
	}))
}

// placeError adds the exit code to an error of a continuous archive.
func placeError(err error) error {
	switch {
	case errors.Is(err, chain.ErrNewer):
		return shell.Usage(fmt.Errorf("%w; use the release that the cluster runs, or a later one", err))
	case errors.Is(err, objectstore.ErrSetup):
		return shell.Usage(err)
	case chain.IsLoss(err):
		return shell.Exit(shell.ExitCorrupt, err)
	}
	return err
}

// clusterStatus is an element of the output of archive status --json.
type clusterStatus struct {
	Cluster    string        `json:"cluster"`
	Objects    int           `json:"objects"`
	Bytes      int64         `json:"bytes"`
	Restorable []chain.Range `json:"restorable"`
	Gaps       []chain.Range `json:"gaps"`
	Losses     []chain.Loss  `json:"losses,omitempty"`
	// Obstacle is why the newest moments are not restorable.
	Obstacle string `json:"obstacle,omitempty"`
	Error    string `json:"error,omitempty"`

	// began and ended are the dates of the oldest object and of the newest segment.
	began, ended time.Time
	// newest is the newest restorable moment.
	newest time.Time
}

// Run prints what an archive can restore.
func (c *archiveStatusCmd) Run(env *shell.Env) error {
	ctx, cancel := env.UntilSignal()
	defer cancel(nil)
	store, err := objectstore.Open(ctx, c.Place)
	if err != nil {
		return placeError(err)
	}
	defer store.Close()
	catalogs, err := listArchive(ctx, env, store, "")
	if err != nil {
		return placeError(err)
	}
	var clusters []clusterStatus
	for _, catalog := range catalogs {
		status, err := statusOf(ctx, catalog)
		if err != nil {
			return placeError(err)
		}
		clusters = append(clusters, status)
	}
	printed, err := (&operate.Flags{JSON: c.JSON}).Print(env, map[string]any{"clusters": clusters})
	if !printed {
		for i := range clusters {
			clusters[i].print(env)
		}
	}
	return cmp.Or(err, checkRestorable(clusters))
}

// checkRestorable fails unless the newest moments of each cluster are restorable. It passes over a cluster that has ended
// before another one began. The age of an archive is no failure, because its cluster may be lost.
func checkRestorable(clusters []clusterStatus) error {
	if !slices.ContainsFunc(clusters, func(s clusterStatus) bool { return len(s.Restorable) > 0 }) {
		return errors.New(`the archive has no restorable moment; see the log of "holdfast archive run"`)
	}
	for _, s := range clusters {
		replaces := func(other clusterStatus) bool { return other.Cluster != s.Cluster && other.began.After(s.ended) }
		if s.Obstacle != "" && !slices.ContainsFunc(clusters, replaces) {
			return fmt.Errorf(`the newest moments of cluster %s are not restorable: %s; see the log of `+
				`"holdfast archive run"`, s.Cluster, s.Obstacle)
		}
	}
	return nil
}

func statusOf(ctx context.Context, catalog *chain.Catalog) (clusterStatus, error) {
	s := clusterStatus{Cluster: catalog.Cluster, Objects: catalog.Objects, Bytes: catalog.Bytes, Gaps: []chain.Range{}}
	var err error
	s.Losses, err = catalog.ApplyLosses(ctx)
	if err != nil {
		return s, err
	}
	ranges, err := catalog.Ranges(ctx)
	if err != nil {
		return s, err
	}
	end, err := catalog.End(ctx)
	if err != nil {
		return s, err
	}
	s.Restorable = append([]chain.Range{}, ranges...)
	s.began, s.ended, s.newest = catalog.Period().From, end.Time, end.Restorable
	for i, r := range ranges {
		if i+1 < len(ranges) {
			s.Gaps = append(s.Gaps, chain.Range{From: r.To, To: ranges[i+1].From})
		} else if end.Obstacle != nil && end.Time.After(r.To) {
			s.Gaps = append(s.Gaps, chain.Range{From: r.To, To: end.Time})
		}
	}
	if s.newest.IsZero() && len(ranges) > 0 {
		s.newest = ranges[len(ranges)-1].To
	}
	switch {
	case catalog.Err != nil:
		s.Error = catalog.Err.Error()
	case end.Obstacle != nil:
		s.Obstacle = end.Obstacle.Error()
	}
	return s, nil
}

func (s *clusterStatus) print(env *shell.Env) {
	env.Line("Cluster %s: %d objects, %s", s.Cluster, s.Objects, humanize.IBytes(uint64(s.Bytes)))
	row := func(kind string, r chain.Range) {
		env.Line("  %-10s  %s to %s  (%v)",
			kind, r.From.Format(chain.TimeLayout), r.To.Format(chain.TimeLayout), r.To.Sub(r.From).Round(time.Second))
	}
	for i, r := range s.Restorable {
		row("Restorable", r)
		if i < len(s.Gaps) {
			row("Gap", s.Gaps[i])
		}
	}
	for _, loss := range s.Losses {
		env.Line("  Warning: moments before %s were lost, because %s.", loss.Noticed.Format(chain.TimeLayout), loss.Cause)
	}
	switch {
	case s.Error != "":
		env.Line("  Warning: %s.", s.Error)
	case len(s.Restorable) == 0:
		env.Line("  No moment is restorable, because a base or a segment is not stored yet or is missing.")
	default:
		env.Line("  The newest restorable moment was %v ago.", time.Since(s.newest).Round(time.Second))
	}
}
