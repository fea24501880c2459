package main

import (
	"errors"
	"fmt"
	"io"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/nats-io/nats.go"

	"github.com/holdfast-mq/holdfast/cmd/holdfast/shell"
	"github.com/holdfast-mq/holdfast/testenv"
	"github.com/holdfast-mq/holdfast/testenv/poll"
)

// limitedNode is a process that may open 256 files.
type limitedNode struct {
	queueTest

	client, admin, logFile string
}

func startLimitedNode(t *testing.T, flags ...string) limitedNode {
	t.Helper()
	dir, ports := t.TempDir(), testenv.NewPorts(t)
	client, clientErr := ports.Address()
	admin, adminErr := ports.Address()
	n := limitedNode{queueTest{t: t}, client, admin, filepath.Join(dir, "log")}
	n.must(errors.Join(clientErr, adminErr))
	cmd := exec.CommandContext(t.Context(), "sh", append([]string{
		"-c", `ulimit -n 256 && exec "$@" >"$0" 2>&1`, n.logFile, os.Args[0], "serve", "--node-id=n1",
		"--data-dir", filepath.Join(dir, "data"), "--listen", client, "--admin-listen", admin,
		"--raft-listen=127.0.0.1:0", "--serf-listen=127.0.0.1:0", "--route-listen=127.0.0.1:0",
	}, flags...)...)
	cmd.Env = []string{}
	n.must(cmd.Start())
	t.Cleanup(func() { _ = cmd.Wait() })
	n.awaitLog(" is ready.\n")
	return n
}

// awaitLog returns the log once it contains text.
func (n limitedNode) awaitLog(text string) string {
	n.t.Helper()
	var log []byte
	poll.Until(n.t, func() string {
		log, _ = os.ReadFile(n.logFile)
		if strings.Contains(string(log), text) {
			return ""
		}
		return fmt.Sprintf("no %q in:\n%s", text, log)
	})
	return string(log)
}

func TestLeakedConnectionsAreRejectedBeforeDescriptorsRunOut(t *testing.T) {
	t.Parallel()
	n := startLimitedNode(t)
	var leaked []*nats.Conn
	for range 300 {
		if nc, err := nats.Connect(n.client, nats.Timeout(time.Minute), nats.NoReconnect()); err == nil {
			leaked = append(leaked, nc)
			t.Cleanup(nc.Close)
		}
	}
	if len(leaked) < 64 || len(leaked) > 192 {
		t.Fatalf("%d clients were admitted", len(leaked))
	}
	n.awaitLog("few file descriptors are left")
	if code, _, stderr := try(t, "cluster", "members", "--admin", n.admin); code != shell.ExitOK {
		t.Errorf("the admin listener: %s", stderr)
	}
	reply, err := leaked[0].Request("$JS.API.JOB.DECLARE.Q", nil, time.Minute)
	if n.must(err); !strings.Contains(string(reply.Data), `"created":true`) {
		t.Errorf("a connected client got %s", reply.Data)
	}
	for _, nc := range leaked {
		nc.Close()
	}
	poll.For(t, "a client is admitted again", func() bool {
		nc, err := nats.Connect(n.client)
		nc.Close()
		return err == nil
	})
}

func TestHealthChecksOnTLSPortsAreNotLogged(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	cert, key := writeCertificate(t, dir)
	config := writeSettings(t, dir, "nats.conf", fmt.Sprintf("tls { cert_file: %q, key_file: %q }", cert, key))
	n := startLimitedNode(t, "--nats-config", config, "--admin-tls-cert", cert, "--admin-tls-key", key)
	for _, address := range []string{n.client, n.admin} {
		to, err := net.ResolveTCPAddr("tcp", address)
		n.must(err)
		conn, err := net.DialTCP("tcp", nil, to)
		n.must(err)
		n.must(conn.CloseWrite())
		_, err = io.Copy(io.Discard, conn) // a line would be logged before the node closes its side
		n.must(errors.Join(err, conn.Close()))
	}
	if log := n.awaitLog(""); strings.Contains(log, "handshake") {
		t.Error(log)
	}
}
