package natsclient

import (
	"time"
)

// Flags are the credentials, TLS settings, domain and inbox prefix of one connection. The libraries read the same variables.
type Flags struct {
	User     string `env:"NATS_USER" placeholder:"NAME" help:"User name."`
	Password string `env:"NATS_PASSWORD" placeholder:"TEXT" help:"Password of the user."`
	Token    string `env:"NATS_TOKEN" placeholder:"TEXT" help:"Authentication token."`
	Creds    string `env:"NATS_CREDS" placeholder:"FILE" help:"Credentials file with a user JWT and seed."`
	NKey     string `name:"nkey" env:"NATS_NKEY" placeholder:"FILE" help:"File with an NKey seed."`
	TLSCA    string `name:"tlsca" env:"NATS_CA" placeholder:"FILE" help:"Certificate authority that signed the server's certificate."`
	TLSCert  string `name:"tlscert" env:"NATS_CERT" placeholder:"FILE" help:"Client certificate."`
	TLSKey   string `name:"tlskey" env:"NATS_KEY" placeholder:"FILE" help:"Private key of the client certificate."`
	TLSFirst bool   `name:"tlsfirst" env:"NATS_TLS_FIRST" help:"Start with the TLS handshake, for a server with handshake_first."`
	Domain   string `name:"js-domain" env:"NATS_JS_DOMAIN" placeholder:"NAME" help:"JetStream domain."`

	InboxPrefix string `env:"NATS_INBOX_PREFIX" default:"_INBOX" placeholder:"SUBJECT" help:"Prefix of the subjects on which jobs and replies arrive (default: _INBOX)."`
}

// ClientFlags are the flags of a command with one connection. The variables are those of the nats CLI.
type ClientFlags struct {
	Server  string        `short:"s" env:"NATS_URL" placeholder:"URL" help:"Server to connect to, or several separated by commas (default: nats://127.0.0.1:4222, else the node on this host)." group:"Connection"`
	Access  Flags         `embed:"" group:"Connection"`
	Timeout time.Duration `default:"10s" help:"How long to wait for the connection and for each reply." group:"Connection"`
	JSON    bool          `name:"json" help:"Print the result as JSON."`
}

// ServiceFlags are the flags of a command that stays connected until a signal.
type ServiceFlags struct {
	Server  string        `short:"s" env:"NATS_URL" placeholder:"URL" help:"Server to connect to, or several separated by commas (default: nats://127.0.0.1:4222, else the node on this host)."`
	Access  Flags         `embed:""`
	Timeout time.Duration `default:"10s" help:"How long to wait for a connection."`
}

// Match are the flags that select jobs or dead letters.
type Match struct {
	Tenant Value  `once:"" placeholder:"NAME" help:"Only this tenant."`
	Labels Labels `name:"label" placeholder:"NAME=VALUE" help:"Only jobs with this label. May be repeated."`
	Key    Value  `once:"" placeholder:"KEY" help:"Only this key."`
	ID     Value  `name:"id" once:"" placeholder:"ID" help:"Only this Holdfast-Id or Nats-Msg-Id."`
	Reason Value  `once:"" placeholder:"REASON" help:"Only if the job ended, or its last attempt failed, for this reason, such as nak or timeout."`
	Error  Value  `once:"" placeholder:"TEXT" help:"Only if the last error contains this text, in any case."`
	Since  Moment `once:"" placeholder:"TIME" help:"Only jobs that ended, or if still stored were published, since then: an age such as 2h, or an RFC 3339 time."`
	Until  Moment `once:"" placeholder:"TIME" help:"Only those before then."`
}
