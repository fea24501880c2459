package queue

import (
	"cmp"
	"context"
	"fmt"
	"io"
	"time"

	"github.com/holdfast-mq/holdfast/cmd/holdfast/internal/natsclient"
	"github.com/holdfast-mq/holdfast/ingress/jsapi"
)

// schedule is a schedule as the command lists it.
type schedule struct {
	*jsapi.JobInfo

	Queue string `json:"queue"`
}

// Run lists the schedules of one queue or of all.
func (s *schedulesCmd) Run(p *natsclient.Process) error {
	return run(p, &s.Client, func(ctx context.Context, c *client) error {
		queues, err := s.queues(ctx, c)
		if err != nil {
			return err
		}
		schedules, now := []schedule{}, time.Time{}
		for _, q := range queues {
			if !q.Config.IsJobQueue() || !q.Config.AllowSchedules {
				continue
			}
			now = q.TimeStamp
			req := jsapi.JobListRequest{State: jsapi.JobSchedule}
			err := c.Jobs.ScanJobs(ctx, q.Config.Name, req, func(job *jsapi.JobInfo) bool {
				schedules = append(schedules, schedule{JobInfo: job, Queue: q.Config.Name})
				return true
			})
			if err != nil {
				return fmt.Errorf("listing the schedules of %s: %w", q.Config.Name, err)
			}
		}
		return c.Print(schedules, func(w io.Writer) { describeSchedules(w, schedules, now) })
	})
}

func (s *schedulesCmd) queues(ctx context.Context, c *client) ([]*jsapi.StreamInfo, error) {
	if s.Name == "" {
		return c.streams(ctx)
	}
	queue, err := c.Queue(ctx, s.Name)
	return []*jsapi.StreamInfo{queue}, err
}

func describeSchedules(w io.Writer, schedules []schedule, now time.Time) {
	if len(schedules) == 0 {
		line(w, "There are no schedules.")
		return
	}
	line(w, "QUEUE\tSEQ\tSUBJECT\tPATTERN\tZONE\tTARGET\tLAST\tNEXT")
	for _, s := range schedules {
		line(w, "%s\t%d\t%s\t%s\t%s\t%s\t%s\t%s", s.Queue, s.Seq, s.Subject, s.Pattern, cmp.Or(s.TimeZone, "UTC"), s.Target,
			natsclient.When(s.LastFired, now), natsclient.When(s.Due, now))
	}
}
