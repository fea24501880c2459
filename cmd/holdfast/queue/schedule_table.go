package queue

import "github.com/holdfast-mq/holdfast/cmd/holdfast/natsclient"

// ScheduleCommand is the command line below "holdfast schedule". It needs the same parser as Command.
type ScheduleCommand struct {
	Add    scheduleAddCmd    `cmd:"" help:"Create or replace a named schedule, and show its next firings. Safe to repeat."`
	Ls     scheduleLsCmd     `cmd:"" help:"List the schedules, with their last and next firings."`
	Run    scheduleRunCmd    `cmd:"" help:"Enqueue the job of a schedule now. Its next firing stays."`
	Pause  schedulePauseCmd  `cmd:"" help:"Stop firing a schedule. Missed firings are not made up."`
	Resume scheduleResumeCmd `cmd:"" help:"Fire a schedule again after a pause."`
	Rm     scheduleRmCmd     `cmd:"" help:"Delete a schedule. The jobs that it has enqueued stay."`
}

// scheduleRef names a schedule.
type scheduleRef struct {
	Queue  string                 `arg:"" help:"Name of the queue."`
	Name   natsclient.Value       `arg:"" help:"Name of the schedule."`
	Client natsclient.ClientFlags `embed:""`
}

// storedSchedule names a schedule that exists.
type storedSchedule struct {
	Ref    scheduleRef `embed:""`
	Tenant *string     `once:"" placeholder:"NAME" help:"Tenant of the schedule, which is needed if several tenants have its name. Give '' for the schedule without a tenant."`
}

type scheduleAddCmd struct {
	Ref     scheduleRef         `embed:""`
	Pattern string              `arg:"" help:"When it fires: a cron expression such as '0 8 * * *', @daily, '@every 5m' or '@at 2030-01-31T08:00:00Z'."`
	Payload natsclient.Verbatim `type:"input" arg:"" optional:"" help:"Payload of each job. With -, it is read from standard input."`

	Subject  string                `once:"" placeholder:"SUBJECT" help:"Subject of the jobs (default: the queue's name in lower case, a dot, and the schedule's name)."`
	TimeZone string                `once:"" placeholder:"ZONE" help:"Time zone of a cron expression, such as Europe/Berlin (default: UTC)."`
	Header   []natsclient.Verbatim `short:"H" sep:"none" placeholder:"NAME:VALUE" help:"A header of each job, such as Holdfast-Priority:7. May be repeated."`
	Overlap  bool                  `help:"Also fire while the last job is still stored."`
}

type scheduleLsCmd struct {
	Queue  string                 `arg:"" optional:"" help:"Name of the queue (default: all queues)."`
	Client natsclient.ClientFlags `embed:""`
}

type scheduleRunCmd storedSchedule

type schedulePauseCmd storedSchedule

type scheduleResumeCmd storedSchedule

type scheduleRmCmd storedSchedule
