package admin

import (
	"context"
	"encoding/json"
	"errors"
	"net/http"
	"time"

	"go.uber.org/zap"

	"github.com/holdfast-mq/holdfast/node/backup/shipping"
)

const (
	maxArchiveRequest = 64 << 10
	// cutTimeout bounds the wait for group 0. The archiver then asks another node.
	cutTimeout = 3 * time.Second
	// slotWait covers the removal of the previous base's checkpoint, which follows the end of its reply.
	slotWait = 3 * time.Second
)

// archiveRoutes serves "holdfast archive run". Package shipping describes the routes.
type archiveRoutes struct {
	s *Server
	// baseSlot is full while the node sends a base.
	baseSlot chan struct{}
}

func (s *Server) registerArchive(routes *router) {
	a := archiveRoutes{s: s, baseSlot: s.newCheckpointSlot()}
	routes.handle("POST /archive/cut", a.handler(a.sendCut))
	routes.handle("POST /archive/kept", a.handler(a.sendKeptCuts))
	routes.handle("POST /archive/log", a.handler(a.sendLog))
	routes.handle("POST /archive/base", a.handler(a.sendBase))
	routes.handle("POST /archive/progress", a.handler(a.recordProgress))
}

// handler checks and decodes a request. send returns an error only if it has not begun a reply.
func (a archiveRoutes) handler(send func(context.Context, http.ResponseWriter, *shipping.Request) error) http.HandlerFunc {
	return func(w http.ResponseWriter, r *http.Request) {
		var request shipping.Request
		if err := json.NewDecoder(http.MaxBytesReader(w, r.Body, maxArchiveRequest)).Decode(&request); err != nil {
			replyJSON(w, http.StatusBadRequest, Problem{Error: "cannot read the request: " + err.Error()})
			return
		}
		ctx, cancel := context.WithCancel(r.Context())
		defer cancel()
		stop := context.AfterFunc(a.s.tasks.Context(), cancel) //nolint:contextcheck // the node's scope ends the request too
		defer stop()
		err := a.s.node.Backups.CheckArchive(request.Cluster)
		if err == nil {
			err = send(ctx, w, &request)
		}
		if err != nil {
			replyJSON(w, http.StatusServiceUnavailable, Problem{Error: err.Error()})
		}
	}
}

func (a archiveRoutes) sendCut(ctx context.Context, w http.ResponseWriter, r *shipping.Request) error {
	if r.ArchiveAge != nil {
		a.s.node.View.NoteArchiveAge(*r.ArchiveAge)
	}
	ctx, cancel := context.WithTimeout(ctx, cutTimeout)
	defer cancel()
	cut, err := a.s.node.Backups.Cut(ctx)
	if err == nil {
		replyJSON(w, http.StatusOK, cut)
	}
	return err
}

func (a archiveRoutes) sendKeptCuts(ctx context.Context, w http.ResponseWriter, r *shipping.Request) error {
	ctx, cancel := context.WithTimeout(ctx, cutTimeout)
	defer cancel()
	cuts, err := a.s.node.Backups.KeptCuts(ctx, r.After)
	if err == nil {
		replyJSON(w, http.StatusOK, json.RawMessage(cuts))
	}
	return err
}

func (a archiveRoutes) recordProgress(ctx context.Context, _ http.ResponseWriter, r *shipping.Request) error {
	ctx, cancel := context.WithTimeout(ctx, cutTimeout)
	defer cancel()
	return a.s.node.Backups.RecordProgress(ctx, r.Progress)
}

func (a archiveRoutes) sendLog(ctx context.Context, w http.ResponseWriter, r *shipping.Request) error {
	page, err := a.s.node.Backups.ReadLog(ctx, r)
	if err == nil {
		w.Header().Set("Content-Type", "application/octet-stream")
		_, _ = w.Write(page) // an error means that the client has gone
	}
	return err
}

func (a archiveRoutes) sendBase(ctx context.Context, w http.ResponseWriter, r *shipping.Request) error {
	select {
	case a.baseSlot <- struct{}{}:
		defer func() { <-a.baseSlot }()
	case <-time.After(slotWait):
		return errors.New("this node is already sending a base to an archiver, or is stopping")
	}
	out, done := streamReply(ctx, w)
	defer done()
	begun := false
	err := a.s.node.Backups.WriteBase(ctx, r.Group, writerFunc(func(p []byte) (int, error) {
		begun = true
		return out.Write(p)
	}))
	if err == nil || !begun {
		return err
	}
	a.s.log.Warn("cannot send a base to the archiver, which will try again", zap.Uint32("group", r.Group), zap.Error(err))
	return nil // the reply lacks its last field
}
