package tenant

import "github.com/holdfast-mq/holdfast/cmd/holdfast/natsclient"

// Command is the command line below "holdfast tenant". It needs the same parser as queue.Command.
type Command struct {
	Ls     lsCmd     `cmd:"" aliases:"list" help:"List the tenants that have jobs or settings, with the busiest first."`
	Info   infoCmd   `cmd:"" help:"Show the load and the limits of a tenant."`
	Edit   editCmd   `cmd:"" help:"Give a tenant limits of its own. They apply at once, and those that no flag names stay."`
	Pause  pauseCmd  `cmd:"" help:"Stop delivering a tenant's jobs until it is resumed. Running jobs and publishing continue."`
	Resume resumeCmd `cmd:"" help:"Deliver a tenant's jobs again after a pause."`
	Erase  eraseCmd  `cmd:"" help:"Delete a tenant's schedules, jobs, dead letters, records and settings. Safe to repeat."`
}

// ref names a tenant.
type ref struct {
	Queue  string                 `arg:"" help:"Name of the queue."`
	Tenant natsclient.Value       `arg:"" help:"Name of the tenant."`
	Client natsclient.ClientFlags `embed:""`
}

type lsCmd struct {
	Queue  string                 `arg:"" help:"Name of the queue."`
	Limit  int                    `type:"limit" default:"100" placeholder:"N" help:"Show at most this many, or unlimited (default: 100)."`
	Paused bool                   `help:"Only the paused tenants."`
	Client natsclient.ClientFlags `embed:""`
}

type infoCmd struct {
	Ref ref `embed:""`
}

type editCmd struct {
	Ref        ref               `embed:""`
	MaxRunning natsclient.Number `once:"" placeholder:"N" help:"Most jobs that run at once, or unlimited, or default for the queue's --tenant-max-running."`
	Rate       natsclient.Value  `once:"" placeholder:"COUNT/PERIOD" help:"Most deliveries per period, such as 100/1m, or unlimited, or default for the queue's --tenant-rate."`
	Burst      natsclient.Number `once:"" placeholder:"N" help:"Most jobs that start at once under the rate, or default for the queue's --tenant-burst."`
	Weight     natsclient.Number `once:"" placeholder:"N" help:"Share of the workers beside other busy tenants, 1 to 100. The default is 1."`
	MaxJobs    natsclient.Number `once:"" placeholder:"N" help:"Reject publishes while this many jobs are stored, or unlimited, or default for the queue's --tenant-max-jobs."`
	Service    natsclient.Value  `once:"" placeholder:"NAME" help:"Apply --max-running, --rate and --burst to this service instead of the default workers."`
	Reset      bool              `help:"Remove all limits and the weight. A pause stays. With --service, remove only the limits for that service."`
}

type pauseCmd struct {
	Ref ref `embed:""`
}

type resumeCmd struct {
	Ref ref `embed:""`
}

type eraseCmd struct {
	Ref   ref  `embed:""`
	Force bool `short:"f" help:"Do not ask for confirmation."`
}
