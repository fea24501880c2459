package gateway

import (
	"github.com/holdfast-mq/holdfast/cmd/holdfast/natsclient"
)

// Command is the command line of "holdfast http". The parser must provide the mapper "size".
type Command struct {
	Listen         string   `env:"HOLDFAST_HTTP_LISTEN" default:"127.0.0.1:8080" placeholder:"HOST:PORT" help:"Address of the API (default: 127.0.0.1:8080). Outside loopback, it needs --https-cert or --allow-plaintext."`
	Cert           string   `name:"https-cert" env:"HOLDFAST_HTTP_CERT" placeholder:"FILE" help:"Certificate for HTTPS. A renewed one is used within 10 s."`
	Key            string   `name:"https-key" env:"HOLDFAST_HTTP_KEY" placeholder:"FILE" help:"Private key of that certificate."`
	AllowPlaintext bool     `env:"HOLDFAST_HTTP_ALLOW_PLAINTEXT" help:"Serve plain HTTP outside loopback, as behind a proxy that ends TLS."`
	AllowHost      []string `env:"HOLDFAST_HTTP_ALLOW_HOST" placeholder:"NAME" help:"Host names by which callers reach the gateway while NATS needs no login. Localhost and IP addresses always work."`
	LinkSecretFile string   `env:"HOLDFAST_LINK_SECRET_FILE" placeholder:"FILE" help:"File with one or two secrets for signed links. The variable HOLDFAST_LINK_SECRET may hold them instead. Without either, links are rejected."`
	MetricsListen  string   `env:"HOLDFAST_HTTP_METRICS_LISTEN" placeholder:"HOST:PORT" help:"Serve /metrics, /healthz and /readyz on this address, without authentication."`

	Limits limits `embed:"" group:"Limits"`

	Connection natsclient.ServiceFlags `embed:"" group:"Connection"`
}

type limits struct {
	MaxBody      int `type:"size" env:"HOLDFAST_HTTP_MAX_BODY" default:"4MiB" help:"Largest request body, up to 32MiB. The server's max_payload also applies."`
	MaxRequests  int `env:"HOLDFAST_HTTP_MAX_REQUESTS" default:"2048" help:"Most requests in progress, not counting followers."`
	MaxFollowers int `env:"HOLDFAST_HTTP_MAX_FOLLOWERS" default:"10000" help:"Most event streams and requests that wait for a job."`
	MaxLogins    int `env:"HOLDFAST_HTTP_MAX_LOGINS" default:"256" help:"Most NATS connections. Each login in use has one."`
}

// embeddedLimits are those of "holdfast dev".
var embeddedLimits = limits{MaxBody: 4 << 20, MaxRequests: 2048, MaxFollowers: 10000, MaxLogins: 256}
