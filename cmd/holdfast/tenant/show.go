package tenant

import (
	"cmp"
	"context"
	"fmt"
	"io"
	"maps"
	"math"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/holdfast-mq/holdfast/cmd/holdfast/natsclient"
	"github.com/holdfast-mq/holdfast/ingress/jsapi"
)

// Run lists the busiest tenants.
func (l *lsCmd) Run(p *natsclient.Process) error {
	return run(p, &l.Client, l.Queue, func(ctx context.Context, c *natsclient.Client) error {
		list, err := c.Jobs.ListTenants(ctx, l.Queue, "", math.MaxInt)
		if err != nil {
			return err
		}
		list.Tenants = slices.DeleteFunc(list.Tenants, func(t jsapi.TenantInfo) bool { return l.Paused && !t.Paused })
		total := len(list.Tenants)
		if l.Limit > 0 && total > l.Limit {
			list.Tenants, list.Partial = list.Tenants[:l.Limit], true
			defer natsclient.Line(c.Stderr, "These are the busiest %d of %d tenants; --limit shows more.", l.Limit, total)
		}
		return c.Print(list, func(w io.Writer) {
			if total == 0 {
				natsclient.Line(w, "No tenant of %s matches. A tenant is listed while it has jobs or settings.", l.Queue)
				return
			}
			natsclient.Line(w, "TENANT\tRUNNING\tQUEUED\tMAX RUNNING\tRATE\tBURST\tWEIGHT\tMAX JOBS\tNOTES")
			for i := range list.Tenants {
				describeRow(w, &list.Tenants[i], &list.Defaults)
			}
		})
	})
}

// describeRow prints the limits that apply to a tenant, whether they are its own or not.
func describeRow(w io.Writer, t *jsapi.TenantInfo, defaults *jsapi.TenantSettings) {
	var notes []string
	if t.Paused {
		notes = append(notes, "paused")
	}
	if t.Blocked > 0 {
		notes = append(notes, strconv.FormatUint(t.Blocked, 10)+" blocked")
	}
	if !t.HeldUntil.IsZero() {
		notes = append(notes, "on hold")
	}
	maxJobs := cmp.Or(t.MaxJobs, defaults.MaxJobs)
	if t.Jobs != nil && *t.Jobs >= uint64(maxJobs) {
		notes = append(notes, "full")
	}
	if len(t.Services) > 0 {
		notes = append(notes, "limits for "+strings.Join(slices.Sorted(maps.Keys(t.Services)), " and "))
	}
	natsclient.Line(w, "%s\t%d\t%d\t%s\t%s\t%d\t%d\t%s\t%s", t.Tenant, t.Running, t.Queued,
		natsclient.LimitText(cmp.Or(t.MaxRunning, defaults.MaxRunning)), cmp.Or(t.Rate, defaults.Rate, natsclient.Unlimited),
		cmp.Or(t.Burst, defaults.Burst, 1), max(t.Weight, 1), natsclient.LimitText(maxJobs), strings.Join(notes, ", "))
}

// Run shows one tenant.
func (i *infoCmd) Run(p *natsclient.Process) error { return i.Ref.run(p, i.Ref.show) }

func (r *ref) read(ctx context.Context, c *natsclient.Client) (*jsapi.TenantInfo, *jsapi.TenantSettings, error) {
	list, err := c.Jobs.ListTenants(ctx, r.Queue, string(r.Tenant), 1)
	if err != nil {
		return nil, nil, err
	}
	return &list.Tenants[0], &list.Defaults, nil
}

func (r *ref) show(ctx context.Context, c *natsclient.Client) error {
	info, defaults, err := r.read(ctx, c)
	if err != nil {
		return err
	}
	result := struct {
		*jsapi.TenantInfo
		Defaults *jsapi.TenantSettings `json:"defaults"`
	}{info, defaults}
	return c.Print(result, func(w io.Writer) {
		natsclient.Line(w, "Tenant\t%s", info.Tenant)
		if info.Paused {
			natsclient.Line(w, "Paused\tuntil: %s", c.CommandLine("holdfast", "tenant", "resume", r.Queue, info.Tenant))
		}
		if !info.HeldUntil.IsZero() {
			natsclient.Line(w, "On hold\t%s", r.describeHold(c, info))
		}
		natsclient.Line(w, "Load\t%s", describeLoad(info))
		natsclient.Line(w, "Weight\t%s", setting(info.Weight, 1, strconv.Itoa))
		maxJobs := setting(info.MaxJobs, defaults.MaxJobs, natsclient.LimitText)
		if info.Jobs != nil {
			maxJobs += fmt.Sprintf(", of which %d are used", *info.Jobs)
		}
		natsclient.Line(w, "Max jobs\t%s", maxJobs)
		describeLimits(w, info.TenantLimits, defaults.TenantLimits)
		for _, service := range slices.Sorted(maps.Keys(defaults.Services)) {
			natsclient.Line(w, "\nService\t%s", service)
			describeLimits(w, info.Services[service], defaults.Services[service])
		}
	})
}

func (r *ref) describeHold(c *natsclient.Client, info *jsapi.TenantInfo) string {
	return fmt.Sprintf("for %v, or until: %s", time.Until(info.HeldUntil).Round(time.Second),
		c.CommandLine("holdfast", "queue", "resume", r.Queue, "--tenant", info.Tenant))
}

func describeLimits(w io.Writer, own, defaults jsapi.TenantLimits) {
	natsclient.Line(w, "Max running\t%s", setting(own.MaxRunning, defaults.MaxRunning, natsclient.LimitText))
	natsclient.Line(
		w,
		"Rate\t%s",
		setting(own.Rate, defaults.Rate, func(rate string) string { return cmp.Or(rate, natsclient.Unlimited) }),
	)
	natsclient.Line(w, "Burst\t%s", setting(own.Burst, max(defaults.Burst, 1), strconv.Itoa))
}

// setting formats a tenant's own value, or else the default with a note.
func setting[T comparable](own, otherwise T, format func(T) string) string {
	if own == *new(T) {
		return format(otherwise) + " (default)"
	}
	return format(own)
}
