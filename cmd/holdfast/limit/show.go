package limit

import (
	"cmp"
	"context"
	"fmt"
	"io"
	"math"
	"strings"
	"time"

	"github.com/holdfast-mq/holdfast/cmd/holdfast/natsclient"
	"github.com/holdfast-mq/holdfast/ingress/jobclient"
	"github.com/holdfast-mq/holdfast/ingress/jsapi"
)

// Run lists the limits, or the busiest values of one.
func (l *lsCmd) Run(p *natsclient.Process) error {
	return run(p, &l.Client, l.Queue, func(ctx context.Context, c *natsclient.Client) error {
		list, err := c.Jobs.ListLimits(ctx, l.Queue, l.Name, l.Value, math.MaxInt)
		if err != nil {
			return err
		}
		warn(c, c.LimitWarnings(ctx, l.Queue, list.Limits))
		if total := len(list.Values); l.Limit > 0 && total > l.Limit {
			list.Values, list.Partial = list.Values[:l.Limit], true
			defer natsclient.Line(c.Stderr, "These are the busiest %d of %d values; --limit shows more.", l.Limit, total)
		}
		return c.Print(list, func(w io.Writer) {
			if len(list.Limits) == 0 {
				natsclient.Line(w, `%s has no limits. "holdfast limit edit" creates one.`, l.Queue)
				return
			}
			describe(w, list)
		})
	})
}

// describe prints the limits, and the values with the allowance that applies to each, whether it is their own or not.
func describe(w io.Writer, list *jobclient.LimitList) {
	const columns = "RUNNING\tWAITING\tMAX RUNNING\tRATE\tBURST\tNOTES"
	natsclient.Line(w, "LIMIT\tTASKS\tBY\t"+columns)
	for _, l := range list.Limits {
		cells := []any{l.Name, strings.Join(l.Tasks, ", "), cmp.Or(l.By, "-")}
		describeRow(w, cells, l.LimitLoad, l.Allowance, nil)
	}
	if len(list.Values) > 0 {
		natsclient.Line(w, "\nVALUE\t"+columns)
	}
	for _, v := range list.Values {
		var notes []string
		if v.TenantLimits != (jsapi.TenantLimits{}) {
			notes = append(notes, "own settings")
		}
		if !v.HeldUntil.IsZero() {
			notes = append(notes, fmt.Sprintf("on hold for %v", time.Until(v.HeldUntil).Round(time.Second)))
		}
		describeRow(w, []any{cmp.Or(v.Value, `""`)}, v.LimitLoad, list.Limits[0].Inherit(v.Allowance), notes)
	}
}

// describeRow prints the first cells, and then the columns that limits and values share.
func describeRow(w io.Writer, cells []any, load jsapi.LimitLoad, a jsapi.Allowance, notes []string) {
	if a.Paused {
		notes = append(notes, "paused")
	}
	cells = append(cells, load.Running, load.Waiting, natsclient.LimitText(a.MaxRunning),
		cmp.Or(a.Rate, natsclient.Unlimited), max(a.Burst, 1), strings.Join(notes, ", "))
	natsclient.Line(w, "%v"+strings.Repeat("\t%v", len(cells)-1), cells...)
}
