package hub

import (
	"errors"
	"fmt"
	"os"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/nats-io/nats.go"
	"go.uber.org/zap"

	"github.com/holdfast-mq/holdfast/testenv/poll"
)

func fixedToken() ([]string, error) { return []string{"the-token"}, nil }

func TestSettingsThatAdmitStrangersAreRejected(t *testing.T) {
	t.Parallel()
	cert, key := certFiles(t)
	verify := fmt.Sprintf("tls { cert_file: %q, key_file: %q, ca_file: %[1]q, verify: true }\n", cert, key)
	const (
		accepted = "accepted"
		user     = "authorization { users: [{user: a, password: p}] }\n"
		system   = "accounts { S { users: [{user: s, password: p}] } }, system_account: S\n"
		remote   = `leafnodes { remotes: [{ url: "nats://127.0.0.1:1" }] }`
	)
	for _, c := range []struct{ text, want string }{
		{"debug: false", accepted},
		{"port: 4333", ""},
		{`listen: "[::]:4333"`, ""},
		{system + "port: 4333", ""},
		{user + "port: 4333", accepted},
		{verify + "port: 4333", accepted},
		{user + "port: 4333, no_auth_user: a", ""},
		{"websocket { port: 1, no_tls: true }", "websocket"},
		{`websocket { listen: "127.0.0.1:1", no_tls: true }`, accepted},
		{user + "websocket { port: 1, no_tls: true }", accepted},
		{"websocket { port: 1, no_tls: true, authorization { token: t } }", accepted},
		{user + `websocket { listen: "127.0.0.1:1", no_tls: true, no_auth_user: a }`, "websocket"},
		{"leafnodes { port: 1 }", "leafnodes"},
		{verify + `leafnodes { listen: "127.0.0.1:1" }`, "leafnodes"},
		{user + "leafnodes { port: 1 }", accepted},
		{"leafnodes { port: 1, authorization { user: a, password: p } }", accepted},
		{"leafnodes { port: 1, " + verify + "}", accepted},
		{system + user + "gateway { name: g, port: 1 }", "gateway"},
		{system + "gateway { name: g, port: 1, authorization { user: a, password: p } }", accepted},
		{remote, "leafnodes.remotes"},
		{system + remote, "leafnodes.remotes"},
		{"jetstream { domain: edge }\n" + remote, "leafnodes.remotes"},
		{user + remote, accepted},
	} {
		text, want := c.text, c.want
		cfg := Config{ConfigFile: write(t, "nats.conf", text), RequireLogins: true, Log: zap.NewNop()}
		err := Check(cfg)
		open, rejected := errors.AsType[*OpenError](err)
		switch {
		case want == accepted && err == nil:
		case !rejected || open.Key != want:
			t.Errorf("%s: got %v, want %q", text, err, want)
		case !strings.Contains(open.Remedy, "require a login") || !strings.Contains(open.Remedy, "--allow-anonymous"):
			t.Errorf("%s: the remedy is %q", text, open.Remedy)
		}
		cfg.RequireLogins = false
		if err := Check(cfg); err != nil {
			t.Errorf("%s, with anonymous clients allowed: %v", text, err)
		}
	}
}

func TestAReloadCannotOpenAListener(t *testing.T) {
	t.Parallel()
	const text = `accounts { S { users: [{user: s, password: p}] } }, system_account: S
		leafnodes { remotes: [{ url: "nats://127.0.0.1:1" }] }` + "\n"
	path := write(t, "nats.conf", text+"authorization { users: [{user: a, password: p}] }")
	h := start(t, Config{ConfigFile: path, RequireLogins: true})
	if err := os.WriteFile(path, []byte(text), 0o600); err != nil {
		t.Fatal(err)
	}
	if _, rejected := errors.AsType[*OpenError](h.Reload()); !rejected || h.AcceptsAnonymous() {
		t.Error("the reload has removed the login")
	}
}

func TestClientsLogInWithTheToken(t *testing.T) {
	t.Parallel()
	for _, text := range []string{"max_payload: 2MB", "accounts { S { users: [{user: s, password: p}] } }, system_account: S"} {
		var token atomic.Value
		token.Store("first")
		h := start(t, Config{ConfigFile: write(t, "nats.conf", text), ClientTokens: func() ([]string, error) {
			return strings.Fields(fmt.Sprint(token.Load())), nil
		}})
		answer(t, service(t, h, globalAccount), "ask", "ours")
		old := connect(t, h.ClientURL(), nats.Token("first"), nats.NoReconnect(), nats.ErrorHandler(ignoreErrors))
		reload := func(tokens string) {
			token.Store(tokens)
			if err := h.Reload(); err != nil {
				t.Fatal(err)
			}
		}
		reload("first second")
		renewed := connect(t, h.ClientURL(), nats.Token("second"), nats.NoReconnect())
		reload("second first")
		for _, wrong := range []string{"", "third", "second" + tokenSeparator + "first"} {
			wantRejected(t, h, nats.Token(wrong))
		}
		if got := request(old, "ask"); got != "ours" {
			t.Errorf("%s: during the rotation, a client with the old token got %q", text, got)
		}
		reload("second")
		poll.For(t, "the client with the old token to be disconnected", old.IsClosed)
		wantRejected(t, h, nats.Token("first"))
		if got := request(renewed, "ask"); got != "ours" {
			t.Errorf("%s: a client with the new token got %q", text, got)
		}
	}
}

func wantRejected(t *testing.T, h *Hub, login nats.Option) {
	t.Helper()
	nc, err := nats.Connect(h.ClientURL(), login)
	nc.Close()
	if !errors.Is(err, nats.ErrAuthorization) {
		t.Errorf("a client with a wrong login got %v", err)
	}
}

func TestSystemUsersLogInBesideTheToken(t *testing.T) {
	t.Parallel()
	const text = "accounts { S { users: [{user: s, password: %s}] } }, system_account: S"
	path := write(t, "nats.conf", fmt.Sprintf(text, "old"))
	h := start(t, Config{ConfigFile: path, ClientTokens: fixedToken})
	old := connect(t, h.ClientURL(), nats.UserInfo("s", "old"), nats.NoReconnect(), nats.ErrorHandler(ignoreErrors))
	if err := errors.Join(os.WriteFile(path, fmt.Appendf(nil, text, "new"), 0o600), h.Reload()); err != nil {
		t.Fatal(err)
	}
	poll.For(t, "the client with the old password to be disconnected", old.IsClosed)
	wantRejected(t, h, nats.UserInfo("s", "old"))
	if got := request(connect(t, h.ClientURL(), nats.UserInfo("s", "new")), "$SYS.REQ.SERVER.PING"); !strings.Contains(got, "statsz") {
		t.Errorf("the system user got %q", got)
	}
}

func ignoreErrors(*nats.Conn, *nats.Subscription, error) {}

func TestATokenBesideTheLoginsOfTheFileIsRejected(t *testing.T) {
	t.Parallel()
	for _, text := range []string{
		"authorization { token: other }", "authorization { user: a, password: p }",
		"accounts { A { jetstream: enabled, users: [{user: a, password: p}] } }",
	} {
		err := Check(Config{ConfigFile: write(t, "nats.conf", text), ClientTokens: fixedToken, Log: zap.NewNop()})
		if !errors.Is(err, ErrConfig) || !strings.Contains(err.Error(), "HOLDFAST_CLIENT_TOKEN") {
			t.Errorf("%s: %v", text, err)
		}
	}
}
