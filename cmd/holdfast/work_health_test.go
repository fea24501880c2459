package main

import (
	"fmt"
	"io"
	"net/http"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"syscall"
	"testing"

	"github.com/nats-io/nkeys"

	"github.com/holdfast-mq/holdfast/cmd/holdfast/shell"
	"github.com/holdfast-mq/holdfast/testenv"
	"github.com/holdfast-mq/holdfast/testenv/poll"
	"github.com/holdfast-mq/holdfast/testenv/proxy"
)

const withProbe = "--health-listen 127.0.0.1:0 "

func (p *workProcess) probeAddress() string {
	p.awaitLog("/livez on", 1)
	return regexp.MustCompile(`/livez on http://(\S+)`).FindStringSubmatch(p.log())[1]
}

func (p *workProcess) checkProbe(path string, status int, text string) error {
	reply, err := http.Get("http://" + p.probeAddress() + path)
	if err != nil {
		return err
	}
	defer reply.Body.Close()
	body, err := io.ReadAll(reply.Body)
	if reply.StatusCode != status || !strings.Contains(string(body), text) {
		return fmt.Errorf("%s replies %d %q, want %d %q", path, reply.StatusCode, body, status, text)
	}
	return err
}

// awaitReadiness also checks that the worker is live then.
func (p *workProcess) awaitReadiness(status int, text string) {
	p.test.t.Helper()
	poll.Until(p.test.t, func() error { return p.checkProbe("/readyz", status, text) })
	p.test.must(p.checkProbe("/livez", http.StatusOK, "ok"))
}

// behindProxy makes later commands connect through a proxy.
func (w workTest) behindProxy() (workTest, *proxy.Proxy) {
	link := proxy.Start(w.t, w.js.Conn().ConnectedAddr())
	w.url = link.Addr()
	return w, link
}

func TestWorkIsReadyWhileBusyButNotWhileFrozenOrStopping(t *testing.T) {
	t.Parallel()
	w, link := startWorkTest(t, "--ack-wait 1h").behindProxy()
	w.publish("", nil)
	p := w.work(withProbe+"--grace 1h", "echo started >&2; exec sleep 3600")
	p.awaitLog("started", 1)
	p.awaitReadiness(http.StatusOK, "ok")
	w.wantOf("work", shell.ExitFailed, "Q cat --health-listen "+p.probeAddress(), "--health-listen", "in use")

	link.Freeze()
	p.awaitReadiness(http.StatusServiceUnavailable, "disconnected")
	p.awaitLog("stopped responding", 1)
	link.Thaw()
	p.awaitReadiness(http.StatusOK, "ok")

	p.signals <- syscall.SIGTERM
	p.awaitReadiness(http.StatusServiceUnavailable, "stopping")
	p.stop()
}

func TestWorkIsNotReadyWhileItsEndpointIsUnreachable(t *testing.T) {
	t.Parallel()
	w := startWorkTest(t, "")
	address, err := testenv.NewPorts(t).Address()
	w.must(err)
	w.publish("", nil)
	w.start(withProbe+"--url http://"+address).awaitReadiness(http.StatusServiceUnavailable, "unreachable")
}

func TestWorkRetriesRejectedCredentialsUntilTheirFileIsRenewed(t *testing.T) {
	t.Parallel()
	var public, seeds [3]string
	for i := range seeds {
		key, err := nkeys.CreateUser()
		if err != nil {
			t.Fatal(err)
		}
		seed, _ := key.Seed()
		public[i], _ = key.PublicKey()
		seeds[i] = string(seed)
	}
	q := startQueueTest(t, fmt.Sprintf(`authorization { users: [{user: a, password: p}, {nkey: %s}, {nkey: %s}] }`, public[0], public[2]))
	q.url = strings.Replace(q.url, "//", "//a:p@", 1)
	w, link := addWorkQueue(q, "").behindProxy()
	file := filepath.Join(t.TempDir(), "seed")
	install := func(i int) { w.must(os.WriteFile(file, []byte(seeds[i]), 0o600)) }
	install(0)
	p := w.work(withProbe+"--nkey "+file, "true")
	p.awaitReadiness(http.StatusOK, "ok")

	install(1)
	link.Drop()
	p.awaitReadiness(http.StatusServiceUnavailable, "Authorization Violation")
	p.awaitLog("Authorization Violation; retrying", 1)
	poll.For(t, "more rejections than nats.go takes by default", func() bool { return link.Accepted() > 4 })

	install(2)
	w.publish("", nil)
	w.awaitStored("Q", 0)
	p.awaitReadiness(http.StatusOK, "ok")
}
