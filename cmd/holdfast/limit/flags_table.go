package limit

import "github.com/holdfast-mq/holdfast/cmd/holdfast/natsclient"

// Command is the command line below "holdfast limit". It needs the same parser as queue.Command.
type Command struct {
	Ls     lsCmd     `cmd:"" aliases:"list" help:"List the limits of a queue, or the values of one limit with the busiest first."`
	Edit   editCmd   `cmd:"" help:"Create or change a limit, or give one value its own settings. Those that no flag names stay."`
	Rm     rmCmd     `cmd:"" aliases:"remove" help:"Remove a limit with all its settings, or the settings of one value."`
	Pause  pauseCmd  `cmd:"" help:"Stop delivering the jobs of a limit or of one value. Running jobs and publishing continue."`
	Resume resumeCmd `cmd:"" help:"Deliver the jobs of a limit or of one value again, after a pause or a hold."`
}

// ref names a limit, or one of its values.
type ref struct {
	Queue  string                 `arg:"" help:"Name of the queue."`
	Name   natsclient.Value       `arg:"" help:"Name of the limit."`
	Value  *string                `arg:"" optional:"" help:"One value of the limit's label. An empty one stands for the jobs without the label."`
	Client natsclient.ClientFlags `embed:""`
}

type lsCmd struct {
	Queue  string                 `arg:"" help:"Name of the queue."`
	Name   string                 `arg:"" optional:"" help:"List the values of this limit that have settings, a hold, or running or waiting jobs."`
	Value  *string                `arg:"" optional:"" help:"Show only this value."`
	Limit  int                    `type:"limit" default:"100" placeholder:"N" help:"Show at most this many values, or unlimited (default: 100)."`
	Client natsclient.ClientFlags `embed:""`
}

type editCmd struct {
	Ref        ref               `embed:""`
	Task       []string          `sep:"none" placeholder:"NAME" help:"A task that the limit covers. Repeat it for several, which replace the earlier ones."`
	By         *string           `placeholder:"LABEL" help:"Give each value of this label its own allowance, or with an empty name all jobs one. A change removes the values' settings."`
	MaxRunning natsclient.Number `once:"" placeholder:"N" help:"Most jobs of a value that run at once, or unlimited, or for one value default."`
	Rate       natsclient.Value  `once:"" placeholder:"COUNT/PERIOD" help:"Most deliveries of a value per period, such as 100/1m, or unlimited, or for one value default."`
	Burst      natsclient.Number `once:"" placeholder:"N" help:"Most jobs of a value that start at once under the rate, or default."`
}

type rmCmd struct {
	Ref ref `embed:""`
}

type pauseCmd struct {
	Ref ref `embed:""`
}

type resumeCmd struct {
	Ref ref `embed:""`
}
