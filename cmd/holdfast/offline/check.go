package offline

import (
	"errors"
	"fmt"
	"path/filepath"
	"slices"

	"github.com/holdfast-mq/holdfast/cmd/holdfast/shell"
	"github.com/holdfast-mq/holdfast/replication"
	"github.com/holdfast-mq/holdfast/storage"
	"github.com/holdfast-mq/holdfast/storage/record"
	"github.com/holdfast-mq/holdfast/storage/seglog"
)

// Run verifies the files of a stopped node.
func (c *CheckCmd) Run(env *shell.Env) error {
	s, err := openDataDir(c.Dir)
	if err != nil {
		return err
	}
	bad := 0
	if !s.printIdentity(env) {
		bad++
	}
	marked, err := filepath.Glob(filepath.Join(s.dir, "groups", "*", "DAMAGED"))
	for _, path := range marked {
		bad++
		env.Line("marked as corrupt by the running node: %s", path)
	}
	if err != nil {
		return errors.Join(err, s.lock.Release())
	}
	for _, group := range replication.ListedGroups(storage.DefaultFS(), s.dir) {
		if !slices.Contains(s.groups, int(group)) {
			bad++
			env.Line("group %d: CORRUPT: the file NODE lists it, but its directory is missing", group)
		}
	}
	for _, group := range s.groups {
		summary, err := s.checkGroup(env, group)
		if err != nil {
			bad++
			env.Line("group %d: CORRUPT: %v", group, err)
			continue
		}
		env.Line("group %d: ok: %s", group, summary)
	}
	quarantined, err := filepath.Glob(filepath.Join(s.dir, "groups", "*", "damaged-*"))
	nodes, also := filepath.Glob(filepath.Join(s.dir, "damaged-*"))
	quarantined, err = append(nodes, quarantined...), errors.Join(err, also)
	for _, path := range quarantined {
		env.Line("quarantined earlier: %s", path)
	}
	if err := errors.Join(err, s.lock.Release()); err != nil {
		return err
	}
	if bad > 0 {
		return shell.Exit(shell.ExitCorrupt, fmt.Errorf("%d corrupt; nothing was changed", bad))
	}
	env.Line("No corruption was found.")
	return nil
}

// checkGroup reads every byte of a group's log and every row of its state, and compares the two.
func (s *dataDir) checkGroup(env *shell.Env, group int) (summary string, err error) {
	log, err := seglog.Check(storage.DefaultFS(), s.logDir(group))
	if err != nil {
		return "", fmt.Errorf("log: %w", err)
	}
	store, err := s.openStore(group)
	if errors.Is(err, record.ErrNotFound) && log.LastIndex == 0 {
		return "empty", nil
	}
	if err != nil {
		return "", fmt.Errorf("state: %w", err)
	}
	hash, err := store.StateHash(env.Context)
	applied, ptr := store.Applied(), store.Pointer()
	if err := errors.Join(err, store.Close()); err != nil {
		return "", fmt.Errorf("state: %w", err)
	}
	if applied.Index > log.LastIndex && (!ptr.Installed || ptr.Snapshot.Index < applied.Index) {
		return "", record.Damaged(s.logDir(group), "the log ends at %d, but the state has applied entry %d",
			log.LastIndex, applied.Index)
	}
	tail := "sealed"
	switch {
	case log.Torn:
		tail = "a torn write at the end, which the next start truncates"
	case !log.Sealed:
		tail = "not sealed"
	}
	return fmt.Sprintf("log %d..%d, term %d, in %d segments, %s; state at %d, %d rows, hash %s",
		log.FirstIndex,
		log.LastIndex, log.LastTerm, len(log.Segments), tail, applied.Index, hash.Rows, hash), nil
}
