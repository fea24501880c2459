package hub

import (
	"bufio"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/nats-io/nats.go"
	"go.uber.org/goleak"
	"go.uber.org/zap/zaptest"
)

func TestMain(m *testing.M) { goleak.VerifyTestMain(m) }

const testTimeout = 10 * time.Second

// start runs a hub until the test ends. Unset addresses are loopback with an ephemeral port, unless the
// file at cfg.ConfigFile decides.
func start(t *testing.T, cfg Config) *Hub {
	t.Helper()
	if cfg.Listen == "" {
		cfg.Listen = "127.0.0.1:0"
	}
	if cfg.Log == nil {
		cfg.Log = quietLog(t)
	}
	h, err := Start(t.Context(), cfg)
	if err != nil {
		t.Fatalf("Start: %v", err)
	}
	t.Cleanup(h.Stop)
	return h
}

func write(t *testing.T, name, text string) string {
	t.Helper()
	path := filepath.Join(t.TempDir(), name)
	if err := os.WriteFile(path, []byte(text), 0o600); err != nil {
		t.Fatal(err)
	}
	return path
}

// writeBeside writes a file into the directory of another one.
func writeBeside(path, name, text string) error {
	return os.WriteFile(filepath.Join(filepath.Dir(path), name), []byte(text), 0o600)
}

func connect(t *testing.T, url string, opts ...nats.Option) *nats.Conn {
	t.Helper()
	nc, err := nats.Connect(url, append([]nats.Option{nats.Timeout(testTimeout)}, opts...)...)
	if err != nil {
		t.Fatalf("connect %s: %v", url, err)
	}
	t.Cleanup(nc.Close)
	return nc
}

// serviceOptions returns the options with which nats.go connects through Hub.Client.
func serviceOptions(t *testing.T, h *Hub, account string) []nats.Option {
	t.Helper()
	access, err := h.Client(account)
	if err != nil {
		t.Fatal(err)
	}
	return []nats.Option{nats.UserInfo(access.User, access.Password), nats.InProcessServer(serviceDialer(access.Dial))}
}

type serviceDialer func(context.Context) (net.Conn, error)

func (dial serviceDialer) InProcessConn() (net.Conn, error) { return dial(context.Background()) }

// service connects as our service does.
func service(t *testing.T, h *Hub, account string) *nats.Conn {
	t.Helper()
	return connect(t, "nats://"+h.ClientAddr(), serviceOptions(t, h, account)...)
}

// answer subscribes nc to subject and replies text to each request.
func answer(t *testing.T, nc *nats.Conn, subject, text string) {
	t.Helper()
	if _, err := nc.Subscribe(subject, func(m *nats.Msg) { _ = m.Respond([]byte(text)) }); err != nil {
		t.Fatal(err)
	}
	if err := nc.FlushTimeout(testTimeout); err != nil {
		t.Fatal(err)
	}
}

// request asks and returns the answer, or the error's text.
func request(nc *nats.Conn, subject string) string {
	m, err := nc.Request(subject, nil, testTimeout)
	if err != nil {
		return err.Error()
	}
	return string(m.Data)
}

// leafHello connects a leafnode and returns the account the hub bound it to, or the hub's refusal.
func leafHello(t *testing.T, a LeafAccess) string {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), testTimeout)
	defer cancel()
	conn, err := a.Dial(ctx)
	if err != nil {
		return err.Error()
	}
	defer conn.Close()
	return leafHelloOn(t, conn, a.User, a.Password)
}

func leafHelloOn(t *testing.T, conn net.Conn, user, password string) string {
	t.Helper()
	if err := conn.SetDeadline(time.Now().Add(testTimeout)); err != nil {
		t.Fatal(err)
	}
	hello, err := json.Marshal(map[string]any{
		"version": "2.15.3", "name": "test", "server_id": "test", "headers": true, "protocol": 1,
		"user": user, "pass": password,
	})
	if err != nil {
		t.Fatal(err)
	}
	r := bufio.NewReader(conn)
	if line, err := r.ReadString('\n'); err != nil || !strings.HasPrefix(line, "INFO ") {
		return fmt.Sprintf("no INFO: %q %v", line, err)
	}
	if _, err := fmt.Fprintf(conn, "CONNECT %s\r\nPING\r\n", hello); err != nil {
		return err.Error()
	}
	account := ""
	for {
		line, err := r.ReadString('\n')
		if err != nil {
			return err.Error()
		}
		op, arg, _ := strings.Cut(strings.TrimSpace(line), " ")
		switch op {
		case "INFO":
			var info struct {
				RemoteAccount string `json:"remote_account"`
			}
			if err := json.Unmarshal([]byte(arg), &info); err != nil {
				t.Fatal(err)
			}
			if info.RemoteAccount != "" { // later ones, of changed routes, do not name it
				account = info.RemoteAccount
			}
		case "PONG":
			return account
		case "-ERR":
			return arg
		}
	}
}

func leafAccount(t *testing.T, h *Hub, account string) string {
	t.Helper()
	a, err := h.Leaf(account)
	if err != nil {
		t.Fatal(err)
	}
	return leafHello(t, a)
}

func startError(t *testing.T, cfg Config) error {
	t.Helper()
	if cfg.Log == nil {
		cfg.Log = zaptest.NewLogger(t)
	}
	h, err := Start(t.Context(), cfg)
	if err == nil {
		h.Stop()
		t.Fatal("Start succeeded")
	}
	if !errors.Is(err, ErrConfig) && !errors.Is(err, ErrStart) {
		t.Errorf("error is neither ErrConfig nor ErrStart: %v", err)
	}
	return err
}
