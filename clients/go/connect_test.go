package holdfast

import (
	"bufio"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/nats-io/nats.go"
)

func clearVariables(t *testing.T) {
	for name := range readVariables() {
		t.Setenv(name, "")
	}
}

// A scriptedNetwork lets a test answer each dial. It opens no socket.
type scriptedNetwork struct {
	t       *testing.T
	dials   chan string
	answers chan net.Conn
}

func (n *scriptedNetwork) Dial(_, address string) (net.Conn, error) {
	select {
	case n.dials <- address:
		if c := <-n.answers; c != nil {
			return c, nil
		}
	case <-n.t.Context().Done():
	}
	return nil, errors.New(address + ": connection refused")
}

func newNetwork(t *testing.T) *scriptedNetwork {
	clearVariables(t)
	return &scriptedNetwork{t, make(chan string), make(chan net.Conn)}
}

func (n *scriptedNetwork) options() ClientOption {
	return WithNATSOptions(nats.SetCustomDialer(n), nats.SkipHostLookup(), nats.DontRandomize(), nats.Timeout(time.Minute))
}

func (n *scriptedNetwork) connect(servers string) <-chan *Client {
	connected := make(chan *Client, 1)
	go func() {
		c := must(Connect(servers, n.options(), WithLogger(slog.New(slog.DiscardHandler))))
		n.t.Cleanup(c.Close)
		connected <- c
	}()
	return connected
}

func (n *scriptedNetwork) refuse(address string) {
	n.t.Helper()
	equal(n.t, <-n.dials, address)
	n.answers <- nil
}

// accept answers each ping with pong. It returns the server's end, and a function that waits for a line of the client.
func (n *scriptedNetwork) accept(address, pong string) (server net.Conn, await func(verb string) string) {
	n.t.Helper()
	equal(n.t, <-n.dials, address)
	client, server := net.Pipe()
	n.answers <- client
	lines := make(chan string, 1000)
	go func() {
		defer close(lines)
		_, _ = fmt.Fprint(server, `INFO {"nonce":"n","headers":true,"max_payload":1000,"connect_urls":["announced.test:4222"]}`+"\r\n")
		for input := bufio.NewScanner(server); input.Scan(); {
			if lines <- input.Text(); input.Text() == "PING" {
				_, _ = fmt.Fprint(server, pong+"\r\n")
			}
		}
	}()
	return server, func(verb string) string {
		for line := range lines {
			if rest, found := strings.CutPrefix(line, verb+" "); found {
				return rest
			}
		}
		return "the connection has ended"
	}
}

func TestReconnectsPreferConfiguredServersAndSurviveAnyError(t *testing.T) {
	n := newNetwork(t)
	connected := n.connect("ada:secret@balancer.test")
	server, _ := n.accept("balancer.test:4222", "PONG")
	c := <-connected
	equal(t, c.Health(), nil)
	must(c.conn.Listen("jobs", func(*nats.Msg) {}))
	for _, failure := range []string{"Stale Connection", "Maximum Payload Violation"} {
		must(fmt.Fprintf(server, "-ERR '%s'\r\n", failure))
		n.refuse("balancer.test:4222")
		var await func(string) string
		server, await = n.accept("announced.test:4222", "PONG")
		equal(t, strings.Contains(await("CONNECT"), `"user":"ada","pass":"secret"`), true)
		equal(t, strings.Fields(await("SUB"))[0], "jobs")
	}
	c.Close()
	_, err := numberTask.Enqueue(t.Context(), c, 1)
	wantError(t, err, nats.ErrConnectionClosed, "")
}

func TestCloseEndsAWorkerWithoutAnErrorInTheLog(t *testing.T) {
	n := newNetwork(t)
	connected := n.connect("first.test")
	_, await := n.accept("first.test:4222", "PONG")
	c := <-connected
	var log strings.Builder
	c.logger = slog.New(slog.NewTextHandler(&log, &slog.HandlerOptions{Level: slog.LevelError}))
	stopped := make(chan error)
	go func() { stopped <- c.Work(t.Context(), Worker{}, numberTask.Handle(untilStopped)) }()
	await("PUB")
	c.Close()
	wantError(t, <-stopped, nats.ErrConnectionClosed, "")
	equal(t, log.String(), "")
}

func TestAClientLeavesANodeThatIsCutOff(t *testing.T) {
	n := newNetwork(t)
	connected := n.connect("first.test,second.test")
	server, _ := n.accept("first.test:4222", "PONG")
	c := <-connected
	must(c.conn.Listen("jobs", func(*nats.Msg) {}))
	must(fmt.Fprint(server, `INFO {"ldm":true,"max_payload":1000,"connect_urls":["first.test:4222"]}`+"\r\n"))
	n.refuse("second.test:4222")
	n.refuse("announced.test:4222") // which the node has withdrawn
	equal(t, c.Health(), nil)       // until there is another connection
	_, await := n.accept("first.test:4222", "PONG")
	equal(t, strings.Fields(await("SUB"))[0], "jobs")
}

func TestRefusalsAreNamedAndRetried(t *testing.T) {
	n := newNetwork(t)
	connected := n.connect("ada:secret@a.test:1, b.test:2")
	for range 3 {
		for range 2 { // the second handshake finds the cause
			n.accept("a.test:1", "-ERR 'Authorization Violation'")
		}
		n.refuse("b.test:2")
	}
	c := <-connected
	defer func() {
		wantError(t, c.Work(t.Context(), Worker{}, numberTask.Handle(untilStopped)), ErrPermission, "Violation")
	}()
	equal(t, c.Health(),
		"holdfast: the NATS connection is down: a.test:1: nats: Authorization Violation; b.test:2: connection refused")
}

func TestKeyFileIsReadAtEachConnect(t *testing.T) {
	n, file := newNetwork(t), filepath.Join(t.TempDir(), "seed")
	t.Setenv("NATS_NKEY", file)
	// The seeds consist of the bytes 1 and 2.
	equal(t, os.WriteFile(file, []byte("SUAACAIBAEAQCAIBAEAQCAIBAEAQCAIBAEAQCAIBAEAQCAIBAEAQCAN7EY"), 0o600), nil)
	connected := n.connect("a.test:1")
	server, await := n.accept("a.test:1", "PONG")
	<-connected
	publicKey := func() string { return must(decode[struct{ NKey string }]([]byte(await("CONNECT")))).NKey }
	first := publicKey()
	equal(t, os.WriteFile(file, []byte("SUAAEAQCAIBAEAQCAIBAEAQCAIBAEAQCAIBAEAQCAIBAEAQCAIBAEAT6EE"), 0o600), nil)
	server.Close()
	_, await = n.accept("a.test:1", "PONG")
	if second := publicKey(); first == "" || second == "" || first == second {
		t.Errorf("the public keys are %q and %q", first, second)
	}
}

func TestInvalidSettingsAreNamed(t *testing.T) {
	missing := filepath.Join(t.TempDir(), "missing")
	for name, value := range map[string]string{
		"NATS_PASSWORD": "a", "NATS_CREDS": missing, "NATS_NKEY": missing, "NATS_CA": missing, "NATS_CERT": missing,
		"NATS_KEY": missing, "NATS_TLS_FIRST": "maybe", "NATS_INBOX_PREFIX": "a.>", "NATS_JS_DOMAIN": "a.b",
	} {
		n := newNetwork(t)
		t.Setenv(name, value)
		_, err := Connect("a.test", n.options())
		wantError(t, err, ErrInvalid, name)
	}
	n := newNetwork(t)
	for want, option := range map[string]ClientOption{
		"WithRequestTimeout": WithRequestTimeout(15), "reconnects for ever": WithNATSOptions(nats.MaxReconnects(3)),
	} {
		_, err := Connect("a.test", n.options(), option)
		wantError(t, err, ErrInvalid, want)
	}
	for servers, want := range map[string]string{"ada:secret%@a.test": "malformed", "http://a.test": "scheme", ",": "no URL"} {
		_, err := Connect(servers, n.options())
		wantError(t, err, ErrInvalid, want)
		equal(t, strings.Contains(err.Error(), "secret"), false)
	}
}

func TestVariablesAreReadAsANodeReadsThem(t *testing.T) {
	t.Setenv("NATS_USER", " ann\r\n")
	t.Setenv("NATS_PASSWORD", "\"a b\"\n")
	t.Setenv("NATS_TOKEN", "first\r\nsecond\n")
	t.Setenv("NATS_CREDS", "\n")
	o, err := natsOptions(nil, readVariables())
	equal(t, err, nil)
	equal(t, o.User+","+o.Password+","+o.Token, "ann,a b,first")
}

func TestOptionsComeBeforeVariables(t *testing.T) {
	v := natsVariables{"NATS_USER": "ada", "NATS_INBOX_PREFIX": "_a", "NATS_TLS_FIRST": "1"}
	o := must(natsOptions([]nats.Option{nats.Token("token")}, v))
	equal(t, []any{o.Token, o.User, o.InboxPrefix, o.TLSHandshakeFirst}, "[token  _a true]")
}

func TestOptionsOfABorrowedConnection(t *testing.T) {
	withFake(t, func(t *testing.T, s *fakeServer, _ *Client) {
		_, err := numberTask.Enqueue(t.Context(), newClientOn(s, []ClientOption{WithNATSOptions(nats.Token("a"))}), 1)
		wantError(t, err, ErrInvalid, "is for Connect")
		startWorker(t, newClientOn(s, []ClientOption{WithJSDomain("hub")}), Worker{}, untilStopped)()
		equal(t, s.requests[0].Subject, "$JS.hub.API.JOB.DECLARE.Q")
		equal(t, s.pulls[0].Subject, "$JS.hub.API.CONSUMER.MSG.NEXT.Q.workers")
	})
}
