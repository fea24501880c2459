package integration

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/nats-io/nats.go"

	"github.com/holdfast-mq/holdfast/node"
	"github.com/holdfast-mq/holdfast/testenv/faultfs"
	"github.com/holdfast-mq/holdfast/testenv/testcluster"
)

// With many queues on disks whose syncs take 200 ms, a node that starts again serves, and has what the others have,
// within a minute, and each queue takes a message; the health endpoints of the others answer all the while, its own from
// the moment that its start returns: nats-server issues 8434 and 4363.
func TestManyQueuesOnSlowDisks(t *testing.T) {
	t.Parallel()
	const inFlight = 50
	queues := slowQueues
	if !fullSize {
		queues = 200
	}
	disk := filepath.Join(t.TempDir(), "disk")
	g := newCluster(t, testcluster.Options{Configure: func(cfg *node.Config) {
		cfg.FS = faultfs.NewSwitch(vfs.Default, disk)
	}})
	all := []string{"n1", "n2", "n3"}
	g.bootstrap(all...)
	nc := testcluster.Connect(t, g.Get("n1").URL()).Conn()
	// Some are in flight at any time. One that a change of the leader cuts short is asked again, as its answer says.
	each := func(what string, ask func(i int, inbox string) error) {
		t.Helper()
		inbox := nats.NewInbox()
		answers := make(chan *nats.Msg, inFlight) // NextMsg would hide which request had no responders
		sub, err := nc.ChanSubscribe(inbox+".*", answers)
		g.must(err)
		asked := 0
		next := func() {
			if asked < queues {
				g.must(ask(asked, fmt.Sprint(inbox, ".", asked)))
				asked++
			}
		}
		for range inFlight {
			next()
		}
		for answered := 0; answered < queues; {
			var m *nats.Msg
			select {
			case m = <-answers:
			case <-time.After(3 * soon):
				t.Fatalf("%s: no reply", what)
			}
			switch {
			case m.Header.Get("Status") == "503", strings.Contains(string(m.Data), `"code":503`):
				i, err := strconv.Atoi(strings.TrimPrefix(m.Subject, inbox+"."))
				g.must(errors.Join(err, ask(i, m.Subject)))
			case strings.Contains(string(m.Data), `"error"`):
				t.Fatalf("%s: %s", what, m.Data)
			default:
				answered++
				next()
			}
		}
		g.must(sub.Unsubscribe())
	}
	each("create", func(i int, inbox string) error {
		return nc.PublishRequest("$JS.API.STREAM.CREATE."+streamName(i), inbox, fmt.Appendf(nil,
			`{"name":%q,"subjects":["many.%d"],"retention":"workqueue","storage":"file","num_replicas":3}`, streamName(i), i))
	})
	g.must(os.WriteFile(disk, []byte(faultfs.Slow+"200ms"), 0o600))

	stopped := g.healthy(all[:2]...)
	begun := time.Now()
	g.must(g.Get("n3").Restart(patiently(t)))
	alsoStopped := g.healthy("n3")
	g.Ready("n3")
	each("publish", func(i int, inbox string) error {
		m := nats.NewMsg(fmt.Sprint("many.", i))
		m.Reply, m.Data = inbox, []byte("x")
		m.Header.Set(nats.MsgIdHdr, "x")
		return nc.PublishMsg(m)
	})
	g.caughtUp(all...)
	took := time.Since(begun)
	t.Log("it took", took)
	if took < time.Second || took > time.Minute {
		t.Errorf("it took %v; want it slow, and within a minute", took)
	}
	stopped()
	alsoStopped()
	g.must(os.Remove(disk)) // a quick end
}

// healthy asks nodes for their health, again and again, and wants an answer each time, until what it returns is called.
func (g *cluster) healthy(ids ...string) (stop func()) {
	ctx, cancel := context.WithCancel(g.t.Context())
	var wg sync.WaitGroup
	for _, id := range ids {
		wg.Go(func() {
			asked := 0
			for ; ctx.Err() == nil; asked++ {
				within, done := context.WithTimeout(ctx, soon/6)
				req, err := http.NewRequestWithContext(within, http.MethodGet,
					"http://"+g.Get(id).Config().AdminListen+"/healthz", http.NoBody)
				if err == nil {
					var resp *http.Response
					resp, err = http.DefaultClient.Do(req)
					if err == nil {
						err = resp.Body.Close()
					}
				}
				done()
				if err != nil && ctx.Err() == nil {
					g.t.Errorf("health of %s: %v", id, err)
				}
				select {
				case <-ctx.Done():
				case <-time.After(readyPoll):
				}
			}
			if asked < 2 {
				g.t.Errorf("%s was asked %d times", id, asked)
			}
		})
	}
	return func() { cancel(); wg.Wait() }
}
