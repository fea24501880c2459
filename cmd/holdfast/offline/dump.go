package offline

import (
	"errors"
	"fmt"
	"slices"

	"github.com/holdfast-mq/holdfast/cmd/holdfast/shell"
	"github.com/holdfast-mq/holdfast/storage"
	"github.com/holdfast-mq/holdfast/storage/record"
	"github.com/holdfast-mq/holdfast/storage/seglog"
)

// Run lists the contents of a stopped node's files.
func (c *DumpCmd) Run(env *shell.Env) error {
	s, err := openDataDir(c.Dir)
	if err != nil {
		return err
	}
	if c.Group >= 0 && !slices.Contains(s.groups, c.Group) {
		return errors.Join(shell.Usage(fmt.Errorf("--group: there is no group %d; there are %v", c.Group,
			s.groups)),
			s.lock.Release())
	}
	s.printIdentity(env)
	var failed []error
	for _, group := range s.groups {
		if c.Group >= 0 && group != c.Group {
			continue
		}
		env.Line("\ngroup %d", group)
		if c.Log {
			err := seglog.Dump(storage.DefaultFS(), s.logDir(group), env.Stdout)
			failed = append(failed, err)
		}
		failed = append(failed, s.dumpState(env, group))
	}
	return errors.Join(shell.Exit(shell.ExitCorrupt, errors.Join(failed...)), s.lock.Release())
}

func (s *dataDir) dumpState(env *shell.Env, group int) error {
	store, err := s.openStore(group)
	if err != nil {
		return fmt.Errorf("state of group %d: %w", group, err)
	}
	a, p := store.Applied(), store.Pointer()
	env.Line("state %s: applied %d in term %d, fence (%d, %d, %d); snapshot at %d, installed %t", p.DB,
		a.Index, a.Term,
		a.Fence.Term, a.Fence.Epoch, a.Fence.Ordinal, p.Snapshot.Index, p.Installed)
	err = store.ScanMeta("", func(row record.MetaRow) bool {
		env.Line("row %s, version %d: %s", row.Key, row.Version, row.Value)
		return true
	})
	var streams []record.StoredStream
	err = errors.Join(err, store.Streams(func(row record.StoredStream) bool {
		streams = append(streams, row)
		return true
	}))
	for _, row := range streams {
		env.Line("stream %d: %d messages (%d bytes), sequences %d to %d, %d subjects: %s", row.ID,
			row.State.Messages,
			row.State.Bytes, row.State.FirstSeq, row.State.LastSeq, row.State.Subjects, row.Description)
		err = errors.Join(err, store.Consumers(row.ID, func(c record.StoredConsumer) bool {
			env.Line("  consumer %d: next %d, floor %d: %s", c.ID, c.State.Next, c.State.AckFloorStream,
				c.Description)
			return true
		}))
	}
	s.reportUnapplied(env, group, a.Index)
	return errors.Join(err, store.Close())
}

// reportUnapplied prints how many changes are only in the log. The state is written to disk in large steps, and not
// at shutdown, so it may lack even the streams of a node that stopped gracefully.
func (s *dataDir) reportUnapplied(env *shell.Env, group int, applied uint64) {
	waiting := 0
	_, gaps, err := seglog.Salvage(storage.DefaultFS(), s.logDir(group), func(e *seglog.Entry, _ int) error {
		if e.Index > applied && e.Type == logCommand {
			waiting++
		}
		return nil
	})
	if waiting > 0 {
		env.Line("entries waiting in the log: %d. This listing lacks their changes; the node replays them when it starts, "+
			"and holdfast salvage extracts their messages.", waiting)
	}
	if err != nil || len(gaps) > 0 {
		env.Line("the log cannot be read completely; run holdfast check")
	}
}
