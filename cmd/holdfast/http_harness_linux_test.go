package main

import (
	"bufio"
	"encoding/base64"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/url"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/holdfast-mq/holdfast/cmd/holdfast/gateway/signedlink"
	"github.com/holdfast-mq/holdfast/cmd/holdfast/shell"
	"github.com/holdfast-mq/holdfast/testenv/poll"
	"github.com/holdfast-mq/holdfast/testenv/process"
)

const (
	linkSecret = "a-secret-for-the-links-of-these-tests"
	shopPath   = "/v1/queues/SHOP"
)

// sized returns the second number in a soak, and otherwise the first.
func sized(small, full int) int {
	if os.Getenv("SOAK") == "1" {
		return full
	}
	return small
}

// gatewayTest is a client of a process of "holdfast http".
type gatewayTest struct {
	queueTest
	child         *process.Child
	base, metrics string
	client        *http.Client
}

func startGateway(q queueTest, flags ...string) gatewayTest {
	q.t.Helper()
	return startGatewayWithSecret(q, linkSecret, flags...)
}

func startGatewayWithSecret(q queueTest, secret string, flags ...string) gatewayTest {
	q.t.Helper()
	args := append([]string{"http", "--server", q.url, "--listen", "127.0.0.1:0", "--metrics-listen", "127.0.0.1:0"}, flags...)
	env := []string{signedlink.SecretVariable + "=" + secret, "GOGC=100"}
	child, err := process.StartChild(filepath.Join(q.t.TempDir(), "log"), env, os.Args[0], args...)
	q.must(err)
	g := gatewayTest{queueTest: q, child: child}
	g.client = &http.Client{Transport: &http.Transport{MaxIdleConnsPerHost: 64}, Timeout: 3 * time.Minute}
	q.t.Cleanup(func() {
		g.client.CloseIdleConnections()
		q.must(child.Kill())
		if log := child.Tail(1 << 16); q.t.Failed() || regexp.MustCompile(`signature=|panic|DATA RACE`).MatchString(log) {
			q.t.Errorf("the gateway logged:\n%s", log)
		}
	})
	var found []string
	poll.For(q.t, "the gateway's address", func() bool {
		found = regexp.MustCompile(`Metrics are at (\S+)\nListening on (\S+)\n`).FindStringSubmatch(child.Tail(1 << 16))
		return found != nil
	})
	g.metrics, g.base = found[1], found[2]
	return g
}

// startShopGateway also starts a node with the queue SHOP, and returns a NATS client of that.
func startShopGateway(t *testing.T, flags ...string) (gatewayTest, shopClient) {
	t.Helper()
	q := startQueueTest(t, "")
	q.want(shell.ExitOK, "add SHOP --ack-wait 1h")
	return startGateway(q, flags...), shopClient{newBackupClient(t.Context(), t, q.url)}
}

// open sends a request such as "GET /jobs/1". The paths of tasks and jobs are below shopPath.
func (g gatewayTest) open(request, body string, headers ...string) (*http.Response, error) {
	method, path := splitRequest(request)
	r, err := http.NewRequestWithContext(g.t.Context(), method, g.base+path, strings.NewReader(body))
	if err != nil {
		return nil, err
	}
	for _, header := range headers {
		name, value, _ := strings.Cut(header, ": ")
		r.Header.Add(name, value)
	}
	r.Host = r.Header.Get("Host")
	return g.client.Do(r)
}

func splitRequest(request string) (method, path string) {
	method, path, _ = strings.Cut(request, " ")
	if strings.HasPrefix(path, "/tasks/") || strings.HasPrefix(path, "/jobs/") || strings.HasPrefix(path, "/ids/") {
		path = shopPath + path
	}
	return method, path
}

// call returns the reply's status, body and headers as one text, or else the error.
func (g gatewayTest) call(request, body string, headers ...string) string {
	reply, err := g.open(request, body, headers...)
	if err != nil {
		return err.Error()
	}
	defer reply.Body.Close()
	data, err := io.ReadAll(reply.Body)
	if err != nil {
		return err.Error()
	}
	return fmt.Sprint(reply.StatusCode, " ", string(data), reply.Header)
}

// expect checks the start of call's text against a regular expression.
func (g gatewayTest) expect(request, body, pattern string, headers ...string) {
	g.t.Helper()
	if got := g.call(request, body, headers...); !regexp.MustCompile("(?s)^" + pattern).MatchString(got) {
		g.t.Errorf("%.300s with %.100q: got %.1500s\nwant %s", request, headers, got, pattern)
	}
}

// follow opens a stream. The function reads it up to the next line that has a text, and returns all that it has read.
func (g gatewayTest) follow(request string, headers ...string) func(until string) string {
	g.t.Helper()
	reply, err := g.open(request, "", headers...) // the cleanup closes its body
	g.must(err)
	g.t.Cleanup(func() { reply.Body.Close() })
	return g.readUntil(reply.Body)
}

func (g gatewayTest) readUntil(from io.Reader) func(string) string {
	lines := bufio.NewReader(from)
	return func(until string) (text string) {
		g.t.Helper()
		for {
			line, err := lines.ReadString('\n')
			if err != nil {
				line += "\n" + err.Error()
			}
			text += line
			if strings.Contains(line, until) {
				return text
			}
			if err != nil {
				g.t.Fatalf("the stream ended without %q:\n%.2000s", until, text)
			}
		}
	}
}

// sendRaw writes the start of a request.
func (g gatewayTest) sendRaw(request, rest string) net.Conn {
	g.t.Helper()
	conn, err := net.Dial("tcp", strings.TrimPrefix(g.base, "http://"))
	g.must(err)
	g.t.Cleanup(func() { conn.Close() })
	g.must(conn.SetDeadline(time.Now().Add(3 * time.Minute)))
	method, path := splitRequest(request)
	_, _ = fmt.Fprintf(conn, "%s %s HTTP/1.1\r\nHost: localhost\r\n%s", method, path, rest) // it may be rejected meanwhile
	return conn
}

func (g gatewayTest) awaitMetric(line string) {
	g.t.Helper()
	g.base = g.metrics
	poll.For(g.t, line, func() bool { return strings.Contains(g.call("GET ", ""), "\nholdfast_http_"+line+"\n") })
}

func signRequest(request string) string {
	return signRequestWith(linkSecret, request, time.Now(), time.Hour)
}

func signRequestWith(secret, request string, issued time.Time, life time.Duration) string {
	method, target := splitRequest(request)
	path, query, _ := strings.Cut(target, "?")
	parameters, _ := url.ParseQuery(query)
	return method + " " + signedlink.Secrets{secret}.Sign(method, path, parameters, signedlink.Validity{Issued: issued, Expires: issued.Add(life)})
}

func basicLogin(user, password string) string {
	return "Authorization: Basic " + base64.StdEncoding.EncodeToString([]byte(user+":"+password))
}

// wantStored checks a job's subject, payload and headers.
func (c shopClient) wantStored(queue string, seq uint64, want string) {
	c.t.Helper()
	m, err := c.stream(queue).GetMsg(c.ctx, seq)
	c.must(err)
	if got := fmt.Sprintf("%s %s %v", m.Subject, m.Data, m.Header); got != want {
		c.t.Errorf("job %d is\n%s\nwant\n%s", seq, got, want)
	}
}
