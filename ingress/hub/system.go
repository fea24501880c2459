package hub

import (
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"net/http"
	"slices"
	"strings"

	"github.com/nats-io/nats-server/v2/server"
)

// SystemReports supplies what the system account reports about JetStream. Options and results have nats-server's JSON
// forms. The hub has validated the options and applied their server filters.
type SystemReports interface {
	// Jsz serves a server's JSZ. Without a result and an error there is no reply; an error may have a result beside it.
	Jsz(ctx context.Context, options []byte) (any, error)
	// AccountJsz serves an account's JSZ.
	AccountJsz(ctx context.Context, account string, options []byte) (any, error)
	// Healthz serves a HEALTHZ request in which the embedded server has found no fault.
	Healthz(ctx context.Context, options []byte) (any, error)
	// RaftGroups returns the Raft groups for RAFTZ by name: all of them, or the one that is named.
	RaftGroups(name string) map[string]any
	// Summary returns the jetstream key of VARZ and STATSZ. All messages of the system account wait for it.
	Summary() any
}

const (
	serverRequests  = "$SYS.REQ.SERVER."
	accountRequests = "$SYS.REQ.ACCOUNT."
	accountJsz      = accountRequests + "*.JSZ"

	// systemWorkers requests of one kind are served at a time, and systemBacklog more may wait.
	systemWorkers = 2
	systemBacklog = 64
)

// ServeSystem makes the system account report JetStream as reports describes it. Call it once. It does nothing if there
// is no system account, or if the configuration file disables JetStream.
func (h *Hub) ServeSystem(reports SystemReports) error {
	js := h.JetStream()
	disabled := js.Configured && !js.Enabled
	if disabled || h.srv.SystemAccount() == nil {
		return nil
	}
	hooks, err := systemHooksOf(h.srv)
	if err != nil {
		return fmt.Errorf("hub: system account: %w", err)
	}
	s := &systemService{hub: h, hooks: hooks, reports: reports}
	own := map[string]interceptor{
		"JSZ": s.startWorkers(s.jsz), "HEALTHZ": s.startWorkers(s.healthz), "RAFTZ": s.startWorkers(s.raftz),
	}
	replaced := 0
	err = hooks.intercept(func(subject string) interceptor {
		ofServer := strings.HasPrefix(subject, serverRequests)
		switch serve := own[subject[strings.LastIndexByte(subject, '.')+1:]]; {
		case serve != nil && (ofServer || subject == accountJsz):
			replaced++
			return serve
		case h.Domain() != "" && (ofServer || strings.HasPrefix(subject, accountRequests)):
			return s.matchDomain
		}
		return nil
	})
	if want := 2*len(own) + 1; err == nil && replaced != want { // by server ID and by ping, and JSZ by account
		err = fmt.Errorf("%w: %d subscriptions for reports instead of %d", errLayout, replaced, want)
	}
	if err != nil {
		return fmt.Errorf("hub: system account: %w", err)
	}
	hooks.onSend(s.amend)
	return nil
}

// ServerNames returns the names of this server and of those with a route to it, by node ID; see Config.NodeID.
func (h *Hub) ServerNames() map[string]string {
	names := map[string]string{h.plan.cfg.nodeID(h.srv.Name()): h.srv.Name()}
	if routes, err := h.srv.Routez(nil); err == nil {
		for _, r := range routes.Routes {
			names[h.plan.cfg.nodeID(r.RemoteName)] = r.RemoteName
		}
	}
	return names
}

// systemService replies to the system account's requests about JetStream in place of the embedded server.
type systemService struct {
	hub     *Hub
	hooks   *systemHooks
	reports SystemReports
}

// startWorkers returns an interceptor that queues requests for serve.
func (s *systemService) startWorkers(serve func(context.Context, *systemRequest)) interceptor {
	queue := make(chan *systemRequest, systemBacklog)
	for range systemWorkers {
		s.hub.wg.Go(func() {
			for {
				select {
				case r := <-queue:
					serve(s.hub.ctx, r)
				case <-s.hub.ctx.Done():
					return
				}
			}
		})
	}
	return func(r *systemRequest) bool {
		if len(r.body) == 0 {
			r.body = []byte("{}")
		}
		var filter server.EventFilterOptions
		if r.reply == "" || !s.decode(r, &filter) || !s.selects(&filter) {
			return false
		}
		select {
		case queue <- r:
		default:
			s.reply(r, nil, &server.ApiError{
				Code: http.StatusServiceUnavailable, Description: "too many requests for this report; retry later",
			})
		}
		return false
	}
}

// decode reads the options of a request, or rejects it.
func (s *systemService) decode(r *systemRequest, options any) bool {
	err := json.Unmarshal(r.body, options)
	if err != nil {
		s.reply(r, nil, &server.ApiError{Code: http.StatusBadRequest, Description: err.Error()})
	}
	return err == nil
}

// selects reports whether a request is meant for this server.
func (s *systemService) selects(f *server.EventFilterOptions) bool {
	matches := func(value, filter string) bool {
		matchesPart := !f.ExactMatch && strings.Contains(value, filter)
		return filter == "" || filter == value || matchesPart
	}
	name, host := s.hooks.serverInfo()
	tags := s.hub.live.Load().Tags
	return matches(name, f.Name) && matches(host, f.Host) && matches(s.hub.srv.ClusterName(), f.Cluster) &&
		(f.Domain == "" || f.Domain == s.hub.Domain()) &&
		!slices.ContainsFunc(f.Tags, func(tag string) bool { return !tags.Contains(tag) })
}

// matchDomain removes a filter for the hub's own domain, of which the embedded server knows nothing.
func (s *systemService) matchDomain(r *systemRequest) bool {
	var (
		options map[string]json.RawMessage
		domain  string
	)
	if json.Unmarshal(r.body, &options) == nil && json.Unmarshal(options["domain"], &domain) == nil &&
		domain == s.hub.Domain() {
		delete(options, "domain")
		r.body, _ = json.Marshal(options) // the values were decoded from JSON
	}
	return true
}

func (s *systemService) jsz(ctx context.Context, r *systemRequest) {
	if !s.decode(r, &server.JSzOptions{}) {
		return
	}
	var (
		data any
		err  error
	)
	if rest, ok := strings.CutPrefix(r.subject, accountRequests); ok {
		data, err = s.reports.AccountJsz(ctx, strings.TrimSuffix(rest, ".JSZ"), r.body)
	} else {
		data, err = s.reports.Jsz(ctx, r.body)
	}
	if data != nil || err != nil {
		s.reply(r, data, internalError(err))
	}
}

func (s *systemService) healthz(ctx context.Context, r *systemRequest) {
	var options server.HealthzOptions
	if !s.decode(r, &options) {
		return
	}
	own := s.hub.srv.Healthz(&options)
	//nolint:staticcheck // older tools send js-enabled
	if own.StatusCode != http.StatusOK || options.JSServerOnly || options.JSEnabledOnly || options.JSEnabled {
		s.reply(r, own, nil)
		return
	}
	data, err := s.reports.Healthz(ctx, r.body)
	s.reply(r, data, internalError(err))
}

// raftz lists every group under the system account, because the other accounts share them.
func (s *systemService) raftz(_ context.Context, r *systemRequest) {
	var options server.RaftzOptions
	if !s.decode(r, &options) {
		return
	}
	data := map[string]any{}
	if account := s.hub.srv.SystemAccount(); account != nil && cmp.Or(options.AccountFilter, account.Name) == account.Name {
		data[account.Name] = s.reports.RaftGroups(options.GroupFilter)
	}
	s.reply(r, data, nil)
}

func internalError(err error) *server.ApiError {
	if err == nil {
		return nil
	}
	return &server.ApiError{Code: http.StatusInternalServerError, Description: err.Error()}
}

// reply encodes data on the caller's goroutine, so that a large report delays the send queue less.
func (s *systemService) reply(r *systemRequest, data any, failure *server.ApiError) {
	response := &server.ServerAPIResponse{Server: &server.ServerInfo{}, Error: failure}
	if data != nil {
		if encoded, err := json.Marshal(data); err == nil {
			response.Data = json.RawMessage(encoded)
		} else {
			response.Error = internalError(err)
		}
	}
	encoding := uncompressed
	if response.Error == nil {
		encoding = acceptedEncoding(r.header)
	}
	s.hooks.send(r.reply, response.Server, s.amend(r.reply, response), encoding)
}

func acceptedEncoding(header []byte) compression {
	for line := range bytes.Lines(bytes.ToLower(header)) {
		switch accepted, ok := bytes.CutPrefix(line, []byte("accept-encoding:")); {
		case ok && (bytes.Contains(accepted, []byte("snappy")) || bytes.Contains(accepted, []byte("s2"))):
			return snappyCompressed
		case ok && bytes.Contains(accepted, []byte("gzip")):
			return gzipCompressed
		}
	}
	return uncompressed
}
