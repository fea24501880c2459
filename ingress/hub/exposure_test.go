package hub

import (
	"errors"
	"os"
	"path/filepath"
	"testing"

	"github.com/nats-io/nats.go"
)

func TestSecurityAnonymousClientsAreReported(t *testing.T) {
	t.Parallel()
	for text, want := range map[string]bool{
		"debug: false":                         true,
		"authorization {user: a, password: p}": false,
		"accounts {S {users: [{user: a, password: p}]}}, system_account: S": true,
		"accounts {S {users: [{user: a, password: p}]}}":                    false,
		"authorization {token: t}":                                          false,
		"authorization {users: [{user: a, password: p}]}, no_auth_user: a":  true,
	} {
		path := filepath.Join(t.TempDir(), "nats.conf")
		if err := os.WriteFile(path, []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
		p, err := newPlan(Config{ConfigFile: path})
		if err != nil {
			t.Fatal(err)
		}
		if got := p.acceptsAnonymous(); got != want {
			t.Errorf("%s: %v, want %v", text, got, want)
		}
	}
}

func TestSecurityAPermissionForOneTokenDoesNotCoverDeeperSubjects(t *testing.T) {
	t.Parallel()
	h := start(t, Config{ConfigFile: write(t, "nats.conf", `authorization { users: [
		{user: reader, password: a, permissions: {subscribe: "orders.*"}}, {user: writer, password: b}
	] }`)})
	reader := connect(t, h.ClientURL(), nats.UserInfo("reader", "a"), nats.ErrorHandler(func(*nats.Conn, *nats.Subscription, error) {}))
	writer := connect(t, h.ClientURL(), nats.UserInfo("writer", "b"))
	received := make(chan *nats.Msg, 4)
	_, wide := reader.ChanSubscribe("orders.>", received)
	_, allowed := reader.ChanSubscribe("orders.*", received)
	err := errors.Join(wide, allowed, reader.Flush(), writer.Publish("orders.eu.private", nil), writer.Publish("orders.eu", nil))
	if err != nil {
		t.Fatal(err)
	}
	if first := <-received; first.Subject != "orders.eu" {
		t.Errorf("the user has read %s", first.Subject)
	}
}
