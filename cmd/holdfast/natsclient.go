package main

import (
	"cmp"
	"os"
	"time"

	"github.com/nats-io/nats.go"

	"github.com/holdfast-mq/holdfast/cmd/holdfast/natsclient"
	"github.com/holdfast-mq/holdfast/cmd/holdfast/operate"
	"github.com/holdfast-mq/holdfast/cmd/holdfast/shell"
)

// findNodeTimeout bounds each request for the address of the local node.
const findNodeTimeout = 2 * time.Second

// clientProcess returns the process of the commands that are NATS clients.
func clientProcess(env *shell.Env) *natsclient.Process {
	admin := &operate.Flags{
		Admin:     cmp.Or(trimValue(os.Getenv("HOLDFAST_ADMIN")), "127.0.0.1:"+operate.DefaultPort),
		TokenFile: trimValue(os.Getenv("HOLDFAST_ADMIN_TOKEN_FILE")), TLSCA: trimValue(os.Getenv("HOLDFAST_ADMIN_TLS_CA")),
		Timeout: findNodeTimeout,
	}
	p := &natsclient.Process{
		Env: env, DefaultURL: nats.DefaultURL, FindNode: admin.ClientURL,
	}
	if f, ok := env.Stdin.(*os.File); ok && shell.IsTerminal(f) {
		p.Terminal = f
	}
	return p
}
