package attach

import (
	"io"
	"net/http"
	"strings"
	"testing"

	"github.com/nats-io/nats.go/jetstream"

	"github.com/holdfast-mq/holdfast/node"
	"github.com/holdfast-mq/holdfast/testenv/internal/external"
	"github.com/holdfast-mq/holdfast/testenv/testcluster"
)

func TestConsoleNeedsATokenAndLeavesTheOtherServersStreamsAlone(t *testing.T) {
	t.Parallel()
	const token = "the-token-of-the-test"
	theirs := startServers(t, external.JetStreamOn, 1, nil)
	purge := func(configure func(*node.Config)) func() (int, string) {
		n, err := attach(t, theirs, 1, func(cfg *node.Config) {
			cfg.AdminListen = "127.0.0.1:0"
			configure(cfg)
		}).Nodes[0].Running()
		check(t, err)
		return func() (int, string) {
			req, err := http.NewRequestWithContext(bounded(t), http.MethodPost, n.AdminURL()+"/console/api/purge",
				strings.NewReader(`{"account":"$G","stream":"S","seq":"1"}`))
			check(t, err)
			req.Header, req.Close = http.Header{"Content-Type": {"application/json"}, "Authorization": {"Bearer " + token}}, true
			resp, err := http.DefaultClient.Do(req)
			check(t, err)
			defer resp.Body.Close()
			body, _ := io.ReadAll(resp.Body)
			return resp.StatusCode, string(body)
		}
	}
	withToken := purge(func(cfg *node.Config) { cfg.AdminTokenFile = writeFile(t, token) })
	withoutToken := purge(func(cfg *node.Config) { cfg.JSDomain = "second" })

	nc := theirs.Connect(t, theirs.Servers[0])
	streams := make(map[string]jetstream.Stream)
	for _, domain := range []string{"holdfast", "second", ""} {
		js := open(t, nc, domain)
		streams[domain], _ = workQueue(t, js, "S", "to-"+domain)
		testcluster.Publish(t, js, "to-"+domain, "job")
	}
	if status, body := withoutToken(); status != http.StatusForbidden {
		t.Errorf("without a token: %d %s", status, body)
	}
	if status, body := withToken(); status != http.StatusOK {
		t.Errorf("with a token: %d %s", status, body)
	}
	for domain, want := range map[string]uint64{"holdfast": 0, "second": 1, "": 1} {
		if info, err := streams[domain].Info(bounded(t)); err != nil || info.State.Msgs != want {
			t.Errorf("domain %q: %+v, %v; want %d messages", domain, info, err, want)
		}
	}
}
