package admin

import (
	"context"
	"fmt"
	"net/http"
	"strconv"

	"go.uber.org/zap"
)

// groupAction serves an operator's decision about the group that the request names.
func (s *Server) groupAction(act func(ctx context.Context, group uint32, r *http.Request) (any, error)) http.HandlerFunc {
	return func(w http.ResponseWriter, r *http.Request) {
		text := r.URL.Query().Get("group")
		group, err := strconv.ParseUint(text, 10, 32)
		if err != nil {
			replyJSON(w, http.StatusBadRequest, Problem{Error: fmt.Sprintf("group %q: give the number of a group", text)})
			return
		}
		ctx, cancel := context.WithTimeout(r.Context(), operateTimeout)
		defer cancel()
		result, err := act(ctx, uint32(group), r)
		if err != nil {
			replyResult(w, err)
			return
		}
		replyJSON(w, http.StatusOK, result)
	}
}

func (s *Server) recoverGroup(ctx context.Context, group uint32, r *http.Request) (any, error) {
	return s.node.Recovery.Recover(ctx, group, r.URL.Query().Get("survivor"))
}

func (s *Server) dropGroup(ctx context.Context, group uint32, r *http.Request) (any, error) {
	if r.URL.Query().Get("confirm") != "true" {
		return s.node.Recovery.PlanDrop(ctx, group)
	}
	result, err := s.node.Recovery.Drop(ctx, group)
	if err == nil {
		s.log.Warn("dropped a group; its streams are lost", zap.Uint32("group", group),
			zap.Int("streams", len(result.Streams)), zap.String("client", r.RemoteAddr))
	}
	return result, err
}
