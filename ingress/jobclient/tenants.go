package jobclient

import (
	"cmp"
	"context"
	"slices"

	"github.com/holdfast-mq/holdfast/ingress/jsapi"
)

// TenantList is the tenants of a queue, with the busiest first.
type TenantList struct {
	Tenants []jsapi.TenantInfo `json:"tenants"`
	// Defaults apply where a tenant has no setting.
	Defaults jsapi.TenantSettings `json:"defaults"`
	// Partial is set if the queue has further tenants, which were not read.
	Partial bool `json:"partial,omitempty"`
}

// ListTenants reads about limit tenants that have settings or jobs. Given a name, it returns exactly that tenant.
func (c Client) ListTenants(ctx context.Context, queue, name string, limit int) (*TenantList, error) {
	list := &TenantList{Tenants: []jsapi.TenantInfo{}}
	req := jsapi.JobListRequest{View: jsapi.JobViewTenants, Tenant: name, Limit: min(limit, jsapi.MaxJobListLimit)}
	for more := true; more && len(list.Tenants) < limit; more = list.Partial {
		page, err := callStream[jsapi.JobListResponse](ctx, c, jsapi.VerbJobList, queue, req)
		if err != nil {
			return nil, err
		}
		list.Tenants = append(list.Tenants, page.Tenants...)
		list.Defaults = *cmp.Or(page.TenantDefaults, &list.Defaults)
		list.Partial, req.From = page.Next != 0, page.Next
	}
	slices.SortFunc(list.Tenants, func(a, b jsapi.TenantInfo) int {
		return cmp.Or(cmp.Compare(b.Load(), a.Load()), cmp.Compare(a.Tenant, b.Tenant))
	})
	return list, nil
}

// ConfigureTenant merges a patch into the settings of a tenant, or into its limits for a service. A nil patch clears them.
func (c Client) ConfigureTenant(
	ctx context.Context, queue, tenant, service string, patch map[string]any,
) (warnings []string, _ error) {
	return c.configure(ctx, queue, map[string]any{"service": service, "tenants": map[string]any{tenant: patch}})
}

func (c Client) configure(ctx context.Context, queue string, changes map[string]any) (warnings []string, _ error) {
	type response struct {
		jsapi.Response
		Warnings []string `json:"warnings"`
	}
	reply, err := callStream[response](ctx, c, jsapi.VerbJobConfigure, queue, changes)
	return reply.Warnings, err
}
