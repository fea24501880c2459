package natsclient

import (
	"context"
	"errors"
	"fmt"
	"strings"

	"github.com/holdfast-mq/holdfast/ingress/jobclient"
	"github.com/holdfast-mq/holdfast/ingress/jsapi"
)

// Labels is the value of --label, which may be repeated.
type Labels jsapi.Labels

// UnmarshalText implements encoding.TextUnmarshaler. It adds one label.
func (l *Labels) UnmarshalText(text []byte) error {
	added, err := jobclient.ParseLabel(string(text))
	if err != nil {
		return err
	}
	if name, _, _ := strings.Cut(string(text), "="); jsapi.Labels(*l).Get(name) != "" {
		return fmt.Errorf("the label %q is given twice; give it one value", name)
	}
	all, err := jsapi.Labels(*l).With(added)
	*l = Labels(all)
	return err
}

// DescribeLabels returns labels as they are given on the command line.
func DescribeLabels(labels jsapi.Labels) string {
	var all []string
	for name, value := range labels.All() {
		all = append(all, name+"="+value)
	}
	return strings.Join(all, ", ")
}

// TenantScope is the flag with which a change by label reaches the jobs of any tenant.
type TenantScope struct {
	AllTenants bool `help:"Let --label select the jobs of all tenants. A change of a tenant's jobs needs this or --tenant."`
}

// Check rejects the flag where it would be ignored.
func (s TenantScope) Check(labels Labels, tenant Value) error {
	if s.AllTenants && (labels == "" || tenant != "") {
		return errors.New("--all-tenants needs --label, and cannot be combined with --tenant")
	}
	return nil
}

// ErrTenantScope rejects a change by label that matches the job of a tenant, and names none.
var ErrTenantScope = errors.New("--label selects jobs of a tenant, and other tenants may use the same value; " +
	"nothing was changed. Add --tenant or --all-tenants")

// ExplainTenantScope returns ErrTenantScope in place of the server's error for that cause, and any other error as it is.
func ExplainTenantScope(err error) error {
	if e, ok := errors.AsType[*jsapi.Error](err); ok && e.Description == jsapi.ErrAllTenantsRequired().Description {
		return ErrTenantScope
	}
	return err
}

// SecondPassOf returns the field SecondPass for the cancel of what a search finds, or nil if that has only one pass.
func SecondPassOf(search *jsapi.JobSearchRequest) *jsapi.JobListRequest {
	if search.Labels == "" || search.State != "" || search.View != "" || search.Text != "" {
		return nil
	}
	return new(search.JobListRequest)
}

// takeSecondPass ends a cancel by label, and adds the reply to that of its first pass.
func (c *Client) takeSecondPass(
	ctx context.Context,
	queue string,
	req jsapi.JobBulkRequest,
	sum *jsapi.JobBulkResponse,
) error {
	if len(sum.Stopping) > 0 {
		Line(c.Stderr, "Waiting for the workers of %s to stop...", Count(uint64(len(sum.Stopping)), "job"))
	}
	timeout := c.Flags.Timeout
	defer func() { c.Flags.Timeout = timeout }()
	c.Flags.Timeout += jsapi.MaxJobWait
	req.Seqs = sum.Stopping[:min(len(sum.Stopping), jsapi.MaxJobListScan)]
	reply, err := c.Jobs.ChangeJobs(ctx, queue, req)
	if err == nil {
		sum.Changed += reply.Changed
		sum.Stopping, sum.Removal = reply.Stopping, reply.Removal
	}
	return err
}
