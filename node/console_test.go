package node

import (
	"io"
	"net/http"
	"path/filepath"
	"strings"
	"testing"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"

	"github.com/holdfast-mq/holdfast/node/config"
)

// consoleCall is a request to the admin listener, and what its response must have.
type consoleCall struct {
	path, post string // with post, a JSON action
	header     map[string]string
	status     int
	contains   string
}

func (c consoleCall) check(t *testing.T, n *Node, token string) http.Header {
	t.Helper()
	method := http.MethodGet
	if c.post != "" {
		method = http.MethodPost
	}
	if !strings.HasPrefix(c.path, "/") {
		c.path = "/console/api/" + c.path
	}
	req, err := http.NewRequestWithContext(t.Context(), method, n.AdminURL()+c.path, strings.NewReader(c.post))
	if err != nil {
		t.Fatal(err)
	}
	req.Header.Set("Content-Type", "application/json")
	if token != "" {
		req.Header.Set("Authorization", "Bearer "+token)
	}
	for name, value := range c.header {
		req.Header.Set(name, value)
	}
	req.Host, req.Close = c.header["Host"], true
	resp, err := http.DefaultClient.Do(req)
	if err != nil {
		t.Fatal(err)
	}
	defer resp.Body.Close()
	body, err := io.ReadAll(resp.Body)
	if err != nil || resp.StatusCode != c.status || !strings.Contains(string(body), c.contains) {
		t.Errorf("%+v: %d %.300s (%v)", c, resp.StatusCode, body, err)
	}
	return resp.Header
}

// startForConsole starts a node with the given nats-server settings and, unless it is empty, admin token.
func startForConsole(t *testing.T, settings, token string) *Node {
	t.Helper()
	return startNode(t, func(c *Config) {
		c.Profile, c.Groups = "fast", 1
		if token == "" {
			c.AdminTokenFile = ""
		}
		if settings != "" {
			c.NATSConfig = filepath.Join(t.TempDir(), "nats.conf")
			writeLines(t, c.NATSConfig, settings)
		}
	})
}

// fillStream creates the stream Q with one message for each payload.
func fillStream(t *testing.T, n *Node, user string, payloads ...string) *nats.Conn {
	t.Helper()
	nc, err := nats.Connect(n.ClientURL(), nats.UserInfo(user, user))
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(nc.Close)
	js, _ := jetstream.New(nc)
	_, err = js.CreateStream(t.Context(), jetstream.StreamConfig{Name: "Q"})
	for i := 0; err == nil && i < len(payloads); i++ {
		_, err = js.Publish(t.Context(), "Q", []byte(payloads[i]))
	}
	if err != nil {
		t.Fatal(err)
	}
	return nc
}

func TestSecurityConsoleWithoutATokenRejectsOtherSitesAndBadInput(t *testing.T) {
	t.Parallel()
	n := startForConsole(t, "", "")
	fillStream(t, n, "", "<b>first</b>", strings.Repeat("x", 1<<20))
	const query, purge = "?account=$G&stream=Q", `{"account":"$G","stream":"Q","seq":"1"}`
	for _, c := range []consoleCall{
		{path: "/", header: map[string]string{"Host": "other.example"}, status: 403},
		{path: "messages" + query, header: map[string]string{"Host": "other.example"}, status: 403},
		{path: "messages" + query, header: map[string]string{"Sec-Fetch-Site": "same-site"}, status: 403},
		{path: "purge", post: purge, header: map[string]string{"Sec-Fetch-Site": "cross-site"}, status: 403},
		{path: "purge", post: purge, header: map[string]string{"Origin": "http://other.example"}, status: 403},
		{path: "purge", post: purge, header: map[string]string{"Content-Type": "text/plain"}, status: 415},
		{path: "purge" + query, status: 405},
		{path: "jobs?account=$G&stream=Q&job=1&text=a", status: 400, contains: "clear one of the two"},
		{path: "purge", post: `{"account":"$G","stream":"Q"}`, status: 400, contains: "needs the sequence"},
		{path: "purge", post: `{"account":"$G","stream":"Q","seq":"18446744073709551615"}`, status: 400},
		{path: "purge", post: `{"account":"$G","stream":"Q","seq":"1","filter":"a"}`, status: 400, contains: "only a redrive"},
		{path: "redrive", post: `{"account":"$G","stream":"Q","sequence":"1"}`, status: 400, contains: "unknown field"},
		{path: "pause", post: `{"account":"$G","stream":"Q","consumer":"a.b"}`, status: 400, contains: "consumer name"},
		{path: "pause", post: `{"account":"$G","stream":"Q","consumer":"a"}`, status: 404, contains: "consumer not found"},
		{path: "drop", post: purge, status: 404, contains: "no action"},
		{path: "messages?account=$G&stream=Q.x", status: 400, contains: "stream name"},
		{path: "messages?account=B&stream=Q", status: 409, contains: "no account"},
		{path: "messages" + query + "&filter=a..b", status: 400, contains: "subject filter"},
		{path: "queue?account=$G&stream=R", status: 404, contains: "no queue"},
		{path: "queues?offset=-1", status: 400, contains: "whole number"},
		{path: "/console/web/page.go", status: 404},
		{path: "queue" + query, status: 200, contains: `"messages":2,`},
	} {
		c.check(t, n, "")
	}
	h := consoleCall{path: "payload" + query + "&seq=1", status: 200, contains: "<b>first</b>"}.check(t, n, "")
	if h.Get("Content-Type") != "application/octet-stream" || h.Get("X-Content-Type-Options") != "nosniff" {
		t.Errorf("a browser could render a payload: %v", h)
	}
	h = consoleCall{path: "/", status: 200, contains: "<title>Holdfast"}.check(t, n, "")
	if !strings.HasPrefix(h.Get("Content-Security-Policy"), "default-src 'none'") {
		t.Errorf("headers of the page: %v", h)
	}
	consoleCall{path: "purge", post: purge, status: 200, contains: `"purged":1,`}.check(t, n, "")
	consoleCall{path: "messages" + query, status: 200, contains: `"shown":4096,"size":1048576,`}.check(t, n, "")
}

func TestSecurityConsoleNeedsATokenWhereClientsAuthenticate(t *testing.T) {
	t.Parallel()
	const users = "authorization { users: [{user: a, password: a}] }\n"
	for name, settings := range map[string]string{"users": users, "no_auth_user": users + "no_auth_user: a"} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			n := startForConsole(t, settings, "")
			fillStream(t, n, "a", "private")
			for _, path := range []string{"messages", "payload"} {
				consoleCall{path: path + "?account=$G&stream=Q&seq=1", status: 403, contains: config.TokenFlag}.check(t, n, "")
			}
			for _, path := range []string{"redrive", "cancel", "purge", "pause", "resume", "lift"} {
				consoleCall{path: path, post: `{"account":"$G","stream":"Q","seq":"1"}`, status: 403, contains: config.TokenFlag}.check(t, n, "")
			}
			consoleCall{path: "queues", status: 200, contains: `"messages":1,`}.check(t, n, "")
		})
	}
}

func TestSecurityConsoleFollowsAReloadThatChangesAnonymousAccess(t *testing.T) {
	t.Parallel()
	const system = "accounts { SYS { users: [{user: s, password: s}] } }, system_account: SYS\n"
	n := startForConsole(t, system, "")
	fillStream(t, n, "", "private")
	for _, step := range []struct {
		more   string
		status int
	}{{"", 200}, {"authorization { users: [{user: a, password: a}] }", 403}, {"", 200}} {
		writeLines(t, n.cfg.NATSConfig, system+step.more)
		if err := n.Reload(); err != nil {
			t.Fatal(err)
		}
		nc, err := nats.Connect(n.ClientURL())
		if nc.Close(); (err == nil) != (step.status == 200) {
			t.Fatalf("with %q, an anonymous client got %v", step.more, err)
		}
		consoleCall{path: "payload?account=$G&stream=Q&seq=1", status: step.status}.check(t, n, "")
		if step.status == 403 {
			consoleCall{path: "purge", post: `{"account":"$G","stream":"Q","seq":"1"}`, status: 403}.check(t, n, "")
			consoleCall{path: "/backup", post: "{}", status: 403, contains: config.TokenFlag}.check(t, n, "")
		}
	}
}

func TestSecurityConsoleKeepsAccountsApart(t *testing.T) {
	t.Parallel()
	n := startForConsole(t, `jetstream { domain: hub }
		accounts {
			A { jetstream: enabled, users: [{user: a, password: a}], limits { max_connections: 1 }
			    exports: [{service: "$JS.API.STREAM.PURGE.Q"}] }
			B { jetstream: enabled, users: [{user: b, password: b}]
			    imports: [{service: {account: A, subject: "$JS.API.STREAM.PURGE.Q"}}] }
		}`, testToken)
	a := fillStream(t, n, "a", "of A")
	fillStream(t, n, "b", "of B")
	inboxes, err := a.SubscribeSync("_INBOX.>")
	if err != nil || a.Flush() != nil {
		t.Fatal(err)
	}
	for _, path := range []string{"session", "cluster", "queues", "messages?account=A&stream=Q"} {
		consoleCall{path: path, status: 401}.check(t, n, "")
	}
	consoleCall{path: "/console/web/../api/queues", status: 404}.check(t, n, "")
	consoleCall{path: "/", status: 200}.check(t, n, "")
	consoleCall{path: "/console/web/app.js", status: 200}.check(t, n, "")
	for _, c := range []consoleCall{
		{path: "messages?account=B&stream=Q", status: 200, contains: "of B"},
		{path: "purge", post: `{"account":"B","stream":"Q","seq":"1"}`, status: 409, contains: "from another account"},
		{path: "cancel", post: `{"account":"B","stream":"Q","seq":"1"}`, status: 200},
		{path: "payload?account=B&stream=Q&seq=1", status: 404, contains: "no longer"},
		{path: "messages?account=A&stream=Q", status: 200, contains: "of A"},
	} {
		c.check(t, n, testToken)
	}
	if err := a.Flush(); err != nil {
		t.Fatal(err)
	}
	if seen, _, _ := inboxes.Pending(); seen > 0 {
		t.Errorf("a client saw %d replies to the console", seen)
	}
}
