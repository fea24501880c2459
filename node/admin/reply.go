package admin

import (
	"context"
	"encoding/json"
	"errors"
	"net/http"

	"github.com/holdfast-mq/holdfast/storage/record"
)

// Problem is the body of every rejected admin request.
type Problem struct {
	Error string `json:"error"`
	// Leader and Admin name the leader of the group and its admin address, if the request must be sent there.
	Leader string `json:"leader,omitempty"`
	Admin  string `json:"admin,omitempty"`
}

// Health is the body of /healthz and /readyz.
type Health struct {
	OK bool `json:"ok"`
	// Status is "ok", "degraded" (part of this node is out of service) or "failed".
	Status string `json:"status,omitempty"`
	// Reasons explain why OK is false.
	Reasons []string `json:"reasons,omitempty"`
	// Notes are warnings that do not affect OK.
	Notes []string `json:"notes,omitempty"`
}

func replyJSON(w http.ResponseWriter, status int, v any) {
	w.Header().Set("Content-Type", "application/json")
	w.WriteHeader(status)
	enc := json.NewEncoder(w)
	enc.SetIndent("", "  ")
	_ = enc.Encode(v) // an error means that the client has gone
}

func replyHealth(w http.ResponseWriter, h Health) {
	status := http.StatusOK
	if !h.OK {
		status = http.StatusServiceUnavailable
	}
	replyJSON(w, status, h)
}

// replyResult reports the result of an operator's action.
func replyResult(w http.ResponseWriter, err error) {
	status := http.StatusConflict
	switch {
	case err == nil:
		replyJSON(w, http.StatusOK, Health{OK: true})
		return
	case errors.Is(err, record.ErrNotFound):
		status = http.StatusNotFound
	case errors.Is(err, context.DeadlineExceeded), errors.Is(err, record.ErrUnknownOutcome):
		status = http.StatusGatewayTimeout
	}
	replyJSON(w, status, Problem{Error: err.Error()})
}
