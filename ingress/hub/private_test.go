package hub

import (
	"bufio"
	"encoding/json"
	"io"
	"net"
	"strings"
	"testing"
	"time"

	"github.com/holdfast-mq/holdfast/testenv/poll"
)

// These tests check the effect of the fields that private.go writes, so they fail if nats-server keeps a field but no
// longer uses it. Each compares an exempt connection with an ordinary one.

// rawPeer speaks the NATS protocol line by line, and never replies to a ping.
type rawPeer struct {
	conn net.Conn
	in   *bufio.Reader
	id   uint64
}

func newRawPeer(t *testing.T, conn net.Conn) *rawPeer {
	t.Helper()
	t.Cleanup(func() { conn.Close() })
	if err := conn.SetDeadline(time.Now().Add(time.Minute)); err != nil {
		t.Fatal(err)
	}
	return &rawPeer{conn: conn, in: bufio.NewReader(conn)}
}

// send ignores errors: the next await reports a closed connection.
func (p *rawPeer) send(lines ...string) {
	_, _ = io.WriteString(p.conn, strings.Join(lines, "\r\n")+"\r\n")
}

// await returns the rest of the next line that begins with prefix.
func (p *rawPeer) await(prefix string) (string, error) {
	for {
		line, err := p.in.ReadString('\n')
		if rest, ok := strings.CutPrefix(line, prefix); ok || err != nil {
			return rest, err
		}
	}
}

// rawClient connects through a pipe without a buffer, so the server's write blocks until the client reads.
func rawClient(t *testing.T, h *Hub) *rawPeer {
	t.Helper()
	conn, err := h.srv.InProcessConn()
	if err != nil {
		t.Fatal(err)
	}
	p := newRawPeer(t, conn)
	var info struct {
		ID uint64 `json:"client_id"`
	}
	if line, err := p.await("INFO "); err != nil || json.Unmarshal([]byte(line), &info) != nil {
		t.Fatalf("INFO %s: %v", line, err)
	}
	p.id = info.ID
	p.send(`CONNECT {"verbose":false}`, "PING")
	if _, err := p.await("PONG"); err != nil {
		t.Fatal(err)
	}
	return p
}

func TestLimitsThatCloseAClientDoNotCloseOurConnection(t *testing.T) {
	t.Parallel()
	for name, c := range map[string]struct {
		settings string
		reads    bool
		offend   func(*rawPeer)
	}{
		"a blocked write":  {`write_deadline: "500ms"`, false, func(p *rawPeer) { p.send("PING") }},
		"unanswered pings": {`ping_interval: "200ms", ping_max: 2`, true, func(*rawPeer) {}},
		"a long line":      {"max_control_line: 200", true, func(p *rawPeer) { p.send("SUB " + strings.Repeat("x", 300) + " 1") }},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			h := start(t, Config{ConfigFile: write(t, "hub.conf", c.settings)})
			access, err := h.Client(globalAccount)
			if err != nil {
				t.Fatal(err)
			}
			ours := rawClient(t, h)
			if err := access.Exempt(ours.id); err != nil {
				t.Fatal(err)
			}
			c.offend(ours)
			for range 2 { // so that the limit has had twice its time
				other := rawClient(t, h)
				c.offend(other)
				if c.reads {
					_, _ = io.Copy(io.Discard, other.in)
				}
				poll.Within(t, testTimeout, "an ordinary client is closed", func() bool { return h.srv.GetClient(other.id) == nil })
			}
			ours.send("PING")
			if _, err := ours.await("PONG"); err != nil || h.srv.GetClient(ours.id) == nil {
				t.Errorf("our connection was closed (%v)", err)
			}
		})
	}
}
