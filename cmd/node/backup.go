package node

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"time"

	"go.uber.org/zap"

	"github.com/holdfast-mq/holdfast/cmd/internal/archive"
	"github.com/holdfast-mq/holdfast/storage"
	"github.com/holdfast-mq/holdfast/storage/disk"
)

const (
	// backupStall is how long a client may take for one block of the archive before the node drops it.
	backupStall = 30 * time.Second
	// backupDiskCheck is after how many bytes of rows a backup looks at the free space again.
	backupDiskCheck = 256 << 10
)

var errBackupDisk = errors.New("the node's disk is running out of space, and a backup keeps deleted data from being " +
	"freed; free some space, or use another node")

// backupHandler serves POST /backup, one request at a time.
func (n *Node) backupHandler() http.HandlerFunc {
	slot := make(chan struct{}, 1)
	n.tasks.Go(func(ctx context.Context) { // the node keeps its data directory until a running backup has removed its checkpoints
		<-ctx.Done()
		slot <- struct{}{}
	})
	return func(w http.ResponseWriter, r *http.Request) {
		if err := n.adminMayUseData(); err != nil {
			answer(w, http.StatusForbidden, Problem{Error: err.Error()})
			return
		}
		select {
		case slot <- struct{}{}:
			defer func() { <-slot }()
		default:
			answer(w, http.StatusConflict, Problem{
				Error: "this node is already sending a backup, or is stopping; wait, or use another node",
			})
			return
		}
		ctx, cancel := context.WithCancel(r.Context())
		defer cancel()
		stop := context.AfterFunc(n.tasks.Context(), cancel) //nolint:contextcheck // the node's scope ends the request too
		defer stop()
		began := time.Now()
		if err := n.sendBackup(ctx, w); err != nil {
			n.log.Warn("backup failed", zap.String("client", r.RemoteAddr), zap.Error(err))
			return
		}
		n.log.Info("backup sent", zap.String("client", r.RemoteAddr), zap.Duration("took", time.Since(began)))
	}
}

func (n *Node) sendBackup(ctx context.Context, w http.ResponseWriter) error {
	c, err := n.capture(ctx)
	if err != nil {
		answer(w, http.StatusServiceUnavailable, Problem{Error: "cannot begin a backup: " + err.Error()})
		return err
	}
	defer c.release(n.log)
	w.Header().Set("Content-Type", "application/octet-stream")
	w.Header().Set("Cache-Control", "no-store")
	w.Header().Set("Connection", "close") // its write deadline must not outlive this reply
	client := http.NewResponseController(w)
	interrupted := make(chan struct{})
	stop := context.AfterFunc(ctx, func() {
		defer close(interrupted)
		_ = client.SetWriteDeadline(time.Now()) // it fails only on a closed connection
	})
	defer func() {
		if !stop() {
			<-interrupted
		}
	}()
	out, err := archive.NewWriter(writerFunc(func(p []byte) (int, error) {
		// In this order, so that the new deadline never replaces that of an interruption.
		if err := errors.Join(client.SetWriteDeadline(time.Now().Add(backupStall)), ctx.Err()); err != nil {
			return 0, err
		}
		written, err := w.Write(p)
		if err != nil {
			return written, err
		}
		return written, client.Flush()
	}), &c.manifest)
	if err != nil {
		return err
	}
	if err := n.writeBackup(c, out); err != nil {
		out.Abort(err)
		return err
	}
	return out.Close()
}

type writerFunc func(p []byte) (int, error)

// Write implements io.Writer.
func (f writerFunc) Write(p []byte) (int, error) { return f(p) }

// writeBackup writes the rows of all groups. It gives up if the disk gets fuller than it was, before publishes suffer.
func (n *Node) writeBackup(c *capture, out *archive.Writer) error {
	for _, row := range c.metadata {
		if err := out.Row([]byte(row.Key), row.Value); err != nil {
			return err
		}
	}
	if err := out.EndGroup(); err != nil {
		return err
	}
	before, unchecked := diskPressure(n.disk.Status()), 0
	put := func(key, value []byte) error {
		if unchecked += len(key) + len(value); unchecked >= backupDiskCheck {
			if unchecked = 0; diskPressure(n.disk.Status()) > before {
				return errBackupDisk
			}
		}
		return out.Row(key, value)
	}
	for group := 1; group < len(c.groups); group++ {
		err := c.groups[group].read(func(s *storage.Store) error { return s.ExportRows(put) })
		if err == nil {
			err = out.EndGroup()
		}
		if err != nil {
			return fmt.Errorf("group %d: %w", group, err)
		}
		c.groups[group].release(n.log)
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
