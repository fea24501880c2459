package console

import (
	"context"
	"net/url"

	"github.com/holdfast-mq/holdfast/ingress/jobclient"
)

// The page shows the busiest of the tenants that were read.
const maxReadTenants, maxShownTenants = 20_000, 100

type tenantList struct {
	*jobclient.TenantList
	Omitted int `json:"omitted"`
}

func (a *api) listTenants(ctx context.Context, q url.Values) (any, error) {
	t, err := targetOf(q)
	if err != nil {
		return nil, err
	}
	list, err := a.client(t.Account).ListTenants(ctx, t.Stream, q.Get("tenant"), maxReadTenants)
	if err != nil {
		return nil, err
	}
	omitted := max(len(list.Tenants)-maxShownTenants, 0)
	list.Tenants = list.Tenants[:len(list.Tenants)-omitted]
	return tenantList{list, omitted}, nil
}
