package main

import (
	"fmt"
	"net"
	"os"
	"strings"
	"testing"
	"time"

	testprocess "github.com/holdfast-mq/holdfast/testenv/process"
)

// startUnit starts a node as systemd does. The result waits for a notification with a text, and returns all of it.
func startUnit(t *testing.T, n *testprocess.Node) func(text string) string {
	name := fmt.Sprintf("@holdfast-test-%d-%s-%d", os.Getpid(), n.ID, n.PID())
	socket, err := net.ListenUnixgram("unixgram", &net.UnixAddr{Name: name})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { socket.Close() })
	n.Env = []string{"NOTIFY_SOCKET=" + name}
	if err := n.Start(); err != nil {
		t.Fatal(err)
	}
	return func(text string) string {
		t.Helper()
		_ = socket.SetReadDeadline(time.Now().Add(2 * time.Minute))
		for buffer := make([]byte, 4096); ; {
			size, err := socket.Read(buffer)
			if err != nil {
				t.Fatalf("%s did not send %q: %v\n%s", n.ID, text, err, n.Events(20))
			}
			if message := string(buffer[:size]); strings.Contains(message, text) {
				return message
			}
		}
	}
}

func TestSystemdStartWaitsForReadinessButNotForPeers(t *testing.T) {
	t.Parallel()
	c, err := testprocess.New(testprocess.Config{
		Bin: os.Args[0], Dir: t.TempDir(), Nodes: 3, Args: []string{"--elect-after=2s", "--disk-ballast=0"},
	})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(c.Close)
	wantStart := func(n *testprocess.Node, status string) func(string) string {
		t.Helper()
		if err := n.Stop(); err != nil {
			t.Fatal(err)
		}
		await := startUnit(t, n)
		if message := await("READY=1"); !strings.Contains(message, status) {
			t.Fatalf("%s completed its start with %q, want %q", n.ID, message, status)
		}
		return await
	}
	first := wantStart(c.Nodes[0], "1 of 3 nodes")
	for _, await := range []func(string) string{first, startUnit(t, c.Nodes[1]), startUnit(t, c.Nodes[2])} {
		await("STATUS=Ready")
	}
	wantStart(c.Nodes[1], "STATUS=Ready")
	if err := c.KillAll(); err != nil {
		t.Fatal(err)
	}
	wantStart(c.Nodes[0], "cannot reach n2, n3")
}
