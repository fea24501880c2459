package backup

import "github.com/holdfast-mq/holdfast/cmd/holdfast/operate"

// QueueCmd is "holdfast queue restore".
type QueueCmd struct {
	Name          string        `arg:"" help:"Name of the queue."`
	File          string        `arg:"" placeholder:"FILE" help:"File that holdfast backup wrote, or - for standard input. The directory of backup --keep stands for its newest backup, unless it has several clusters."`
	Account       string        `placeholder:"NAME" help:"Account of the queue, if several in the backup have one of that name."`
	ReplaceEmpty  bool          `help:"If the queue exists, as when workers have declared it again, take its place once it has no jobs or schedules. Until then, its producers are slowed so that its workers catch up. Its history, its dead letters and the settings of its tenants stay."`
	SkipEnded     bool          `default:"true" negatable:"" help:"Reject a backup of this cluster that has jobs or schedules. With --no-skip-ended, they all run, also those that have ended since."`
	IncludeErased bool          `help:"Undo the erasures since the backup. By default, erased tenants and jobs are omitted."`
	KeepSequences bool          `help:"Continue at the backup's last sequence. Clients that remember a later sequence can then act on the wrong job."`
	DryRun        bool          `help:"Verify the backup and show what it has of the queue. Changes nothing. If a node replies, it also lists the jobs that were erased since."`
	Client        operate.Flags `embed:""`
}
