package sysreport

import (
	"context"
	"encoding/json"
	"fmt"
	"net/http"
	"slices"

	"github.com/holdfast-mq/holdfast/ingress/engine"
)

type healthOptions struct {
	MetaOnly bool   `json:"js-meta-only"`
	Account  string `json:"account"`
	Stream   string `json:"stream"`
	Consumer string `json:"consumer"`
	Details  bool   `json:"details"`
}

type health struct {
	Status string        `json:"status"`
	Code   int           `json:"status_code"`
	Error  string        `json:"error,omitempty"`
	Errors []healthError `json:"errors,omitempty"`
}

type healthError struct {
	Type     string `json:"type"`
	Account  string `json:"account,omitempty"`
	Stream   string `json:"stream,omitempty"`
	Consumer string `json:"consumer,omitempty"`
	Error    string `json:"error"`
}

// Healthz implements hub.SystemReports. A stream or consumer that exists is as healthy as its node.
func (r *Reports) Healthz(ctx context.Context, options []byte) (any, error) {
	var o healthOptions
	if err := json.Unmarshal(options, &o); err != nil {
		return nil, err
	}
	code, faults := r.checkHealth(ctx, &o)
	switch {
	case len(faults) == 0:
		return health{Status: "ok", Code: http.StatusOK}, nil
	case o.Details:
		return health{Status: "error", Code: code, Errors: faults}, nil
	}
	return health{Status: "unavailable", Code: code, Error: faults[0].Error}, nil
}

func (r *Reports) checkHealth(ctx context.Context, o *healthOptions) (code int, faults []healthError) {
	var problems []string
	if !o.MetaOnly {
		problems = slices.Compact(r.node.Problems())
	} else if r.node.Describe().Meta.Leader == "" {
		problems = []string{"the metadata group has no leader"}
	}
	if len(problems) == 0 && !o.MetaOnly && o.Account != "" {
		missing, err := r.findMissing(ctx, o)
		if err == nil {
			return http.StatusNotFound, missing
		}
		problems = []string{err.Error()}
	}
	for _, text := range problems {
		faults = append(faults, healthError{Type: "JETSTREAM", Error: text})
	}
	return http.StatusServiceUnavailable, faults
}

// findMissing returns a fault if this node lacks the account, stream or consumer that the options name.
func (r *Reports) findMissing(ctx context.Context, o *healthOptions) ([]healthError, error) {
	fault := func(kind, text string) []healthError {
		return []healthError{{Type: kind, Account: o.Account, Stream: o.Stream, Consumer: o.Consumer, Error: text}}
	}
	if !hasAccount(r.node.Describe(), o.Account) {
		return fault("ACCOUNT", fmt.Sprintf("JetStream account %q not found", o.Account)), nil
	}
	if o.Stream == "" {
		return nil, nil
	}
	q := engine.ReportQuery{Account: o.Account, Stream: o.Stream}
	report, err := r.collectStreams(ctx, q, r.node.Replicas.StreamsWithConsumers)
	named := func(c engine.ConsumerReport) bool { return c.Name == o.Consumer }
	switch {
	case err != nil:
		return nil, err
	case len(report.Streams) == 0:
		return fault("STREAM", fmt.Sprintf("JetStream stream %q not found on account %q", o.Stream, o.Account)), nil
	case o.Consumer != "" && !slices.ContainsFunc(report.Streams[0].Consumers, named):
		return fault("CONSUMER", fmt.Sprintf("JetStream consumer %q not found for stream %q on account %q",
			o.Consumer, o.Stream, o.Account)), nil
	}
	return nil, nil
}
