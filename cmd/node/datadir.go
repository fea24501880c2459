package node

import "github.com/holdfast-mq/holdfast/cmd/node/internal/datadir"

// LockFile is the file in the data directory on which its user holds an flock. It contains that user's process ID.
const LockFile = datadir.LockFile

// ErrInUse reports that another process uses the data directory.
var ErrInUse = datadir.ErrInUse

// DirLock is the right to use a data directory. The operating system takes it back when the process ends.
type DirLock = datadir.Lock

// LockDir takes the lock of an existing data directory, or returns ErrInUse at once.
func LockDir(dir string) (*DirLock, error) { return datadir.TryLock(dir) }

// CheckWritable returns an error unless dir is a writable directory or can be created. It writes nothing.
func CheckWritable(dir string) error { return datadir.CheckWritable(dir) }
