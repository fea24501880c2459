package outbox

import (
	"github.com/alecthomas/kong"

	"github.com/holdfast-mq/holdfast/cmd/holdfast/natsclient"
)

// Command is the command line of "holdfast outbox".
type Command struct {
	Postgres natsclient.Value `env:"HOLDFAST_POSTGRES" placeholder:"URL" help:"Database to read, such as postgres://app@db/shop. PGPASSWORD and ~/.pgpass work as for psql."`
	Table    natsclient.Value `default:"holdfast_outbox" placeholder:"NAME" help:"Table to read, as NAME or SCHEMA.NAME. Case matters (default: holdfast_outbox)."`
	Schema   bool             `help:"Print the SQL that creates the table, and exit."`
	Listen   natsclient.Value `env:"HOLDFAST_OUTBOX_LISTEN" placeholder:"HOST:PORT" help:"Serve /healthz and /metrics on this address, without authentication."`
	Stray    stray            `arg:"" optional:"" hidden:""`

	Connection natsclient.ServiceFlags `embed:"" group:"Connection"`
}

// stray takes unexpected arguments. The parser would print them, and they may be parts of a connection string.
type stray bool

// Decode implements kong.MapperValue.
func (s *stray) Decode(ctx *kong.DecodeContext) error {
	ctx.Scan.PopWhile(kong.Token.IsValue)
	*s = true
	return nil
}

// Help returns the details for --help.
func (*Command) Help() string {
	return `An application inserts a row with a subject, headers and a payload in its own transaction. Text and JSON go into the column "payload_text", and bytes into "payload". This command publishes each committed row once, and deletes it. An invalid row stays, with the reason in its column "error". Several relays may run; one works, and the others stand by.

    holdfast outbox --schema | psql shop
    holdfast outbox --postgres postgres://app@db/shop`
}
