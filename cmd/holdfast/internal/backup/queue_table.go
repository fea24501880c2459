package backup

import "github.com/holdfast-mq/holdfast/cmd/holdfast/internal/operate"

// QueueCmd is "holdfast queue restore".
type QueueCmd struct {
	Name          string        `arg:"" help:"Name of the queue."`
	File          string        `arg:"" placeholder:"FILE" help:"File that holdfast backup wrote, or - for standard input. The directory of backup --keep stands for its newest backup."`
	Account       string        `placeholder:"NAME" help:"Account of the queue, if several in the backup have one of that name."`
	ReplaceEmpty  bool          `help:"If the queue exists, as when workers have declared it again, take its place once it has no jobs, schedules or dead letters. Its settings and history are dropped."`
	KeepSequences bool          `help:"Continue at the backup's last sequence. Clients that remember a later sequence can then act on the wrong job."`
	DryRun        bool          `help:"Verify the backup and show what it has of the queue. Contacts no node."`
	Client        operate.Flags `embed:""`
}
