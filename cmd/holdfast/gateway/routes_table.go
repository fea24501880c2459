package gateway

import (
	"maps"
	"net/http"
	"slices"

	"github.com/holdfast-mq/holdfast/cmd/holdfast/gateway/natspool"
	"github.com/holdfast-mq/holdfast/ingress/jsapi"
)

// routes lists the operations of openapi.yaml. The patterns are those of parseTarget.
var routes = []route{
	{name: "enqueue", method: "POST", pattern: "tasks/*", serve: (*exchange).serveEnqueue, parameters: append([]string{"tenant", "wait", "id_header", "id_field", "id_prefix", "key_field", "headers", "fixed_headers", "body_field", "time_field", "decode"}, slices.Sorted(maps.Keys(optionParameters))...)},
	{name: "get", method: "GET", pattern: "jobs/*", serve: (*exchange).serveJob, parameters: []string{"tenant", "wait"}},
	{name: "cancel", method: "DELETE", pattern: "jobs/*", serve: (*exchange).serveCancel, parameters: []string{"tenant"}},
	{name: "signal", method: "POST", pattern: "jobs/*/signals/*", serve: (*exchange).serveSignal, parameters: []string{"tenant", "value", "decode"}},
	{name: "message", method: "POST", pattern: "jobs/*/messages/*", serve: (*exchange).serveMessage, parameters: []string{"tenant", "value", "decode", "id_header", "id_field", "id_prefix"}},
	{name: "events", method: "GET", pattern: "jobs/*/events", serve: (*exchange).serveEvents, parameters: []string{"tenant", "topics", "after"}},
	{name: "asks", method: "GET", pattern: "asks", serve: (*exchange).serveAsks, parameters: []string{"tenant", "from"}, needsLogin: true},
	{name: "answer", method: "POST", pattern: "asks/*", serve: (*exchange).serveAnswer, parameters: []string{"tenant", "value", "decode"}},
	{name: "openapi", method: "GET", pattern: "/v1/openapi.json", serve: (*exchange).serveOpenAPI, public: true},
	{name: "probe", method: "GET", pattern: "/healthz", serve: (*exchange).serveHealth, public: true},
	{name: "probe", method: "GET", pattern: "/readyz", serve: (*exchange).serveReadiness, public: true},
}

// optionParameters has the header that each of these parameters of an enqueue sets.
var optionParameters = map[string]string{
	"delay":        "Holdfast-Delay",
	"deliver_at":   "Holdfast-Deliver-At",
	"priority":     "Holdfast-Priority",
	"key":          "Holdfast-Key",
	"labels":       "Holdfast-Labels",
	"reuse_id":     "Holdfast-Reuse-Id",
	"unique":       "Holdfast-Unique",
	"replace":      "Holdfast-Replace",
	"max_delay":    "Holdfast-Max-Delay",
	"max_attempts": "Holdfast-Max-Attempts",
	"backoff":      "Holdfast-Backoff",
	"timeout":      "Holdfast-Timeout",
	"ttl":          "Holdfast-Ttl",
	"batch":        "Holdfast-Batch",
	"after":        "Holdfast-After",
	"on_failure":   "Holdfast-On-Failure",
	"failure_task": "X-Holdfast-Failure-Task",
}

var (
	// Every link takes linkParameters, and a link for POST also takes replyParameters.
	linkParameters   = []string{"issued", "expires", "signature", "ignore_parameters"}
	replyParameters  = []string{"reply", "reply_type", "echo_field", "redirect"}
	switchParameters = []string{"decode", "reuse_id", "replace", "failure_task"}
	replyTypes       = []string{"text/plain", "text/xml", "application/xml", "application/json"}
)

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
