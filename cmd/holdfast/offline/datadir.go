package offline

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strconv"

	"github.com/holdfast-mq/holdfast/cmd/holdfast/shell"
	"github.com/holdfast-mq/holdfast/node/datadir"
	"github.com/holdfast-mq/holdfast/replication"
	"github.com/holdfast-mq/holdfast/storage"
	"github.com/holdfast-mq/holdfast/storage/record"
)

// dataDir is the data directory of a stopped node.
type dataDir struct {
	dir         string
	identity    replication.Identity // from the file NODE
	identityErr error                // set if that file is corrupt
	groups      []int
	lock        *datadir.Lock
}

// openDataDir lists the groups of a data directory and locks it.
func openDataDir(dir string) (*dataDir, error) {
	entries, err := os.ReadDir(filepath.Join(dir, "groups"))
	if err != nil {
		return nil, shell.Usage(fmt.Errorf("%s is not the data directory of a node: %w", dir, err))
	}
	s := &dataDir{dir: dir}
	for _, e := range entries {
		if n, err := strconv.Atoi(e.Name()); err == nil && e.IsDir() {
			s.groups = append(s.groups, n)
		}
	}
	slices.Sort(s.groups)
	s.identity, _, s.identityErr = replication.ReadIdentity(storage.DefaultFS(), dir)
	if s.identityErr != nil && !errors.Is(s.identityErr, record.ErrDamaged) {
		return nil, s.identityErr
	}
	if _, err := os.Stat(filepath.Join(dir, datadir.LockFile)); err != nil {
		return s, nil //nolint:nilerr // no node ever ran here
	}
	s.lock, err = datadir.LockOffline(dir)
	if errors.Is(err, datadir.ErrInUse) {
		err = shell.Usage(fmt.Errorf("%s is %w; stop the node first", dir, err))
	}
	return s, err
}

func (s *dataDir) logDir(group int) string { return s.groupPath(group, "log") }

func (s *dataDir) groupPath(group int, name string) string {
	return filepath.Join(s.dir, "groups", strconv.Itoa(group), name)
}

// openStore opens the state of a group for reading.
func (s *dataDir) openStore(group int) (*storage.Store, error) {
	return storage.Open(storage.Config{
		Dir: s.groupPath(group, "state"), ReadOnly: true, Damaged: ignoreCorruption, Fatal: ignoreCorruption,
	})
}

// ignoreCorruption is the corruption callback of a store. The read that finds the corruption returns it too.
func ignoreCorruption(error) {}

// printIdentity prints the node's identity. It returns false if the file NODE is corrupt.
func (s *dataDir) printIdentity(env *shell.Env) bool {
	if s.identityErr != nil {
		env.Line("NODE: CORRUPT: %v", s.identityErr)
		return false
	}
	env.Line("node %s, cluster %s, incarnation %s", s.identity.Node, shell.Dash(s.identity.Cluster), s.identity.Incarnation)
	return true
}
