package admin

import (
	"context"
	"encoding/json"
	"fmt"
	"net/http"
	"strconv"

	"github.com/holdfast-mq/holdfast/node/verify"
)

// onVerify serves POST /verify. It verifies one group after another, and stops if the client disconnects.
func (s *Server) onVerify(w http.ResponseWriter, r *http.Request) {
	if err := s.node.Verifier.Check(); err != nil {
		replyResult(w, err)
		return
	}
	groups, rate, err := s.parseVerifyQuery(r)
	if err != nil {
		replyJSON(w, http.StatusBadRequest, Problem{Error: err.Error()})
		return
	}
	ctx, cancel := context.WithCancel(r.Context())
	defer cancel()
	stop := context.AfterFunc(s.tasks.Context(), cancel) //nolint:contextcheck // the node's scope ends the request too
	defer stop()
	w.Header().Set("Content-Type", "application/x-ndjson")
	send := func(report *verify.Report) {
		if json.NewEncoder(w).Encode(report) != nil || http.NewResponseController(w).Flush() != nil {
			cancel()
		}
	}
	for i, group := range groups {
		report, err := s.node.Verifier.Verify(ctx, group, rate, send)
		if err != nil {
			return // the client notices that no report was the last
		}
		report.Last = i == len(groups)-1
		send(report)
	}
}

func (s *Server) parseVerifyQuery(r *http.Request) (groups []uint32, rate int64, err error) {
	layout := s.node.View.Layout()
	groups, rate = layout.AllGroups(), verify.DefaultRate
	if text := r.URL.Query().Get("group"); text != "" {
		number, err := strconv.ParseUint(text, 10, 32)
		if err != nil || !layout.Has(uint32(number)) {
			return nil, 0, fmt.Errorf("group %q: give %s", text, describeGroups(layout))
		}
		groups = []uint32{uint32(number)}
	}
	if text := r.URL.Query().Get("rate"); text != "" {
		rate, err = strconv.ParseInt(text, 10, 64)
		if err != nil || rate < verify.MinRate {
			return nil, 0, fmt.Errorf("rate %q: give at least %d bytes per second (1MiB)", text, verify.MinRate)
		}
	}
	return groups, rate, nil
}
