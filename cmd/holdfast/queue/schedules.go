package queue

import (
	"cmp"
	"context"
	"fmt"
	"io"
	"slices"
	"time"

	"github.com/holdfast-mq/holdfast/cmd/holdfast/natsclient"
	"github.com/holdfast-mq/holdfast/ingress/jsapi"
)

// schedule is a schedule as the command lists it.
type schedule struct {
	*jsapi.JobInfo

	Queue string `json:"queue"`
}

func (s schedule) skips(now time.Time) string {
	if s.Skipped == 0 {
		return "-"
	}
	return fmt.Sprintf("%d (last %s: %s)", s.Skipped, natsclient.Relative(s.LastSkipped, now), s.SkipReason)
}

// lateFirings describes the firings that wait for the end of the schedule's previous job.
func (s schedule) lateFirings(now time.Time) string {
	if len(s.Late) == 0 {
		return "-"
	}
	return fmt.Sprintf("%d (oldest %s)", len(s.Late), natsclient.Relative(s.Late[0], now.Add(-s.ClockOffset)))
}

// Run lists the schedules of one queue or of all by their sequences and subjects.
func (s *schedulesCmd) Run(p *natsclient.Process) error {
	return listSchedules(p, &s.Client, s.Name, describeSchedules)
}

// Run lists the schedules of one queue or of all by their names.
func (l *scheduleLsCmd) Run(p *natsclient.Process) error {
	return listSchedules(p, &l.Client, l.Queue, describeNamedSchedules)
}

func listSchedules(
	p *natsclient.Process, flags *natsclient.ClientFlags, queue string, describe func(io.Writer, []schedule, time.Time),
) error {
	return run(p, flags, func(ctx context.Context, c *client) error {
		queues, err := c.queueOrAll(ctx, queue)
		if err != nil {
			return err
		}
		schedules, now := []schedule{}, time.Time{}
		for _, q := range queues {
			if !q.Config.IsJobQueue() || q.State.Msgs == 0 {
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
		return c.Print(schedules, func(w io.Writer) {
			if len(schedules) == 0 {
				line(w, "There are no schedules.")
			} else {
				describe(w, schedules, now)
			}
		})
	})
}

func (c *client) queueOrAll(ctx context.Context, name string) ([]*jsapi.StreamInfo, error) {
	if name == "" {
		return c.streams(ctx)
	}
	queue, err := c.Queue(ctx, name)
	return []*jsapi.StreamInfo{queue}, err
}

func describeNamedSchedules(w io.Writer, schedules []schedule, now time.Time) {
	row := withTenants(w, schedules)
	row("TENANT", "QUEUE\tNAME\tPATTERN\tZONE\tSUBJECT\tLAST\tNEXT\tLATE\tSKIPPED")
	for _, s := range schedules {
		next := natsclient.When(s.Due, now.Add(-s.ClockOffset))
		for _, at := range s.Next[min(1, len(s.Next)):] {
			next += ", " + natsclient.Relative(at, now.Add(-s.ClockOffset))
		}
		if s.Paused {
			next = "paused"
		}
		name := cmp.Or(s.Name, fmt.Sprintf("(message %d)", s.Seq))
		row(s.Tenant, "%s\t%s\t%s\t%s\t%s\t%s\t%s\t%s\t%s", s.Queue, name, s.Pattern, cmp.Or(s.TimeZone, "UTC"),
			s.Target, natsclient.Relative(s.LastFired, now), next, s.lateFirings(now), s.skips(now))
	}
}

func describeSchedules(w io.Writer, schedules []schedule, now time.Time) {
	row := withTenants(w, schedules)
	row("TENANT", "QUEUE\tSEQ\tSUBJECT\tPATTERN\tZONE\tTARGET\tLAST\tNEXT\tLATE\tSKIPPED")
	for _, s := range schedules {
		row(s.Tenant, "%s\t%d\t%s\t%s\t%s\t%s\t%s\t%s\t%s\t%s", s.Queue, s.Seq, s.Subject, s.Pattern,
			cmp.Or(s.TimeZone, "UTC"), s.Target, natsclient.When(s.LastFired, now),
			natsclient.When(s.Due, now.Add(-s.ClockOffset)), s.lateFirings(now), s.skips(now))
	}
}

// withTenants returns a function that prints a row. If any schedule has a tenant, the tenant is an additional last column.
func withTenants(w io.Writer, schedules []schedule) func(tenant, format string, cells ...any) {
	shown := slices.ContainsFunc(schedules, func(s schedule) bool { return s.Tenant != "" })
	return func(tenant, format string, cells ...any) {
		if shown {
			format += "\t%s"
			cells = append(cells, cmp.Or(tenant, "-"))
		}
		line(w, format, cells...)
	}
}
