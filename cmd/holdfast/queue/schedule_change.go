package queue

import (
	"cmp"
	"context"
	"fmt"
	"io"
	"strings"

	"github.com/holdfast-mq/holdfast/cmd/holdfast/natsclient"
	"github.com/holdfast-mq/holdfast/ingress/jsapi"
)

// Validate checks the names and the form of the headers. The server checks the pattern, because it knows the stored one.
func (a *scheduleAddCmd) Validate() error {
	_, err := natsclient.ParseHeaders(a.Header)
	return cmp.Or(err, natsclient.CheckVisible(string(a.Ref.Name), a.Subject))
}

// Run stores a schedule.
func (a *scheduleAddCmd) Run(p *natsclient.Process) error {
	headers, err := natsclient.ParseHeaders(a.Header)
	if err != nil {
		return err
	}
	req := jsapi.ScheduleRequest{
		Pattern: a.Pattern, TimeZone: a.TimeZone, Headers: headers, Data: []byte(a.Payload.Text), Overlap: a.Overlap,
		Subject: cmp.Or(a.Subject, defaultSubject(a.Ref.Queue, string(a.Ref.Name))),
	}
	return a.Ref.change(p, &req, func(reply *jsapi.ScheduleResponse) (string, error) {
		outcome := "is unchanged"
		if reply.Changed {
			outcome = "is stored"
		}
		if reply.Paused {
			outcome += " and stays paused"
		}
		return outcome + ". Its jobs go to " + req.Subject, nil
	})
}

func defaultSubject(queue, schedule string) string { return strings.ToLower(queue) + "." + schedule }

// tenantWarnings reports that a part of a schedule's name has become the tenant of its jobs. That is not an error, because a
// name such as acme.digest may be meant so.
func tenantWarnings(queue *jsapi.StreamConfig, req *jsapi.ScheduleRequest) []string {
	position, tokens := queue.JobQueue().TenantToken, strings.Split(req.Subject, ".")
	if position < 2 || position > len(tokens) || req.Subject != defaultSubject(queue.Name, req.Name) {
		return nil
	}
	return []string{fmt.Sprintf("%s has the tenant in its subjects, so the schedule's name gives its jobs the tenant %q; "+
		"for another tenant, give --subject", queue.Name, tokens[position-1])}
}

// Run enqueues the job of a schedule.
func (r *scheduleRunCmd) Run(p *natsclient.Process) error {
	req := jsapi.ScheduleRequest{Action: jsapi.ScheduleRun, Tenant: r.Tenant}
	return r.Ref.change(p, &req, func(reply *jsapi.ScheduleResponse) (string, error) {
		if !reply.Changed {
			return "", fmt.Errorf(`nothing was enqueued, because job %d of the schedule is still stored; `+
				`"holdfast job info %s %[1]d" says why`, reply.Seq, r.Ref.Queue)
		}
		return fmt.Sprintf("has enqueued job %d", reply.Seq), nil
	})
}

// Run pauses a schedule.
func (k *schedulePauseCmd) Run(p *natsclient.Process) error {
	req := jsapi.ScheduleRequest{Action: jsapi.SchedulePause, Tenant: k.Tenant}
	return k.Ref.change(p, &req, func(*jsapi.ScheduleResponse) (string, error) { return "is paused", nil })
}

// Run resumes a schedule.
func (r *scheduleResumeCmd) Run(p *natsclient.Process) error {
	req := jsapi.ScheduleRequest{Action: jsapi.ScheduleResume, Tenant: r.Tenant}
	return r.Ref.change(p, &req, func(*jsapi.ScheduleResponse) (string, error) { return "is active", nil })
}

// Run deletes a schedule.
func (r *scheduleRmCmd) Run(p *natsclient.Process) error {
	req := jsapi.ScheduleRequest{Action: jsapi.ScheduleDelete, Tenant: r.Tenant}
	return r.Ref.change(p, &req, func(reply *jsapi.ScheduleResponse) (string, error) {
		if !reply.Changed {
			return "", fmt.Errorf(`queue %s has no schedule %.64q; "holdfast schedule ls" lists its schedules, and `+
				`"holdfast job cancel" removes one that has no name`, r.Ref.Queue, reply.Name)
		}
		return "is deleted", nil
	})
}

// change sends a request about the schedule. outcome returns the words that follow the schedule's name in the output.
func (s *scheduleRef) change(
	p *natsclient.Process, req *jsapi.ScheduleRequest, outcome func(*jsapi.ScheduleResponse) (string, error),
) error {
	req.Name = string(s.Name)
	return run(p, &s.Client, func(ctx context.Context, c *client) error {
		queue, err := c.Queue(ctx, s.Queue)
		if err != nil {
			return err
		}
		reply, err := natsclient.Request[*jsapi.ScheduleResponse](ctx, c.Client,
			c.Subject(jsapi.VerbJobSchedule, s.Queue), req)
		if err != nil {
			return err
		}
		reply.Changed = reply.Changed || c.Repeated()
		for _, warning := range tenantWarnings(&queue.Config, req) {
			line(c.Stderr, "holdfast: warning: %s", warning)
		}
		text, err := outcome(reply)
		if err != nil {
			return err
		}
		return c.Print(reply, func(w io.Writer) {
			line(w, "Schedule %s of %s %s.", reply.Name, s.Queue, text)
			label := "Next"
			for _, at := range reply.Next {
				line(w, "%s\t%s", label, natsclient.When(at, queue.TimeStamp.Add(-queue.ClockOffset)))
				label = "Then"
			}
		})
	})
}
