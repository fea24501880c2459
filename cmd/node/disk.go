package node

import (
	"context"

	"github.com/holdfast-mq/holdfast/storage/disk"
)

// watchDisk puts a guard between the data directory and everything that writes to
// it. It comes before the files are opened: that may need the ballast, too.
func (n *Node) watchDisk(context.Context) error {
	guard, err := disk.New(disk.Config{
		FS: n.cfg.FileSystem(), Dir: n.cfg.DataDir, MinFree: int64(n.cfg.DiskMinFree), Ballast: int64(n.cfg.DiskBallast),
		Logger: n.log.Named("disk"),
	})
	if err != nil {
		return err
	}
	n.disk = guard
	n.tasks.Go(guard.Run)
	return nil
}

func collectDisk(e emitter, s disk.Status) {
	if s.Free >= 0 {
		e.gauge("disk_free_bytes", "Free bytes of the data directory's disk.", float64(s.Free))
	}
	e.gauge("disk_min_free_bytes", "Free bytes below which publishes are rejected.", float64(s.MinFree))
	e.gauge("disk_ballast_bytes", "Size of the ballast at present.", float64(s.Ballast))
	e.gauge("disk_refusing", "Whether publishes are rejected because of low disk space.", truth(s.Refusing))
	e.counter("disk_full_total", "Writes that found the disk full and used the ballast.", float64(s.Full))
}
