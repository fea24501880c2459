package node

import (
	"context"
	"io"
	"time"

	"github.com/holdfast-mq/holdfast/node/backup"
	"github.com/holdfast-mq/holdfast/node/datadir"
	"github.com/holdfast-mq/holdfast/storage"
)

// LockFile is the file in the data directory on which its user holds an flock. It contains that user's process ID.
const LockFile = datadir.LockFile

// ErrInUse reports that another process uses the data directory.
var ErrInUse = datadir.ErrInUse

// DirLock is the exclusive use of a data directory. The operating system releases it when the process exits.
type DirLock = datadir.Lock

// LockDir takes the lock of an existing data directory, or returns ErrInUse at once. If root holds it, Release gives the
// files that root has created there to the directory's user.
func LockDir(dir string) (*DirLock, error) { return datadir.LockOffline(dir) }

// CheckWritable returns an error unless dir is a writable directory or can be created. It writes nothing.
func CheckWritable(dir string) error { return datadir.CheckWritable(dir) }

// CheckBackup reads a whole backup, and returns an error unless it is intact and this release can restore it.
func CheckBackup(r io.Reader) error { return backup.Check(r) }

// WriteBackup writes a backup of the states that "holdfast archive export" has replayed, by the numbers of their groups.
func WriteBackup(ctx context.Context, states map[uint32]*storage.Store, moment time.Time, w io.Writer) error {
	return backup.WriteStates(ctx, states, moment, BuildVersion(), w)
}

// CheckRestore returns a *ConfigError unless Restore accepts this directory and node ID. It writes nothing.
func CheckRestore(dir, nodeID string) error { return backup.CheckRestore(dir, nodeID) }

// Restore builds the data directory of the first node of a new cluster from a backup, and returns the cluster's ID. If it
// fails, it removes what it has written. Streams continue at the backup's sequences; see RestoreWith.
func Restore(ctx context.Context, r io.Reader, dir, nodeID string) (clusterID string, err error) {
	return RestorePart(ctx, r, dir, nodeID, BackupPart{})
}

// BackupPart is the share of one node in a restore onto several: Number is from 1 to Of. The zero value is the whole backup.
type BackupPart = backup.Part

// RestorePart is Restore for one part. Only part 1 has the cluster's ID; the nodes of the other parts join its node.
func RestorePart(ctx context.Context, r io.Reader, dir, nodeID string, part BackupPart) (clusterID string, err error) {
	return RestoreWith(ctx, r, dir, nodeID, RestoreOptions{Part: part, KeepSequences: true})
}

// RestoreOptions has the Part to restore, and KeepSequences, which is "holdfast restore --keep-sequences".
type RestoreOptions = backup.RestoreOptions

// RestoreWith implements "holdfast restore". Unlike RestorePart, it by default makes streams skip the sequences that
// clients may remember from after the backup.
func RestoreWith(ctx context.Context, r io.Reader, dir, nodeID string, opts RestoreOptions) (clusterID string, err error) {
	return backup.Restore(ctx, r, dir, nodeID, opts)
}
