package jobclient

import (
	"cmp"
	"context"
	"slices"

	"github.com/holdfast-mq/holdfast/ingress/jsapi"
)

// LimitList has limits of a queue, and if it is about one limit, the values with the most jobs first.
type LimitList struct {
	Limits []jsapi.LimitInfo      `json:"limits"`
	Values []jsapi.LimitValueInfo `json:"values,omitempty"`
	// Partial is set if the limit has further values.
	Partial bool `json:"partial,omitempty"`
}

// ListLimits reads all limits. Given a name, it reads that limit and about count of its values, or exactly one value.
func (c Client) ListLimits(ctx context.Context, queue, name string, value *string, count int) (*LimitList, error) {
	list := &LimitList{}
	req := jsapi.JobListRequest{View: jsapi.JobViewLimits, Name: name, Value: value}
	req.Limit = min(count, jsapi.MaxJobListLimit)
	for more := true; more; more = list.Partial && len(list.Values) < count {
		page, err := callStream[jsapi.JobListResponse](ctx, c, jsapi.VerbJobList, queue, req)
		if err != nil {
			return nil, err
		}
		list.Limits = append([]jsapi.LimitInfo{}, page.Limits...)
		list.Values = append(list.Values, page.Values...)
		list.Partial, req.From = page.Next != 0, page.Next
	}
	slices.SortFunc(list.Values, func(a, b jsapi.LimitValueInfo) int {
		return cmp.Or(cmp.Compare(b.Running+b.Waiting, a.Running+a.Waiting), cmp.Compare(a.Value, b.Value))
	})
	return list, nil
}

// LimitChanges returns the JOB.CONFIGURE that merges a patch into a limit, or into one of its values. A nil patch removes
// the limit, or the value's settings.
func LimitChanges(name string, value *string, patch map[string]any) map[string]any {
	if value != nil {
		patch = map[string]any{"values": map[string]any{*value: patch}}
	}
	return map[string]any{"limits": map[string]any{name: patch}}
}

// ConfigureLimit sends LimitChanges.
func (c Client) ConfigureLimit(
	ctx context.Context, queue, name string, value *string, patch map[string]any,
) (warnings []string, _ error) {
	return c.configure(ctx, queue, LimitChanges(name, value, patch))
}
