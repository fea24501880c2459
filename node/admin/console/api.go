package console

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"net/url"
	"strconv"
	"strings"
	"time"

	"go.uber.org/zap"

	"github.com/holdfast-mq/holdfast/ingress/jobclient"
	"github.com/holdfast-mq/holdfast/ingress/jsapi"
)

// APIPrefix is the path under which NewAPI expects requests.
const APIPrefix = "/console/api/"

const (
	// readTimeout bounds a request that reads, and actionTimeout the wait for the result of an action.
	readTimeout   = 10 * time.Second
	actionTimeout = 30 * time.Second
	// maxReaders is how many requests read streams at once, which bounds their memory.
	maxReaders = 4
)

type api struct {
	backend Backend
	log     *zap.Logger
	readers chan struct{}
	history history
}

// API is the handler of the console's requests.
type API struct {
	http.Handler
	api *api
}

// RecordHistory samples the queues for the charts until ctx ends.
func (a API) RecordHistory(ctx context.Context) { a.api.history.sampleUntilDone(ctx, a.api.backend) }

// An endpoint returns the body of a response: a download, or a value for JSON.
type endpoint func(r *http.Request) (any, error)

// endpoints returns the routes, by method and path below APIPrefix.
func (a *api) endpoints() map[string]endpoint {
	return map[string]endpoint{
		"GET session":        a.getSession,
		"GET cluster":        func(r *http.Request) (any, error) { return a.backend.Cluster(r.Context()), nil },
		"GET queues":         a.limitReaders(a.listQueues),
		"GET queue":          a.limitReaders(a.getQueue),
		"GET series":         a.limitReaders(a.getSeries),
		"GET tasks":          a.requireUnlocked(a.limitReaders(a.listTasks)),
		"GET workers":        a.requireUnlocked(a.limitReaders(a.listWorkers)),
		"GET tenants":        a.requireUnlocked(a.limitReaders(a.listTenants)),
		"GET limits":         a.requireUnlocked(a.limitReaders(a.listLimits)),
		"GET asks":           a.requireUnlocked(a.limitReaders(a.listAsks)),
		"GET messages":       a.requireUnlocked(a.limitReaders(a.listMessages)),
		"GET job":            a.requireUnlocked(a.limitReaders(a.getJob)),
		"GET output":         a.requireUnlocked(a.limitReaders(a.getOutput)),
		"GET jobs":           a.requireUnlocked(a.limitReaders(a.listJobs)),
		"GET workflow":       a.requireUnlocked(a.limitReaders(a.getWorkflow)),
		"GET records":        a.requireUnlocked(a.limitReaders(a.listRecords)),
		"GET letters":        a.requireUnlocked(a.limitReaders(a.listLetters)),
		"GET reasons":        a.requireUnlocked(a.limitReaders(a.groupReasons)),
		"GET payload":        a.requireUnlocked(a.limitReaders(a.getPayload)),
		"GET matches":        a.requireUnlocked(a.limitReaders(a.listMatches)),
		"GET find":           a.requireUnlocked(a.limitReaders(a.findID)),
		"GET children":       a.requireUnlocked(a.limitReaders(a.listChildren)),
		"GET relatives":      a.requireUnlocked(a.limitReaders(a.findRelatives)),
		"GET cancel-effects": a.requireUnlocked(a.limitReaders(a.previewCancel)),
		"GET removals":       a.requireUnlocked(a.limitReaders(a.listRemovals)),
		"POST undo":          a.requireUnlocked(a.undoRemoval),
		"POST matches":       a.requireUnlocked(a.changeMatches),
		"POST schedule":      a.requireUnlocked(a.changeSchedule),
		"POST add":           a.requireUnlocked(a.addJob),
		"POST rerun":         a.requireUnlocked(a.rerunJob),
		"POST {action}":      a.requireUnlocked(a.handleAction),
	}
}

// NewAPI returns the handler of the API. It logs every action.
func NewAPI(backend Backend, log *zap.Logger) API {
	a := &api{backend: readOnlyGuard{backend}, log: log, readers: make(chan struct{}, maxReaders)}
	mux := http.NewServeMux()
	for route, e := range a.endpoints() {
		method, path, _ := strings.Cut(route, " ")
		mux.HandleFunc(method+" "+APIPrefix+path, func(w http.ResponseWriter, r *http.Request) {
			if method != http.MethodGet && isReadOnly(r.Context()) {
				writeResponse(w, nil, errReadOnly())
				return
			}
			body, err := callHidingPayloads(e, r)
			writeResponse(w, body, err)
		})
	}
	guarded := http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		setSecurityHeaders(w.Header())
		// This also keeps other sites from timing reads. Browsers without the header cannot send an action's
		// Content-Type to another origin.
		if site := r.Header.Get("Sec-Fetch-Site"); site == "cross-site" || site == "same-site" {
			writeResponse(w, nil, fail(http.StatusForbidden, "requests from other sites are not allowed"))
			return
		}
		mux.ServeHTTP(w, r)
	})
	return API{Handler: guarded, api: a}
}

func (a *api) getSession(r *http.Request) (any, error) {
	session := a.backend.Session()
	session.ReadOnly = isReadOnly(r.Context())
	session.HidesPayloads, session.User = hidesPayloads(r.Context()), userOf(r.Context())
	return session, nil
}

func (a *api) requireUnlocked(next endpoint) endpoint {
	return func(r *http.Request) (any, error) {
		if why := a.backend.Session().Locked; why != "" {
			return nil, fail(http.StatusForbidden, "%s", why)
		}
		return next(r)
	}
}

func (a *api) limitReaders(next func(context.Context, url.Values) (any, error)) endpoint {
	return func(r *http.Request) (any, error) {
		ctx, cancel := context.WithTimeout(r.Context(), readTimeout)
		defer cancel()
		select {
		case a.readers <- struct{}{}:
			defer func() { <-a.readers }()
			return next(ctx, r.URL.Query())
		case <-ctx.Done():
			return nil, fail(http.StatusServiceUnavailable, "the console is busy with other requests; try again")
		}
	}
}

// statusError is an error with its HTTP status.
type statusError struct {
	status int
	text   string
}

func (e *statusError) Error() string { return e.text }

func fail(status int, format string, args ...any) error {
	return &statusError{status, fmt.Sprintf(format, args...)}
}

func statusOf(err error) int {
	if e, ok := errors.AsType[*statusError](err); ok {
		return e.status
	}
	if e, ok := errors.AsType[*jsapi.Error](err); ok && e.Code != http.StatusServiceUnavailable {
		if e.Code == http.StatusNotFound {
			return e.Code
		}
		return http.StatusConflict
	}
	return http.StatusServiceUnavailable
}

// download is a response that a browser saves and never displays.
type download []byte

func writeResponse(w http.ResponseWriter, body any, err error) {
	if b, ok := body.(download); ok {
		w.Header().Set("Content-Type", "application/octet-stream")
		w.Header().Set("Content-Disposition", "attachment")
		_, _ = w.Write(b) //nolint:gosec // an attachment is not displayed; an error means that the client has gone
		return
	}
	w.Header().Set("Content-Type", "application/json")
	if err != nil {
		w.WriteHeader(statusOf(err))
		body = map[string]string{"error": err.Error()}
	}
	_ = json.NewEncoder(w).Encode(body) // the client has gone
}

// target names a stream.
type target struct {
	Account string `json:"account"`
	Stream  string `json:"stream"`
}

func targetOf(q url.Values) (target, error) {
	t := target{q.Get("account"), q.Get("stream")}
	return t, t.check()
}

func (t target) check() error {
	if t.Account == "" {
		return fail(http.StatusBadRequest, "the account is missing")
	}
	return checkName("stream", t.Stream)
}

// checkName keeps a name from adding tokens to the subject of a request.
func checkName(kind, name string) error {
	if !jsapi.ValidName(name) || len(name) > jsapi.MaxNameLen {
		return fail(http.StatusBadRequest, "%.64q is not a valid %s name", name, kind)
	}
	return nil
}

// parseNumber returns a parameter, or 0 if it is absent.
func parseNumber(q url.Values, name string) (uint64, error) {
	if q.Get(name) == "" {
		return 0, nil
	}
	n, err := strconv.ParseUint(q.Get(name), 10, 64)
	if err != nil {
		return 0, fail(http.StatusBadRequest, "%s must be a whole number, not %.32q", name, q.Get(name))
	}
	return n, nil
}

// client returns a client of an account's JetStream API.
func (a *api) client(account string) jobclient.Client {
	return jobclient.Client{Transport: transport{a.backend, account}}
}

// transport sends the requests of an account through the node.
type transport struct {
	backend Backend
	account string
}

// Send implements jobclient.Transport.
func (t transport) Send(ctx context.Context, subject string, body []byte) ([]byte, error) {
	data, err := t.backend.Request(ctx, t.account, subject, body)
	if errors.Is(err, context.DeadlineExceeded) {
		return nil, fail(http.StatusGatewayTimeout, "the stream's leader did not reply in time")
	}
	return data, err
}
