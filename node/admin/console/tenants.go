package console

import (
	"context"
	"net/url"
	"slices"
	"strings"

	"github.com/holdfast-mq/holdfast/ingress/jobclient"
	"github.com/holdfast-mq/holdfast/ingress/jsapi"
)

// The page shows the busiest of the tenants that were read.
const maxReadTenants, maxShownTenants = 20_000, 100

type tenantList struct {
	*jobclient.TenantList
	Omitted int `json:"omitted"`
	// Paused counts the paused tenants that match the search.
	Paused int `json:"paused"`
}

// listTenants returns the tenants whose names contain the parameter tenant, in any case. An exact match is first.
func (a *api) listTenants(ctx context.Context, q url.Values) (any, error) {
	t, err := targetOf(q)
	if err != nil {
		return nil, err
	}
	list, err := a.searchTenants(ctx, t, q.Get("tenant"))
	if err != nil {
		return nil, err
	}
	paused := slices.DeleteFunc(slices.Clone(list.Tenants), func(info jsapi.TenantInfo) bool { return !info.Paused })
	if q.Get("paused") != "" {
		list.Tenants = paused
	}
	omitted := max(len(list.Tenants)-maxShownTenants, 0)
	list.Tenants = list.Tenants[:len(list.Tenants)-omitted]
	return tenantList{list, omitted, len(paused)}, nil
}

func (a *api) searchTenants(ctx context.Context, t target, text string) (*jobclient.TenantList, error) {
	list, err := a.client(t.Account).ListTenants(ctx, t.Stream, "", maxReadTenants)
	if err != nil || text == "" {
		return list, err
	}
	named, err := a.client(t.Account).ListTenants(ctx, t.Stream, text, 1) // it may be beyond those that were read
	if err != nil {
		return nil, err
	}
	listed := slices.ContainsFunc(list.Tenants, func(info jsapi.TenantInfo) bool { return info.Tenant == text })
	exact := slices.DeleteFunc(named.Tenants, func(info jsapi.TenantInfo) bool {
		return !listed && info.Load() == 0 && !info.Paused
	})
	part := strings.ToLower(text)
	similar := slices.DeleteFunc(list.Tenants, func(info jsapi.TenantInfo) bool {
		return info.Tenant == text || !strings.Contains(strings.ToLower(info.Tenant), part)
	})
	list.Tenants = slices.Insert(similar, 0, exact...)
	return list, nil
}
