package backup

import (
	"errors"
	"fmt"
	"io"

	"go.uber.org/zap"

	"github.com/holdfast-mq/holdfast/cmd/internal/archive"
	"github.com/holdfast-mq/holdfast/cmd/node/internal/cluster"
	"github.com/holdfast-mq/holdfast/cmd/node/internal/config"
	"github.com/holdfast-mq/holdfast/replication"
	"github.com/holdfast-mq/holdfast/storage"
	"github.com/holdfast-mq/holdfast/storage/disk"
)

// A Source makes backups from this node's replicas.
type Source struct {
	cfg        *config.Settings
	log        *zap.Logger
	host       *replication.Host
	view       *cluster.View
	diskStatus func() disk.Status
}

// NewSource returns the source of a node. diskStatus describes the disk of its data directory.
func NewSource(cfg *config.Settings, view *cluster.View, diskStatus func() disk.Status) *Source {
	return &Source{cfg: cfg, log: cfg.Logger, host: view.Host, view: view, diskStatus: diskStatus}
}

// HandleCalls serves cluster.CallBarrier.
func (s *Source) HandleCalls() { s.host.Transport().Handle(cluster.CallBarrier, s.onBarrier) }

// Write writes a capture as an archive. After an error, the archive ends with its cause.
func (s *Source) Write(c *Capture, w io.Writer) error {
	out, err := archive.NewWriter(w, &c.manifest)
	if err != nil {
		return err
	}
	if err := s.writeRows(c, out); err != nil {
		out.Abort(err)
		return err
	}
	return out.Close()
}

// diskCheckBytes is the number of bytes of rows between two checks of the free space.
const diskCheckBytes = 256 << 10

var errLowDisk = errors.New("the node's disk is running out of space, and a backup keeps deleted data from being " +
	"freed; free some space, or use another node")

// writeRows writes the rows of all groups. It gives up if the disk gets fuller than it was, before publishes suffer.
func (s *Source) writeRows(c *Capture, out *archive.Writer) error {
	for _, row := range c.metadata {
		if err := out.Row([]byte(row.Key), row.Value); err != nil {
			return err
		}
	}
	if err := out.EndGroup(); err != nil {
		return err
	}
	before, unchecked := diskPressure(s.diskStatus()), 0
	put := func(key, value []byte) error {
		if unchecked += len(key) + len(value); unchecked >= diskCheckBytes {
			if unchecked = 0; diskPressure(s.diskStatus()) > before {
				return errLowDisk
			}
		}
		return out.Row(key, value)
	}
	for group := 1; group < len(c.groups); group++ {
		err := c.groups[group].read(func(store *storage.Store) error { return store.ExportRows(put) })
		if err == nil {
			err = out.EndGroup()
		}
		if err != nil {
			return fmt.Errorf("group %d: %w", group, err)
		}
		c.groups[group].release(s.log)
	}
	return nil
}

// diskPressure is 2 while the node rejects publishes, 1 below twice the free space at which it does, and otherwise 0.
func diskPressure(s disk.Status) int {
	switch {
	case s.Refusing:
		return 2
	case s.Free >= 0 && s.Free < 2*s.MinFree:
		return 1
	}
	return 0
}
