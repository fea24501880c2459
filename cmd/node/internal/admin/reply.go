package admin

import (
	"context"
	"encoding/json"
	"errors"
	"net/http"

	"github.com/holdfast-mq/holdfast/storage/record"
)

// Problem is the body of every refused admin request.
type Problem struct {
	Error string `json:"error"`
	// Leader and Admin say who leads the group that was asked for, and its admin address, if another node
	// is to be asked.
	Leader string `json:"leader,omitempty"`
	Admin  string `json:"admin,omitempty"`
}

// Health is the body of /healthz and /readyz.
type Health struct {
	OK bool `json:"ok"`
	// Status is "ok", "degraded" (something here is out of service, the rest goes on) or "failed".
	Status string `json:"status,omitempty"`
	// Reasons say why not.
	Reasons []string `json:"reasons,omitempty"`
	// Notes are what somebody should know although nothing is broken.
	Notes []string `json:"notes,omitempty"`
}

func answer(w http.ResponseWriter, status int, v any) {
	w.Header().Set("Content-Type", "application/json")
	w.WriteHeader(status)
	enc := json.NewEncoder(w)
	enc.SetIndent("", "  ")
	_ = enc.Encode(v) // whoever asked has gone
}

func answerHealth(w http.ResponseWriter, h Health) {
	status := http.StatusOK
	if !h.OK {
		status = http.StatusServiceUnavailable
	}
	answer(w, status, h)
}

// done answers an operator's request.
func (s *Server) done(w http.ResponseWriter, err error) {
	status := http.StatusConflict
	switch {
	case err == nil:
		answer(w, http.StatusOK, Health{OK: true})
		return
	case errors.Is(err, record.ErrNotFound):
		status = http.StatusNotFound
	case errors.Is(err, context.DeadlineExceeded), errors.Is(err, record.ErrUnknownOutcome):
		status = http.StatusGatewayTimeout
	}
	answer(w, status, Problem{Error: err.Error()})
}
