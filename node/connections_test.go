package node

import (
	"fmt"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"
)

func startWithFile(t *testing.T, text string) *Node {
	t.Helper()
	path := filepath.Join(t.TempDir(), "nats.conf")
	if err := os.WriteFile(path, []byte(text), 0o600); err != nil {
		t.Fatal(err)
	}
	return startNode(t, func(c *Config) { c.NATSConfig = path })
}

func connectTo(t *testing.T, n *Node, opts ...nats.Option) *nats.Conn {
	t.Helper()
	nc, err := nats.Connect(n.front.Hub.ClientURL(), opts...)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(nc.Close)
	return nc
}

func TestClientLimitsAndOddSubjectsLeaveEveryStreamServed(t *testing.T) {
	t.Parallel()
	n := startWithFile(t, "max_subscriptions: 5\nmax_connections: 2\nmax_sub_tokens: 7\nmax_pending: 2MB")
	connectTo(t, n)
	js, err := jetstream.New(connectTo(t, n), jetstream.WithDefaultTimeout(time.Minute))
	if err != nil {
		t.Fatal(err)
	}
	for limit, subject := range map[string]string{
		"max_control_line": strings.Repeat("x", 4200), "max_sub_tokens": "1.2.3.4.5.6.7.8",
	} {
		_, err := js.CreateStream(t.Context(), jetstream.StreamConfig{Name: "L", Subjects: []string{subject}})
		if !strings.Contains(fmt.Sprint(err), limit) {
			t.Errorf("%s: %v", limit, err)
		}
	}
	for name, subject := range map[string]string{
		"L": strings.Repeat("x", 4000), "B": "b.\x01", "\x02": "\u00a0", strings.Repeat("N", 255): "n",
	} {
		if _, err := js.CreateStream(t.Context(), jetstream.StreamConfig{Name: name, Subjects: []string{subject}}); err != nil {
			t.Fatalf("creating %.10q: %v", name, err)
		}
		if ack, err := js.Publish(t.Context(), subject, nil); err != nil || ack.Stream != name {
			t.Errorf("publishing to %.10q: %v", name, err)
		}
	}
	if s := n.front.Server.ConnStatus()["$G"]; !s.Up || s.Losses != 0 || s.Rejections != 0 {
		t.Errorf("status %+v", s)
	}
}

func TestClientConnectionThatKeepsFallingIsReported(t *testing.T) {
	t.Parallel()
	n := startWithFile(t, "accounts { SYS { users: [{user: sys, password: p}] } }\nsystem_account: SYS")
	sys := connectTo(t, n, nats.UserInfo("sys", "p"))
	tick := time.NewTicker(10 * time.Millisecond)
	defer tick.Stop()
	for s := n.front.Server.ConnStatus()["$G"]; !s.Up || !s.Unstable; s = n.front.Server.ConnStatus()["$G"] {
		if s.Up {
			kick := fmt.Appendf(nil, `{"cid":%d}`, s.ID)
			if _, err := sys.Request("$SYS.REQ.SERVER."+n.front.Hub.ServerID()+".KICK", kick, time.Minute); err != nil {
				t.Fatal(err)
			}
		}
		<-tick.C
	}
	if status, body := ask(t, n, http.MethodGet, "/readyz"); status == http.StatusOK || !strings.Contains(body, "keeps being lost") {
		t.Errorf("/readyz: %d %s", status, body)
	}
	if _, body := ask(t, n, http.MethodGet, "/healthz"); !strings.Contains(body, "keeps being lost") {
		t.Errorf("/healthz: %s", body)
	}
	_, metrics := ask(t, n, http.MethodGet, "/metrics")
	for _, want := range []string{
		"holdfast_hub_client_up 0", "holdfast_hub_link_losses_total 0", `holdfast_leader_route_up{group="1"} 1`,
		fmt.Sprint("holdfast_hub_client_losses_total ", n.front.Server.ConnStatus()["$G"].Losses),
	} {
		if !strings.Contains(metrics, want+"\n") {
			t.Errorf("no %s", want)
		}
	}
}
