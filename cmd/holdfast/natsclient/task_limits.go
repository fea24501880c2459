package natsclient

import (
	"context"
	"fmt"
	"slices"

	"github.com/holdfast-mq/holdfast/ingress/jsapi"
)

// LimitWarnings returns a warning for each task of some limits that may be misspelled. The server has no list of tasks, so
// the queue's statistics stand in for one. There are no warnings if those are empty, incomplete or cannot be read.
func (c *Client) LimitWarnings(ctx context.Context, queue string, limits []jsapi.LimitInfo) (warnings []string) {
	if len(limits) == 0 {
		return nil
	}
	var active []jsapi.JobTaskStats
	_ = c.IfPermitted(ctx, func(ctx context.Context) error {
		stats, err := c.Jobs.Stats(ctx, queue, jsapi.JobStatsRequest{Since: "24h"})
		active = stats.Tasks
		return err
	})
	isActive := func(task string) bool {
		return slices.ContainsFunc(active, func(t jsapi.JobTaskStats) bool { return t.Task == task })
	}
	if len(active) == 0 || isActive(jsapi.JobOtherTasks) {
		return nil
	}
	for i := range limits {
		for _, task := range limits[i].Tasks {
			if !isActive(task) {
				warnings = append(warnings, fmt.Sprintf(
					"The limit %q names the task %q, which has had no jobs for a day. Compare its spelling with: %s",
					limits[i].Name, task, c.CommandLine("holdfast", "queue", "stats", queue, "--since", "24h")))
			}
		}
	}
	return warnings
}
