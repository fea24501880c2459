package operate

import (
	"net/http"
	"time"
)

// Flags select an admin listener, and are its client.
type Flags struct {
	Admin     string        `env:"HOLDFAST_ADMIN" default:"127.0.0.1:8222" help:"Admin address of the node to ask: HOST:PORT, a port or a URL."`
	TokenFile string        `name:"admin-token-file" env:"HOLDFAST_ADMIN_TOKEN_FILE" placeholder:"FILE" help:"File with the node's admin token."`
	TLSCA     string        `name:"admin-tls-ca" env:"HOLDFAST_ADMIN_TLS_CA" placeholder:"FILE" help:"PEM certificates to trust for the admin listener. Implies https."`
	Timeout   time.Duration `default:"60s" help:"How long to wait for the reply."`
	JSON      bool          `name:"json" help:"Print the result as JSON."`

	kept *http.Client // see KeepConnected
}

// StatusCmd is "holdfast cluster status".
type StatusCmd struct {
	Client Flags `embed:""`
	Check  bool  `help:"Exit with code 1 if the node does not serve."`
}

// HealthCmd is "holdfast health".
type HealthCmd struct {
	Route   string        `arg:"" optional:"" default:"readyz" enum:"readyz,caught-up,healthz" help:"Route to ask: readyz (the default), caught-up or healthz."`
	Admin   string        `env:"HOLDFAST_ADMIN_LISTEN,HOLDFAST_HEALTH_LISTEN" default:"127.0.0.1:8222" help:"Admin address of the node, or the health address of a worker."`
	Timeout time.Duration `default:"4s" help:"How long to wait for the reply."`

	ReadyNodes string `env:"HOLDFAST_READY_NODES" placeholder:"NAME" help:"DNS name of the nodes that pass this probe. With it, caught-up also fails on a node that is cut off from them."`
}

// MembersCmd is "holdfast cluster members".
type MembersCmd struct {
	Client Flags `embed:""`
}

// OkToStopCmd is "holdfast cluster ok-to-stop".
type OkToStopCmd struct {
	Client Flags  `embed:""`
	Node   string `arg:"" optional:"" help:"ID of the node (default: the node at --admin)."`
}

// TransferCmd is "holdfast cluster transfer".
type TransferCmd struct {
	Client Flags  `embed:""`
	Group  uint32 `required:"" once:"" help:"Group to transfer; 0 is the metadata group."`
	To     string `placeholder:"NODE" help:"New leader (default: a voter that has caught up)."`
}

// AcceptClockCmd is "holdfast cluster accept-clock".
type AcceptClockCmd struct {
	Client    Flags `embed:""`
	Backwards bool  `help:"Also repair cluster clocks that are ahead: set times and schedules follow the wall clocks again. This cannot be undone."`
}

// RemoveCmd is "holdfast cluster remove".
type RemoveCmd struct {
	Client Flags  `embed:""`
	Node   string `arg:"" help:"ID of the node."`
}

// LeaveCmd is "holdfast leave".
type LeaveCmd struct {
	Client Flags `embed:""`
}
