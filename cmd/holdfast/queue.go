package main

import (
	"cmp"
	"context"
	"net/http"
	"os"
	"slices"
	"time"

	"github.com/nats-io/nats.go"

	"github.com/holdfast-mq/holdfast/cmd/holdfast/internal/queue"
	"github.com/holdfast-mq/holdfast/cmd/node"
	"github.com/holdfast-mq/holdfast/replication"
)

// findNodeTimeout bounds each request for the address of the local node.
const findNodeTimeout = 2 * time.Second

// queueProcess returns what "holdfast queue" has from its process.
func queueProcess(env *environment) *queue.Process {
	admin := &operatorFlags{
		Admin:     cmp.Or(trimValue(os.Getenv("HOLDFAST_ADMIN")), "127.0.0.1:"+defaultAdminPort),
		TokenFile: trimValue(os.Getenv("HOLDFAST_ADMIN_TOKEN_FILE")), TLSCA: trimValue(os.Getenv("HOLDFAST_ADMIN_TLS_CA")),
		Timeout: findNodeTimeout,
	}
	p := &queue.Process{
		Context: env.ctx, Signals: env.signals, Stdout: env.stdout, Stderr: env.stderr,
		DefaultURL: nats.DefaultURL, FindNode: admin.clientURL,
	}
	if f, ok := env.stdin.(*os.File); ok && terminal(f) {
		p.Terminal = f
	}
	return p
}

// clientURL asks a node for the address of its NATS clients. Its admin listener stays on loopback in spite of --bind.
func (f *operatorFlags) clientURL(ctx context.Context) (url string, found bool) {
	var groups []struct {
		Server  string
		Members []replication.Member
	}
	var members []node.MemberStatus
	if f.call(ctx, http.MethodGet, f.Admin, "/raft", &groups) != nil || len(groups) == 0 ||
		f.call(ctx, http.MethodGet, f.Admin, "/members", &members) != nil {
		return "", false
	}
	for _, self := range groups[0].Members {
		i := slices.IndexFunc(members, func(m node.MemberStatus) bool { return m.ID == self.Node && m.NATS != "" })
		if self.Server == groups[0].Server && i >= 0 {
			return "nats://" + members[i].NATS, true
		}
	}
	return "", false
}
