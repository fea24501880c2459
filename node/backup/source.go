package backup

import (
	"context"
	"io"

	"go.uber.org/zap"

	"github.com/holdfast-mq/holdfast/node/backup/archive"
	"github.com/holdfast-mq/holdfast/node/cluster"
	"github.com/holdfast-mq/holdfast/node/config"
	"github.com/holdfast-mq/holdfast/node/host/task"
	"github.com/holdfast-mq/holdfast/replication"
	"github.com/holdfast-mq/holdfast/storage/disk"
)

// A Source makes backups of the cluster.
type Source struct {
	cfg  *config.Settings
	host *replication.Host
	view *cluster.View
}

// Start returns the source of a node, and serves the calls of all sources until tasks end. diskStatus describes the disk of
// the node's data directory.
func Start(cfg *config.Settings, view *cluster.View, diskStatus func() disk.Status, tasks *task.Group) *Source {
	h := &holder{view: view, diskStatus: diskStatus, exports: make(map[exportKey]*export), report: func(err error) {
		cfg.Logger.Warn("cannot remove the checkpoint of a backup; the next start removes it", zap.Error(err))
	}}
	view.Host.Transport().Handle(cluster.CallBarrier, h.onBarrier)
	view.Host.Transport().Handle(cluster.CallCheckpoint, h.onCall)
	view.Host.Transport().Handle(cluster.CallArchive, h.onArchiveCall)
	tasks.Go(h.expireCheckpoints)
	s := &Source{cfg: cfg, host: view.Host, view: view}
	keeper := &cutKeeper{source: s}
	view.Host.Transport().Handle(cluster.CallKeptCuts, keeper.onCall)
	tasks.Go(keeper.run)
	return s
}

// Write writes a capture as an archive. After an error, the archive ends with its cause.
func (c *Capture) Write(ctx context.Context, w io.Writer) error {
	out, err := archive.NewWriter(w, &c.manifest)
	if err != nil {
		return err
	}
	if err := c.writeRows(ctx, out); err != nil {
		out.Abort(err)
		return err
	}
	return out.Close()
}

func (c *Capture) writeRows(ctx context.Context, out *archive.Writer) error {
	for _, row := range c.metadata {
		if err := out.Row([]byte(row.Key), row.Value); err != nil {
			return err
		}
	}
	if err := out.EndGroup(); err != nil {
		return err
	}
	put := func(key, value []byte) error {
		if len(c.lost) > 0 {
			return <-c.lost
		}
		return out.Row(key, value)
	}
	groups := c.orderedCheckpoints()
	for i := range len(c.manifest.Groups) - 1 {
		if i < len(groups) {
			if err := groups[i].exportRows(ctx, put); err != nil {
				return err
			}
			groups[i].release(ctx)
		}
		if err := out.EndGroup(); err != nil {
			return err
		}
	}
	return nil
}
