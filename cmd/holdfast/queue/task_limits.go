package queue

import (
	"context"
	"io"

	"github.com/holdfast-mq/holdfast/ingress/jsapi"
)

// taskLimits returns the limits of a queue's tasks. It returns none if they cannot be listed, as without permission.
func (c *client) taskLimits(ctx context.Context, queue string) (limits []jsapi.LimitInfo) {
	_ = c.IfPermitted(ctx, func(ctx context.Context) error {
		list, err := c.Jobs.ListLimits(ctx, queue, "", nil, 1)
		limits = orZero(list).Limits
		return err
	})
	return limits
}

func (c *client) describeTaskLimits(w io.Writer, s *summary) {
	for i := range s.TaskLimits {
		l := &s.TaskLimits[i]
		line(w, "Limit %s\t%d running, %d waiting; for its values and holds, see: %s",
			l.Name, l.Running, l.Waiting, c.CommandLine("holdfast", "limit", "ls", s.Name, l.Name))
	}
}
