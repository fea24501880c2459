package hub

import (
	"bytes"
	"compress/gzip"
	"context"
	"encoding/json"
	"errors"
	"io"
	"strings"
	"testing"
	"time"

	"github.com/nats-io/nats.go"
)

// echoReports replies with the request that it got.
type echoReports struct{}

func (echoReports) Jsz(_ context.Context, options []byte) (any, error) {
	if bytes.Contains(options, []byte("leader_only")) {
		return nil, nil
	}
	return map[string]any{"jsz": json.RawMessage(options)}, nil
}

func (echoReports) AccountJsz(_ context.Context, account string, _ []byte) (any, error) {
	if account != "A" {
		return nil, errors.New("unknown account")
	}
	return "jsz of A", nil
}

func (echoReports) Healthz(context.Context, []byte) (any, error) { return "our health", nil }

func (echoReports) RaftGroups(name string) map[string]any { return map[string]any{name: 1} }

func (echoReports) Summary() any { return json.RawMessage(`{"stats":{"storage":4711}}`) }

const systemTestConfig = `
server_tags: [red]
jetstream { domain: east }
accounts {
  SYS { users: [{user: sys, password: p}] }
  A { jetstream: enabled, users: [{user: a, password: p}] }
}
system_account: SYS
`

func startWithSystemReports(t *testing.T) (h *Hub, path string) {
	path = write(t, "nats.conf", systemTestConfig)
	h = start(t, Config{ServerName: "node1", ConfigFile: path})
	if err := h.ServeSystem(echoReports{}); err != nil {
		t.Fatal(err)
	}
	return h, path
}

// Peers and tools send requests before the node serves them. The race detector checks that this is safe.
func TestEveryRequestGetsAReplyWhileTheSystemAccountIsHooked(t *testing.T) {
	t.Parallel()
	h := start(t, Config{ServerName: "node1", ConfigFile: write(t, "nats.conf", systemTestConfig)})
	nc := connect(t, h.ClientURL(), nats.UserInfo("sys", "p"))
	hooked := make(chan error, 1)
	for i := 0; ; i++ {
		if i == 1 {
			go func() { hooked <- h.ServeSystem(echoReports{}) }()
		}
		last := len(hooked) > 0
		m, err := nc.Request(serverRequests+"PING.JSZ", nil, testTimeout)
		if err != nil {
			t.Fatalf("request %d: %v", i, err)
		}
		if last {
			if err := <-hooked; err != nil || !bytes.Contains(m.Data, []byte(`"data":{"jsz":{}}`)) {
				t.Errorf("ServeSystem returned %v, and the next reply is %s", err, m.Data)
			}
			return
		}
	}
}

func TestSystemRequestsGetOneReplyWithJetStream(t *testing.T) {
	t.Parallel()
	h, path := startWithSystemReports(t)
	if err := writeBeside(path, "nats.conf", systemTestConfig+"max_connections: 1000\n"); err != nil {
		t.Fatal(err)
	}
	if err := h.Reload(); err != nil {
		t.Fatal(err)
	}
	nc := connect(t, h.ClientURL(), nats.UserInfo("sys", "p"))
	// A reply too many would be taken for that of a later request. The last one is served by nats-server itself.
	replies, err := nc.SubscribeSync("replies")
	if err != nil {
		t.Fatal(err)
	}
	for _, tt := range []struct{ subject, body, want string }{
		{"SERVER.PING.JSZ", ``, `"data":{"jsz":{}}`},
		{"SERVER." + h.ServerID() + ".JSZ", `{"streams":true}`, `"data":{"jsz":{"streams":true}}`},
		{"SERVER.PING.JSZ", `{"leader_only":true}`, ""},
		{"SERVER.PING.JSZ", `{"server_name":"node","exact_match":true}`, ""},
		{"SERVER.PING.JSZ", `{"domain":"west"}`, ""},
		{"SERVER.PING.JSZ", `{"tags":["red","blue"]}`, ""},
		{"SERVER.PING.JSZ", `{"cluster":"other"}`, ""},
		{"SERVER.PING.JSZ", `{"host":"other"}`, ""},
		{"SERVER.PING.JSZ", `{"server_name":"node","domain":"east","tags":["red"],"host":"127"}`, `"host":"127"}`},
		{"SERVER.PING.JSZ", `{`, `"code":400`},
		{"SERVER.PING.JSZ", `{"streams":1}`, `"code":400`},
		{"ACCOUNT.A.JSZ", ``, `"data":"jsz of A"`},
		{"ACCOUNT.B.JSZ", ``, `"code":500,"description":"unknown account"`},
		{"SERVER.PING.HEALTHZ", ``, `"data":"our health"`},
		{"SERVER.PING.HEALTHZ", `{"js-server-only":true}`, `"status":"ok"`},
		{"SERVER.PING.HEALTHZ", `{"stream":"S"}`, `"status_code":400`},
		{"SERVER.PING.RAFTZ", `{"group":"g"}`, `"data":{"SYS":{"g":1}}`},
		{"SERVER.PING.RAFTZ", `{"account":"A"}`, `"data":{}`},
		{"SERVER.PING", ``, `"storage":4711`},
		{"SERVER.PING.VARZ", `{"domain":"west"}`, ""},
		{"ACCOUNT.A.INFO", ``, `"jetstream_enabled":true`},
		{"ACCOUNT.SYS.INFO", ``, `"jetstream_enabled":false`},
		{"SERVER.PING.VARZ", `{"domain":"east"}`, `"storage":4711`},
	} {
		if err := nc.PublishRequest("$SYS.REQ."+tt.subject, "replies", []byte(tt.body)); err != nil {
			t.Fatal(err)
		}
		if tt.want == "" {
			continue
		}
		m, err := replies.NextMsg(time.Minute)
		if err != nil {
			t.Fatalf("%s %s: %v", tt.subject, tt.body, err)
		}
		for _, want := range []string{tt.want, `"name":"node1"`, `"jetstream":true`, `"domain":"east"`} {
			if !strings.Contains(string(m.Data), want) {
				t.Fatalf("%s %s: no %s in %s", tt.subject, tt.body, want, m.Data)
			}
		}
	}
	other := connect(t, h.ClientURL(), nats.UserInfo("a", "p"))
	for _, subject := range []string{"$SYS.REQ.SERVER.PING.JSZ", "$SYS.REQ.ACCOUNT.A.JSZ"} {
		if _, err := other.Request(subject, nil, time.Minute); !errors.Is(err, nats.ErrNoResponders) {
			t.Errorf("%s from an ordinary account: %v", subject, err)
		}
	}
}

func TestSystemRepliesAreCompressedOnRequest(t *testing.T) {
	t.Parallel()
	h, _ := startWithSystemReports(t)
	nc := connect(t, h.ClientURL(), nats.UserInfo("sys", "p"))
	var reply *nats.Msg
	for _, encoding := range []string{"snappy", "gzip"} {
		var err error
		reply, err = nc.RequestMsg(&nats.Msg{
			Subject: "$SYS.REQ.SERVER.PING.JSZ", Header: nats.Header{"Accept-Encoding": {encoding}}, Data: []byte(`{"limit":3}`),
		}, time.Minute)
		if err != nil || reply.Header.Get("Content-Encoding") != encoding {
			t.Fatalf("%s: %+v, %v", encoding, reply, err)
		}
	}
	r, err := gzip.NewReader(bytes.NewReader(reply.Data))
	if err != nil {
		t.Fatal(err)
	}
	if body, err := io.ReadAll(r); err != nil || !bytes.Contains(body, []byte(`"jsz":{"limit":3}`)) {
		t.Errorf("%s, %v", body, err)
	}
}
