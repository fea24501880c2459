package admin

import (
	"context"
	"encoding/json"
	"errors"
	"math"
	"net/http"
	"time"

	"github.com/holdfast-mq/holdfast/ingress"
	"github.com/holdfast-mq/holdfast/ingress/jobclient"
	"github.com/holdfast-mq/holdfast/ingress/jobs/tenants"
	"github.com/holdfast-mq/holdfast/ingress/jsapi"
)

// savedJobTimeout bounds one request about a job of a backup. The command repeats its page.
const savedJobTimeout = 5 * time.Second

// registerSavedJobs adds the routes with which "holdfast queue restore" finds what has happened since its backup. Each takes
// a jobclient.SavedJobs. After the status 503, a repeat may succeed.
func (s *Server) registerSavedJobs(routes *router) {
	routes.handle("POST /restore-queue/outcomes", s.savedJobsHandler(
		func(r *http.Request, c jobclient.Client, saved *jobclient.SavedJobs) (any, error) {
			return c.FindOutcomes(r.Context(), saved)
		}))
	routes.handle("POST /restore-queue/firings", s.savedJobsHandler(
		func(r *http.Request, c jobclient.Client, saved *jobclient.SavedJobs) (any, error) {
			return c.FindFirings(r.Context(), saved)
		}))
	routes.handle("POST /restore-queue/erasures", s.savedJobsHandler(s.readQueueChanges))
}

// readQueueChanges includes the settings of the tenants if the query has "tenants".
func (s *Server) readQueueChanges(r *http.Request, c jobclient.Client, saved *jobclient.SavedJobs) (any, error) {
	erasures, err := s.node.Frontend.Server.ReadErasures(r.Context(), saved.Account, saved.Queue)
	changes := &ingress.QueueChanges{Erasures: erasures}
	if err != nil || !r.URL.Query().Has("tenants") {
		return changes, err
	}
	list, err := c.ListTenants(r.Context(), saved.Queue, "", math.MaxInt)
	if jsapi.IsCode(err, jsapi.CodeStreamNotFound) {
		return changes, nil
	}
	for i := 0; err == nil && i < len(list.Tenants); i++ {
		if settings := &list.Tenants[i].TenantSettings; !tenants.IsEmpty(settings) {
			changes.Tenants = append(changes.Tenants, *settings)
		}
	}
	return changes, err
}

func (s *Server) savedJobsHandler(
	act func(*http.Request, jobclient.Client, *jobclient.SavedJobs) (any, error),
) http.HandlerFunc {
	return func(w http.ResponseWriter, r *http.Request) {
		var saved jobclient.SavedJobs
		err := json.NewDecoder(http.MaxBytesReader(w, r.Body, maxRestoreStep)).Decode(&saved)
		if err == nil && (len(saved.Jobs) > jobclient.MaxSavedJobs || !jsapi.ValidName(saved.Queue)) {
			err = errors.New("it has too many jobs, or an invalid name of a queue")
		}
		if err != nil {
			replyJSON(w, http.StatusBadRequest, Problem{Error: "cannot read the request: " + err.Error()})
			return
		}
		reply, err := act(r, jobclient.Client{Transport: accountAPI{s.node.Frontend.Server, saved.Account}}, &saved)
		switch {
		case err == nil:
			replyJSON(w, http.StatusOK, reply)
		case errors.As(err, new(*jsapi.Error)) && !jsapi.IsCode(err, jsapi.CodeClusterNotAvail):
			replyJSON(w, http.StatusConflict, Problem{Error: err.Error()})
		default:
			replyJSON(w, http.StatusServiceUnavailable, Problem{Error: err.Error()})
		}
	}
}

// accountAPI is the jobclient.Transport of one account.
type accountAPI struct {
	server  *ingress.Server
	account string
}

// Send implements jobclient.Transport.
func (a accountAPI) Send(ctx context.Context, subject string, body []byte) ([]byte, error) {
	ctx, cancel := context.WithTimeout(ctx, savedJobTimeout)
	defer cancel()
	return a.server.Request(ctx, a.account, subject, body)
}
