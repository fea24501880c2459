package console

import (
	"context"
	"net/url"

	"github.com/holdfast-mq/holdfast/ingress/jobclient"
)

// The page shows the busiest of the values that were read.
const maxReadValues, maxShownValues = 20_000, 100

type limitList struct {
	*jobclient.LimitList
	Omitted int `json:"omitted"`
	// Hidden is set if the token may not see the values.
	Hidden bool `json:"hidden,omitempty"`
}

// listLimits returns all limits, and the values of the one that the parameter limit names.
func (a *api) listLimits(ctx context.Context, q url.Values) (any, error) {
	t, err := targetOf(q)
	if err != nil {
		return nil, err
	}
	all, err := a.client(t.Account).ListLimits(ctx, t.Stream, "", nil, 1)
	if err != nil {
		return nil, err
	}
	list := limitList{LimitList: all, Hidden: hidesPayloads(ctx)}
	for _, limit := range all.Limits {
		if limit.Name != q.Get("limit") || list.Hidden {
			continue
		}
		one, err := a.client(t.Account).ListLimits(ctx, t.Stream, limit.Name, nil, maxReadValues)
		if err != nil {
			return nil, err
		}
		list.Omitted = max(len(one.Values)-maxShownValues, 0)
		list.Values, list.Partial = one.Values[:len(one.Values)-list.Omitted], one.Partial
	}
	return list, nil
}
