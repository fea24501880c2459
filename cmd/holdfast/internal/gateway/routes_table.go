package gateway

import (
	"net/http"

	"github.com/holdfast-mq/holdfast/cmd/holdfast/internal/natspool"
	"github.com/holdfast-mq/holdfast/ingress/jsapi"
)

// routes lists the operations of openapi.yaml. The patterns are those of parseTarget.
var routes = []route{
	{name: "enqueue", method: "POST", pattern: "tasks/*", serve: (*exchange).serveEnqueue, parameters: []string{"tenant", "wait", "id_header", "id_field", "id_prefix", "headers", "body_field"}},
	{name: "get", method: "GET", pattern: "jobs/*", serve: (*exchange).serveJob, parameters: []string{"tenant", "wait"}},
	{name: "cancel", method: "DELETE", pattern: "jobs/*", serve: (*exchange).serveCancel, parameters: []string{"tenant"}},
	{name: "signal", method: "POST", pattern: "jobs/*/signals/*", serve: (*exchange).serveSignal, parameters: []string{"tenant", "value"}},
	{name: "message", method: "POST", pattern: "jobs/*/messages/*", serve: (*exchange).serveMessage, parameters: []string{"tenant", "value", "id_header", "id_field", "id_prefix"}},
	{name: "events", method: "GET", pattern: "jobs/*/events", serve: (*exchange).serveEvents, parameters: []string{"tenant", "topics", "after"}},
	{name: "openapi", method: "GET", pattern: "/v1/openapi.json", serve: (*exchange).serveOpenAPI, public: true},
	{name: "probe", method: "GET", pattern: "/healthz", serve: (*exchange).serveHealth, public: true},
	{name: "probe", method: "GET", pattern: "/readyz", serve: (*exchange).serveReadiness, public: true},
}

// errorKinds gives the server's errors a status, and a reason for those that have none.
var errorKinds = []struct {
	cause  error
	status int
	reason string
}{
	{natspool.ErrUnconfirmed, http.StatusGatewayTimeout, "outcome_unknown"},
	{natspool.ErrLogin, http.StatusUnauthorized, "unauthorized"},
	{natspool.ErrDenied, http.StatusForbidden, "forbidden"},
	{natspool.ErrBusy, http.StatusTooManyRequests, "overloaded"},
	{natspool.ErrNoQueue, http.StatusNotFound, "unknown_queue"},
	{jsapi.NewError(jsapi.CodeNotEnabledForAccount), http.StatusForbidden, "forbidden"},
	{jsapi.NewError(jsapi.CodeStreamMsgDeleteFailed), http.StatusForbidden, "forbidden"},
	{jsapi.NewError(jsapi.CodeStreamNotFound), http.StatusNotFound, "unknown_queue"},
	{jsapi.NewError(jsapi.CodeNoMessageFound), http.StatusNotFound, "unknown_job"},
	{jsapi.NewError(jsapi.CodeStreamMessageExceedsMaximum), http.StatusRequestEntityTooLarge, "too_large"},
	{jsapi.NewError(jsapi.CodeStreamHeaderExceedsMaximum), http.StatusRequestEntityTooLarge, "too_large"},
	{jsapi.NewError(jsapi.CodeStreamStoreFailed), http.StatusTooManyRequests, "limit_reached"},
	{jsapi.NewError(jsapi.CodeAccountResourcesExceeded), http.StatusTooManyRequests, "limit_reached"},
	{jsapi.NewError(jsapi.CodeMaximumStreamsLimit), http.StatusTooManyRequests, "limit_reached"},
}
