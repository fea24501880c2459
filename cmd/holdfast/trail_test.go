package main

import (
	"errors"
	"fmt"
	"strings"
	"testing"

	"github.com/nats-io/nats.go"
	"go.uber.org/zap"
	"go.uber.org/zap/zaptest/observer"

	"github.com/holdfast-mq/holdfast/cmd/holdfast/shell"
	"github.com/holdfast-mq/holdfast/node"
	"github.com/holdfast-mq/holdfast/testenv/poll"
	"github.com/holdfast-mq/holdfast/testenv/testcluster"
)

func TestDestructiveActionsLeaveATrailFromEveryNode(t *testing.T) {
	t.Parallel()
	core, logs := observer.New(zap.InfoLevel)
	users := writeSettings(t, t.TempDir(), "nats.conf", "authorization { user: ada, password: secret }")
	c := testcluster.Start(t, 3, testcluster.Options{Configure: func(cfg *node.Config) {
		cfg.Logger, cfg.NATSConfig = zap.New(core), users
	}})
	for i, step := range []struct{ command, want string }{
		{"queue add Q", "action:edit holdfast.history"},
		{`job add Q a "secret"`, ""},
		{`job add Q b "secret"`, ""},
		{"queue edit Q --max-deliver 3", "action:edit max_deliver:3"},
		{"queue edit Q --subjects Q.>,q.>", `action:edit subjects:["Q.>","q.>"],`},
		{"queue pause Q", "action:pause consumer:workers"},
		{"queue resume Q", "action:resume"},
		{"job cancel Q --all --state ready --force", "action:cancel messages:2"},
		{`job add Q a "secret"`, ""},
		{"queue purge Q --force", "action:purge messages:1"},
		{"tenant pause Q acme", `action:edit tenants.acme:{"paused":true}`},
		{`job add Q a "secret"`, ""},
		{"queue rm Q --force --permanent", "action:delete messages:1"},
	} {
		via := c.Nodes[i%len(c.Nodes)]
		wantRun(t, shell.ExitOK, strings.Fields(step.command+" --user ada --password secret --server "+via.URL()))
		if step.want == "" {
			continue
		}
		trail := func() []observer.LoggedEntry {
			return logs.FilterMessage("destructive action").FilterField(zap.String("stream", "Q")).All()
		}
		poll.For(t, "the line of "+step.command, func() bool { return len(trail()) > 0 })
		lines := trail()
		logs.TakeAll()
		got := fmt.Sprint(lines[0].ContextMap())
		origin := " client:127.0.0.1: claimed_user:ada claimed_name:holdfast client_node:" + via.ID()
		for want := range strings.FieldsSeq(step.want + origin) {
			if len(lines) != 1 || !strings.Contains(got, want) || strings.Contains(got, "secret") {
				t.Errorf("%s: %d lines, want one with %s: %s", step.command, len(lines), want, got)
			}
		}
	}
}

// A client that leaves without its reply has usually gone before its node handles the request.
func TestTheTrailNamesAClientThatHasLeft(t *testing.T) {
	t.Parallel()
	core, logs := observer.New(zap.InfoLevel)
	users := writeSettings(t, t.TempDir(), "nats.conf", "authorization { user: ada, password: secret }")
	c := testcluster.Start(t, 3, testcluster.Options{Configure: func(cfg *node.Config) {
		cfg.Logger, cfg.NATSConfig = zap.New(core), users
	}})
	wantRun(t, shell.ExitOK, strings.Fields("queue add Q --user ada --password secret --server "+c.Nodes[0].URL()))
	for i := range 6 {
		via, name := c.Nodes[i%len(c.Nodes)], fmt.Sprint("script", i)
		client, err := nats.Connect(via.URL(), nats.UserInfo("ada", "secret"), nats.Name(name))
		if err != nil {
			t.Fatal(err)
		}
		address, inbox := client.LocalAddr(), client.NewInbox()
		_, subscribeErr := client.SubscribeSync(inbox)
		publishErr := client.PublishRequest("$JS.API.STREAM.PURGE.Q", inbox, nil)
		client.Close()
		if err := errors.Join(subscribeErr, publishErr); err != nil {
			t.Fatal(err)
		}
		purges := func() []observer.LoggedEntry {
			return logs.FilterMessage("destructive action").FilterField(zap.String("action", "purge")).All()
		}
		poll.For(t, "the line of "+name, func() bool { return len(purges()) > i })
		got := purges()[i].ContextMap()
		if got["client"] != address || got["client_node"] != via.ID() || got["claimed_user"] != "ada" || got["claimed_name"] != name {
			t.Errorf("%s of ada connected from %s to %s, but the line is %v", name, address, via.ID(), got)
		}
	}
}
