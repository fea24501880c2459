package hub

import (
	"bytes"
	"crypto/tls"
	"crypto/x509"
	"encoding/pem"
	"errors"
	"fmt"
	"os"
	"strings"
	"testing"

	"github.com/nats-io/nats.go"
	"go.uber.org/zap"
	"go.uber.org/zap/zaptest/observer"

	"github.com/holdfast-mq/holdfast/ingress/ingresstest/testport"
	"github.com/holdfast-mq/holdfast/testenv/poll"
)

func rewrite(t *testing.T, path, text string) {
	t.Helper()
	if err := os.WriteFile(path, []byte(text), 0o600); err != nil {
		t.Fatal(err)
	}
}

func reload(t *testing.T, h *Hub) {
	t.Helper()
	if err := h.Reload(); err != nil {
		t.Fatalf("Reload: %v", err)
	}
}

func canConnect(h *Hub, user, password string) bool {
	nc, err := nats.Connect(h.ClientURL(), nats.UserInfo(user, password), nats.Timeout(testTimeout))
	nc.Close()
	return err == nil
}

func TestReloadAppliesUsersAndKeepsOwnConnections(t *testing.T) {
	t.Parallel()
	path := write(t, "hub.conf", `accounts { A { jetstream: enabled, users: [
		{user: stays, password: p}, {user: goes, password: p}] } }`)
	h := routed(t, "a", Config{ConfigFile: path})
	url, opts := "nats://"+h.ClientAddr(), serviceOptions(t, h, "A")
	own := connect(t, url, append(opts, nats.NoReconnect())...)
	answer(t, own, "x", "hello")
	answer(t, own, "forbidden", "hello")
	stays := connect(t, url, nats.UserInfo("stays", "p"), nats.NoReconnect())
	goes := connect(t, url, nats.UserInfo("goes", "p"), nats.NoReconnect())

	rewrite(t, path, `accounts { A { jetstream: enabled, users: [
		{user: stays, password: p, permissions: {publish: {deny: forbidden}}}, {user: new, password: p}] } }`)
	reload(t, h)
	poll.Within(t, testTimeout, "the removed user is disconnected", goes.IsClosed)
	if got := request(stays, "x"); got != "hello" {
		t.Errorf("request to our own connection: %q", got)
	}
	if err := stays.Publish("forbidden", nil); err != nil {
		t.Fatal(err)
	}
	poll.Within(t, testTimeout, "the new permission applies", func() bool { return errors.Is(stays.LastError(), nats.ErrPermissionViolation) })
	if got := leafAccount(t, h, "A"); got != "A" {
		t.Errorf("link after a reload: %q", got)
	}
	if got := jsImports(t, h, "A"); len(got) != 0 {
		t.Errorf("A imports %q", got)
	}

	rewrite(t, path, `accounts {`)
	if err := h.Reload(); !errors.Is(err, ErrConfig) || !strings.Contains(err.Error(), path) {
		t.Errorf("invalid file: %v", err)
	}
	setRoutes(t, h, testport.Reserve(t))
	if !canConnect(h, "new", "p") || canConnect(h, "goes", "p") {
		t.Error("an invalid file and a route change did not keep the last valid users")
	}
}

func TestReloadRenewsCertificates(t *testing.T) {
	t.Parallel()
	cert, key := certFiles(t, x509.ExtKeyUsageServerAuth)
	h := start(t, Config{ConfigFile: write(t, "hub.conf", fmt.Sprintf(`tls { cert_file: %q, key_file: %q }`, cert, key))})
	insecure := nats.Secure(&tls.Config{InsecureSkipVerify: true})
	old := connect(t, h.ClientURL(), insecure, nats.NoReconnect())

	newCert, newKey := certFiles(t, x509.ExtKeyUsageServerAuth)
	text, err := os.ReadFile(newCert)
	err = errors.Join(err, os.Rename(newCert, cert))
	if err != nil {
		t.Fatal(err)
	}
	if err := h.Reload(); !errors.Is(err, ErrConfig) {
		t.Errorf("a certificate without its key: %v", err)
	}
	if err := os.Rename(newKey, key); err != nil {
		t.Fatal(err)
	}
	reload(t, h)
	state, err := connect(t, h.ClientURL(), insecure).TLSConnectionState()
	if want, _ := pem.Decode(text); err != nil || !bytes.Equal(state.PeerCertificates[0].Raw, want.Bytes) {
		t.Errorf("a new client does not get the new certificate (%v)", err)
	}
	if err := old.FlushTimeout(testTimeout); err != nil {
		t.Errorf("the old client: %v", err)
	}
}

func TestReloadNamesWhatNeedsARestart(t *testing.T) {
	t.Parallel()
	const (
		a  = `A { users: [{user: a, password: p}] }`
		b  = `B { users: [{user: b, password: p}] }`
		ab = "accounts {" + a + "\n" + b + "}\n"
	)
	path := write(t, "hub.conf", ab)
	h := start(t, Config{ConfigFile: path})
	service(t, h, "A")
	connect(t, h.ClientURL(), nats.UserInfo("a", "p"))
	connect(t, h.ClientURL(), nats.UserInfo("a", "p"))
	for want, text := range map[string]string{
		`account "C" was added`:          "accounts {" + a + "\n" + b + "\nC {} }",
		`account "B" was removed`:        "accounts {" + a + "}",
		`account "B" changed`:            "accounts {" + a + "\nB { jetstream: enabled } }",
		`max_connections of account "A"`: "accounts {" + b + "\nA { limits { max_connections: 1 } } }",
		"max_connections is below":       ab + "max_connections: 1",
		"authorization":                  "",
		"max_payload":                    ab + "max_payload: 4096",
		"jetstream":                      ab + "jetstream { domain: d }",
		"cluster.name":                   ab + "cluster { name: other }",
		"HTTPPort":                       ab + "http_port: 8222",
		"Websocket":                      ab + `websocket { authorization { token: hunter2 } }`,
	} {
		rewrite(t, path, text)
		err := h.Reload()
		if strings.Contains(fmt.Sprint(err), "hunter2") {
			t.Errorf("the error shows a password: %v", err)
		}
		if !errors.Is(err, ErrConfig) || !strings.Contains(err.Error(), want) || !strings.Contains(err.Error(), "restart the node") {
			t.Errorf("%s: %v", want, err)
		}
	}
	if !canConnect(h, "b", "p") {
		t.Error("the old settings did not stay")
	}
}

func TestReloadKeepsTheLogger(t *testing.T) {
	t.Parallel()
	core, logs := observer.New(zap.DebugLevel)
	path := write(t, "hub.conf", "debug: false")
	h := start(t, Config{ConfigFile: path, Log: zap.New(core)})
	rewrite(t, path, "debug: true")
	reload(t, h)
	connect(t, h.ClientURL())
	if logs.FilterMessageSnippet("Client connection created").Len() == 0 {
		t.Error("debug lines do not reach the logger after a reload")
	}
}
