package admin

import (
	"context"
	"encoding/gob"
	"fmt"
	"net/http"

	"go.uber.org/zap"

	"github.com/holdfast-mq/holdfast/ingress/engine/move"
	"github.com/holdfast-mq/holdfast/node/backup"
	"github.com/holdfast-mq/holdfast/storage"
)

// maxRestoreStep has space for the largest message, and fits into a call between nodes.
const maxRestoreStep = 68 << 20

// repeatsJobs is the reason to reject a restore of a queue without --no-skip-ended.
const repeatsJobs = `the backup comes from this cluster or from one that it was restored from, so jobs that have ended ` +
	`since would run again. To bring back only the jobs of a purge or a cancel, use "holdfast queue undo %s". ` +
	`To restore every job of the backup anyway, add --no-skip-ended`

// takeRestoreStep rejects a backup whose jobs this cluster may have run, unless the operator accepts that. The command of
// release 0.9.0 names no cluster, so the leader rejects it in that case.
func (s *Server) takeRestoreStep(ctx context.Context, step *move.RestoreStep) (move.RestoreReply, error) {
	if queue := step.Queue; queue != nil && queue.Cluster != "" && !queue.RepeatEnded {
		isOwn, err := backup.Continues(s.node.View.Host.Meta(), queue.Cluster)
		if err != nil {
			return move.RestoreReply{}, err
		}
		if isOwn && queue.Jobs > 0 {
			return move.RestoreReply{Rejected: fmt.Sprintf(repeatsJobs, queue.Name)}, nil
		}
		queue.RepeatEnded = true
	}
	return s.node.Frontend.Server.RestoreQueue(ctx, step)
}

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
	reply, err := s.takeRestoreStep(r.Context(), &step)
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
