package admin

import (
	"encoding/json"
	"errors"
	"net/http"

	"github.com/holdfast-mq/holdfast/ingress/jsapi"
)

// QueueErasures is the request and the reply of POST /restore-queue/erasures.
type QueueErasures struct {
	Account string `json:"account"`
	Queue   string `json:"queue"`
	// Erasures, in the reply, are the encoded erasure.Marks of the queue.
	Erasures []byte `json:"erasures,omitempty"`
}

// onQueueErasures serves POST /restore-queue/erasures. After the status 503, a repeat may succeed.
func (s *Server) onQueueErasures(w http.ResponseWriter, r *http.Request) {
	var q QueueErasures
	err := json.NewDecoder(http.MaxBytesReader(w, r.Body, maxRestoreStep)).Decode(&q)
	if err == nil && !jsapi.ValidName(q.Queue) {
		err = errors.New("the name of the queue is invalid")
	}
	if err != nil {
		replyJSON(w, http.StatusBadRequest, Problem{Error: "cannot read the request: " + err.Error()})
		return
	}
	q.Erasures, err = s.node.Frontend.Server.ReadErasures(r.Context(), q.Account, q.Queue)
	if err != nil {
		replyJSON(w, http.StatusServiceUnavailable, Problem{Error: err.Error()})
		return
	}
	replyJSON(w, http.StatusOK, q)
}
