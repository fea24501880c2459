package migrate

import (
	"time"

	"github.com/holdfast-mq/holdfast/cmd/holdfast/natsclient"
)

// Options are the flags of "holdfast import".
type Options struct {
	From string `required:"" placeholder:"URL" help:"JetStream server to copy from, or several separated by commas. It is only read."`
	To   string `required:"" placeholder:"URL" help:"Holdfast node to copy to, or several separated by commas."`

	Stream        []string      `placeholder:"NAME" help:"Copy only these streams (default: all of the account). A bucket B is the stream KV_B or OBJ_B."`
	Exclude       []string      `placeholder:"NAME" help:"Do not copy these streams."`
	JobQueue      []string      `placeholder:"NAME" help:"Turn these work queues into job queues, each with the dead-letter stream NAME_DEAD."`
	DryRun        bool          `help:"List what would be copied and what is unsupported, and change nothing."`
	Restart       bool          `help:"Delete unfinished copies of an earlier run instead of resuming them."`
	AllowChanges  bool          `help:"Finish even if the verification fails, as it does while the source is in use. For rehearsals."`
	SkipExhausted bool          `help:"Do not rewind a consumer to deliver again the messages that it gave up after max_deliver."`
	Timeout       time.Duration `default:"10s" help:"How long to wait for a connection and for each reply."`

	Source natsclient.Flags `embed:"" prefix:"from-" envprefix:"HOLDFAST_FROM_" group:"Source"`
	Target natsclient.Flags `embed:"" prefix:"to-" envprefix:"HOLDFAST_TO_" group:"Target"`
}
