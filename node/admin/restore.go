package admin

import (
	"encoding/gob"
	"fmt"
	"net/http"

	"go.uber.org/zap"

	"github.com/holdfast-mq/holdfast/ingress/engine/move"
	"github.com/holdfast-mq/holdfast/storage"
)

// maxRestoreStep has space for the largest message, and fits into a call between nodes.
const maxRestoreStep = 68 << 20

// onRestoreQueue serves POST /restore-queue. After the status 503, a new attempt may succeed.
func (s *Server) onRestoreQueue(w http.ResponseWriter, r *http.Request) {
	var step move.RestoreStep
	err := gob.NewDecoder(http.MaxBytesReader(w, r.Body, maxRestoreStep)).Decode(&step)
	if err == nil && step.Queue != nil && step.Queue.RowFormat > storage.FormatVersion {
		err = fmt.Errorf("the backup's rows have format %d", step.Queue.RowFormat)
	}
	if err != nil {
		replyJSON(w, http.StatusBadRequest, Problem{
			Error: fmt.Sprintf(`cannot read the request: %v; use "holdfast queue restore" of this node's release`, err),
		})
		return
	}
	reply, err := s.node.Frontend.Server.RestoreQueue(r.Context(), &step)
	if err != nil {
		replyJSON(w, http.StatusServiceUnavailable, Problem{Error: err.Error()})
		return
	}
	if queue := step.Queue; queue != nil && reply.Attempt.Move != "" {
		s.log.Info("restoring a queue from a backup", zap.String("account", queue.Account), zap.String("queue", queue.Name),
			zap.Uint32("group", reply.Attempt.Group), zap.String("client", r.RemoteAddr))
	}
	replyJSON(w, http.StatusOK, reply)
}
