package backup

import "github.com/holdfast-mq/holdfast/cmd/holdfast/operate"

// QueueCmd is "holdfast queue restore".
type QueueCmd struct {
	Name          string        `arg:"" help:"Name of the queue."`
	File          string        `arg:"" placeholder:"FILE" help:"File that holdfast backup wrote, or - for standard input. The directory of backup --keep stands for its newest backup, unless it has several clusters."`
	Account       string        `placeholder:"NAME" help:"Account of the queue, if several in the backup have one of that name."`
	ReplaceEmpty  bool          `help:"If the queue exists, as when workers have declared it again, take its place once it has no jobs or schedules. Until then, its producers are slowed so that its workers catch up. Its history, its dead letters and the settings of its tenants stay."`
	SkipEnded     bool          `default:"true" negatable:"" help:"Keep the jobs from running again that are done or dead, or whose failure task has run. Turn it off to repeat jobs that were acknowledged without being done."`
	IncludeErased bool          `help:"Undo the erasures since the backup. By default, erased tenants and jobs are omitted."`
	Into          uint16        `placeholder:"PORT" help:"Restore into a temporary node on this machine, which has this admin port, and no token or that of --admin-token-file. The cluster at --admin is only read, and the jobs that it still has are skipped too."`
	KeepSequences bool          `help:"Continue at the backup's last sequence. Clients that remember a later sequence can then act on the wrong job."`
	DryRun        bool          `help:"Verify the backup and show what it has of the queue. Changes nothing. If a node replies, it also lists the jobs that have ended or were erased since."`
	Client        operate.Flags `embed:""`
}
