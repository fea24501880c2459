package admin

import (
	"context"
	"errors"
	"io"
	"net/http"
	"time"

	"go.uber.org/zap"
)

// backupStall is how long a client may take for one block of the archive before the node drops it.
const backupStall = 30 * time.Second

// newCheckpointSlot returns a semaphore for one request that takes checkpoints. The node keeps its data directory until
// that request has removed them.
func (s *Server) newCheckpointSlot() chan struct{} {
	slot := make(chan struct{}, 1)
	s.tasks.Go(func(ctx context.Context) {
		<-ctx.Done()
		slot <- struct{}{}
	})
	return slot
}

// backupHandler serves POST /backup, one request at a time.
func (s *Server) backupHandler() http.HandlerFunc {
	slot := s.newCheckpointSlot()
	return func(w http.ResponseWriter, r *http.Request) {
		select {
		case slot <- struct{}{}:
			defer func() { <-slot }()
		default:
			replyJSON(w, http.StatusConflict, Problem{
				Error: "this node is already sending a backup, or is stopping; wait, or use another node",
			})
			return
		}
		ctx, cancel := context.WithCancel(r.Context())
		defer cancel()
		stop := context.AfterFunc(s.tasks.Context(), cancel) //nolint:contextcheck // the node's scope ends the request too
		defer stop()
		began := time.Now()
		if err := s.sendBackup(ctx, w); err != nil {
			s.log.Warn("backup failed", zap.String("client", r.RemoteAddr), zap.Error(err))
			return
		}
		s.log.Info("backup sent", zap.String("client", r.RemoteAddr), zap.Duration("took", time.Since(began)))
		if !r.URL.Query().Has("confirm") {
			s.tasks.Go(s.recordBackup) // the client may disconnect now
		}
	}
}

// onBackupStored serves POST /backup/stored. A backup that was sent may still fail to reach the client's disk.
func (s *Server) onBackupStored(w http.ResponseWriter, r *http.Request) {
	if err := s.node.Backups.RecordSuccess(r.Context()); err != nil {
		replyJSON(w, http.StatusServiceUnavailable, Problem{Error: err.Error()})
		return
	}
	replyJSON(w, http.StatusOK, struct{}{})
}

func (s *Server) recordBackup(ctx context.Context) {
	if err := s.node.Backups.RecordSuccess(ctx); err != nil && ctx.Err() == nil {
		s.log.Warn("cannot store the time of a backup; other nodes may report it as overdue", zap.Error(err))
	}
}

func (s *Server) sendBackup(ctx context.Context, w http.ResponseWriter) error {
	c, err := s.node.Backups.Capture(ctx)
	if err != nil {
		replyJSON(w, http.StatusServiceUnavailable, Problem{Error: "cannot begin a backup: " + err.Error()})
		return err
	}
	defer c.Release(ctx)
	out, done := streamReply(ctx, w)
	defer done()
	return c.Write(ctx, out)
}

// streamReply returns a writer for a long reply, which fails if the client stalls or ctx ends. Call done after its last use.
func streamReply(ctx context.Context, w http.ResponseWriter) (out io.Writer, done func()) {
	w.Header().Set("Content-Type", "application/octet-stream")
	w.Header().Set("Cache-Control", "no-store")
	w.Header().Set("Connection", "close") // its write deadline must not outlive this reply
	client := http.NewResponseController(w)
	interrupted := make(chan struct{})
	stop := context.AfterFunc(ctx, func() {
		defer close(interrupted)
		_ = client.SetWriteDeadline(time.Now()) // it fails only on a closed connection
	})
	done = func() {
		if !stop() {
			<-interrupted
		}
	}
	return writerFunc(func(p []byte) (int, error) {
		// In this order, so that the new deadline never replaces that of an interruption.
		if err := errors.Join(client.SetWriteDeadline(time.Now().Add(backupStall)), ctx.Err()); err != nil {
			return 0, err
		}
		written, err := w.Write(p)
		if err != nil {
			return written, err
		}
		return written, client.Flush()
	}), done
}

type writerFunc func(p []byte) (int, error)

// Write implements io.Writer.
func (f writerFunc) Write(p []byte) (int, error) { return f(p) }
