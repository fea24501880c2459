package admin

import (
	"context"
	"encoding/json"
	"errors"
	"net/http"
	"time"

	"github.com/holdfast-mq/holdfast/ingress"
	"github.com/holdfast-mq/holdfast/ingress/jobclient"
	"github.com/holdfast-mq/holdfast/ingress/jsapi"
)

// savedJobTimeout bounds one request about a job of a backup. The command repeats its page.
const savedJobTimeout = 5 * time.Second

// registerSavedJobs adds the routes with which "holdfast queue restore" finds and skips the jobs that have ended since its
// backup. Each takes a jobclient.SavedJobs. After the status 503, a repeat may succeed.
func (s *Server) registerSavedJobs(routes *router) {
	routes.handle("POST /restore-queue/outcomes", s.savedJobsHandler(jobclient.Client.FindOutcomes))
	routes.handle("POST /restore-queue/skip", s.savedJobsHandler(
		func(c jobclient.Client, ctx context.Context, saved *jobclient.SavedJobs) ([]jobclient.SavedJob, error) {
			return nil, c.SkipJobs(ctx, saved)
		}))
}

func (s *Server) savedJobsHandler(
	act func(jobclient.Client, context.Context, *jobclient.SavedJobs) ([]jobclient.SavedJob, error),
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
		jobs, err := act(jobclient.Client{Transport: accountAPI{s.node.Frontend.Server, saved.Account}}, r.Context(), &saved)
		switch {
		case err == nil:
			replyJSON(w, http.StatusOK, jobs)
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
