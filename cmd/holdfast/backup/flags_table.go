package backup

import (
	"github.com/holdfast-mq/holdfast/cmd/holdfast/operate"
	"github.com/holdfast-mq/holdfast/node/backup"
)

// Cmd is "holdfast backup".
type Cmd struct {
	Client operate.Flags `embed:""`
	File   string        `arg:"" placeholder:"FILE" help:"File to create, or - for standard output. A file appears only when the backup is complete."`
	Keep   *int          `placeholder:"N" help:"FILE is a directory: add a backup that is named by its time, and then keep only the newest N, and the newest of each of the last N other clusters."`
}

// RestoreCmd is "holdfast restore".
type RestoreCmd struct {
	File       string `arg:"" placeholder:"FILE" help:"File that holdfast backup wrote, or - for standard input. The directory of backup --keep stands for its newest backup, unless it has several clusters."`
	DataDir    string `name:"data-dir" env:"HOLDFAST_DATA_DIR" default:"./data" help:"Data directory of the new node; it must be new or empty."`
	NodeID     string `name:"node-id" env:"HOLDFAST_NODE_ID" default:"${hostname}" help:"Permanent name of the new node (default: the host name)."`
	Part       string `placeholder:"K/N" help:"Restore only part K of N. Each of N nodes restores another part of the same backup; together they form one cluster."`
	VerifyOnly bool   `name:"verify-only" help:"Check that the backup is intact and that this release can restore it. Writes nothing."`

	KeepSequences bool `name:"keep-sequences" help:"Continue each stream at the backup's last sequence. Clients that remember a later sequence or revision can then act on the wrong message."`

	part backup.Part
}
