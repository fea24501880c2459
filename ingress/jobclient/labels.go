package jobclient

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strings"

	"github.com/holdfast-mq/holdfast/ingress/jsapi"
)

// ParseLabel reads one label in the form name=value.
func ParseLabel(text string) (jsapi.Labels, error) {
	name, value, found := strings.Cut(text, "=")
	if !found {
		return "", fmt.Errorf("%.64q is not a label: give its name and its value, such as order=17", text)
	}
	return jsapi.NewLabels(map[string]string{name: value})
}

// ForReading returns the conditions of a list as those of a search that changes nothing, and so may span all tenants.
func ForReading(req jsapi.JobListRequest) jsapi.JobListRequest {
	req.AllTenants = req.Labels != "" && req.Tenant == ""
	return req
}

// visitLabelled is visitRange for a scan with labels. It halves the range until one page of a search has all its matches.
func (s *scanner) visitLabelled(ctx context.Context, from, end uint64) (more bool, _ error) {
	cfg := &s.Stream.Config
	req := ForReading(jsapi.JobListRequest{
		View: "records", Labels: s.Labels, Tenant: s.Tenant, From: from, Limit: jsapi.MaxJobListLimit,
	})
	if cfg.DeadLetterFor() != "" {
		req.View, req.State = "ended", jsapi.JobDead
	}
	page, err := s.client.SearchJobs(ctx, cmp.Or(cfg.DeadLetterFor(), cfg.HistoryFor()),
		jsapi.JobSearchRequest{JobListRequest: req, To: end - 1, Text: s.client.text})
	if err != nil {
		return false, err
	}
	if page.Next != 0 {
		return s.visitHalves(ctx, from, end)
	}
	if s.NewestFirst {
		slices.Reverse(page.Seqs)
	}
	return s.visitSequences(ctx, page.Seqs)
}
