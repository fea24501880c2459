package suite

import (
	"errors"
	"fmt"
	"net/http"
	"syscall"
	"testing"
	"time"

	"github.com/nats-io/nats.go"

	"github.com/holdfast-mq/holdfast/testenv/internal/external"
	"github.com/holdfast-mq/holdfast/testenv/internal/processtest"
	"github.com/holdfast-mq/holdfast/testenv/proxy"
)

func TestReadinessWhileConnectionsFail(t *testing.T) {
	t.Parallel()
	full := fullServer(t)
	needsLogin := startServers(t, external.JetStreamOff, adding("")).Servers[0].Client
	together(t, libraries(), func(t *testing.T, l language) {
		node := shared.Nodes[0].Client
		link := proxy.Start(t, closedAddress(t))
		w := newQueue(t).launch(l, via(link), "TIMEOUT_MS=8000").probedWork()
		w.reports(time.Now(), disconnected)
		w.keepsReporting(10 * time.Second) // beyond the time limit of a request
		link.Redirect(node)
		w.recovers()

		for _, fault := range []struct{ server, cause string }{{full, "maximum connections"}, {needsLogin, loginRefused}} {
			link.Redirect(fault.server)
			w.reports(time.Now(), fault.cause)
			link.Redirect(node)
			w.recovers()
		}

		link.Freeze()
		w.reports(time.Now(), disconnected)
		link.Thaw()
		w.recovers()

		link.Close()
		w.reports(time.Now(), "refused")
	})
}

// The connection is healthy, but no queue is behind it.
func TestReadinessWithoutAQueue(t *testing.T) {
	t.Parallel()
	limited := startConfigured(t, fewStreams).Nodes[0].Client
	detached := startServers(t, external.JetStreamOff, adding(anonymous))
	// With a subscriber, requests time out instead of getting "no responders".
	subscribeToAll(t, detached.Connect(t, detached.Servers[0]))
	together(t, libraries(), func(t *testing.T, l language) {
		q, link := newQueue(t), sharedLink(t)
		w := q.launch(l, via(link)).readyWork()
		q.request("$JS.API.CONSUMER.DELETE."+q.name+".workers", "")
		w.enqueue("echo", "declared again", nil).result().is("declared again")
		for _, fault := range []struct{ server, cause string }{
			{limited, "maximum number of streams"}, {detached.Servers[0].Client, noLeader},
		} {
			link.Redirect(fault.server)
			w.reports(time.Now(), fault.cause)
			w.keepsReporting(8 * time.Second)
			link.Redirect(shared.Nodes[0].Client)
			w.recovers()
		}
	})
}

func subscribeToAll(t *testing.T, nc *nats.Conn) {
	t.Helper()
	_, err := nc.Subscribe(">", func(*nats.Msg) {})
	check(t, err)
	check(t, nc.Flush())
}

func TestReadinessWithoutALeader(t *testing.T) {
	t.Parallel()
	c := startCluster(t, 3)
	survivor := followerOf(t, c)
	var workers []*probed
	for _, l := range libraries() {
		workers = append(workers, newQueueAt(t, "nats://"+survivor.Client).launch(l).readyWork())
	}
	for _, n := range c.Nodes {
		if n != survivor {
			check(t, n.Kill())
		}
	}
	since := time.Now()
	for _, w := range workers {
		w.reports(since, noLeader)
	}
	for _, w := range workers {
		w.keepsReporting(4 * time.Second)
	}
	check(t, processtest.Boot(t.Context(), c))
	for _, w := range workers {
		w.recovers()
	}
}

func TestReadinessWithoutAPermission(t *testing.T) {
	t.Parallel()
	const config = `no_auth_user: operator
		authorization { users: [
			{ user: operator, password: secret }
			{ user: publish, password: secret, permissions { publish { deny: [%q] } } }
			{ user: subscribe, password: secret, permissions { subscribe { deny: [%q] } } }
		] }`
	dir := t.TempDir()
	c := startCluster(t, 1, "--nats-config", writeFile(t, dir, "nats.conf", fmt.Sprintf(config, "unused", "unused")))
	var workers []*probed
	for _, l := range libraries() {
		for _, user := range []string{"publish", "subscribe"} {
			workers = append(workers, newQueueOn(t, c).launch(l, "NATS_USER="+user, "NATS_PASSWORD=secret").readyWork())
		}
	}
	writeFile(t, dir, "nats.conf", fmt.Sprintf(config, "$JS.API.CONSUMER.MSG.NEXT.>", "_INBOX.>"))
	check(t, syscall.Kill(c.Nodes[0].PID(), syscall.SIGHUP))
	since := time.Now()
	for _, w := range workers {
		within(t, since, readinessLimit, func() error {
			if w.hasExited() {
				w.stopped.fails("permission")
				check(t, w.logs("permission"))
				return nil
			}
			return errors.Join(w.unready("permission"), w.live())
		})
	}
}

func TestBusyOrPausedWorkerStaysReady(t *testing.T) {
	t.Parallel()
	together(t, libraries(), func(t *testing.T, l language) {
		busy := newQueue(t).launch(l).readyWork(object{"concurrency": 1})
		busy.enqueue("remote", nil, nil)
		r := busy.attempt(1)
		waiting := busy.enqueue("echo", 1, nil)
		q := newQueue(t)
		paused := q.launch(l).readyWork()
		q.holdfast("queue pause")
		throughout(t, beyond(readinessLimit), func() error { return errors.Join(busy.healthy(), paused.healthy()) })
		r.finish(nil)
		waiting.result().is(1)
	})
}

// A run of the task remote ignores its cancel until the suite ends it.
func TestAbandonedHandlerKeepsItsKeyAndDelaysAnErase(t *testing.T) {
	t.Parallel()
	together(t, libraries(), func(t *testing.T, l language) {
		q := newQueue(t)
		w := q.launch(l).readyWork()
		first := w.enqueue("remote", nil, object{"key": "k"})
		keyed := w.attempt(1)
		next := w.enqueue("echo", "next", object{"key": "k"})
		w.enqueue("remote", nil, object{"tenant": "acme"})
		erased := w.attempt(1)
		first.send("cancel").ok()
		erase := w.manage("erase", object{"of_tenant": "acme"})
		eventually(t, func() error { return w.logs("(?s)abandoned.*abandoned") })
		throughout(t, 2*time.Second, func() error { return expect(q.info(next.Seq).State, "blocked") })
		info := decode[struct{ Running int }](t, w.manage("info", object{"of_tenant": "acme"}).ok())
		equal(t, "the tenant's running jobs", info.Running, 1)

		keyed.finish("too late")
		erased.finish("too late")
		next.result().is("next")
		erase.ok()
	})
}

func TestAbandonedHandlerFinishesAPurgedJob(t *testing.T) {
	t.Parallel()
	together(t, libraries(), func(t *testing.T, l language) {
		q := newQueue(t)
		w := q.launch(l).readyWork()
		j := w.enqueue("remote", nil, nil)
		r := w.attempt(1)
		q.holdfast("queue purge", "--force")
		eventually(t, func() error { return w.logs("abandoned") })
		r.finish("paid")
		q.await(j.Seq, "done")
		j.result().is("paid")
	})
}

func TestAbandonedHandlersAreBounded(t *testing.T) {
	t.Parallel()
	const limit = 10
	together(t, languages, func(t *testing.T, l language) {
		q := newQueue(t)
		w := q.launch(l).readyWork(object{"concurrency": limit / 2})
		// A run of the task remote ignores its timeout until the suite ends it.
		var runs []run
		abandonAllSlots := func() {
			seqs := w.enqueueMany("remote", limit/2, object{}, object{"timeout_ms": 2000, "max_attempts": 1})
			for range seqs {
				runs = append(runs, w.attempt(1))
			}
			for _, seq := range seqs {
				w.send("result", object{"seq": seq}).fails("dead", "timed out", "did not stop")
			}
		}
		abandonAllSlots()
		w.enqueue("echo", "in a freed slot", nil).result().is("in a freed slot")
		check(t, errors.Join(w.healthy(), w.logs("abandoned.*remote|remote.*abandoned")))

		abandonAllSlots()
		within(t, time.Now(), readinessLimit, func() error {
			return errors.Join(w.unready("abandoned"), w.probe("/livez", http.StatusServiceUnavailable, "abandoned"))
		})
		waiting := w.enqueue("remote", nil, object{"max_attempts": 1})
		throughout(t, 2*time.Second, func() error { return expect(len(w.runs), 0) })

		for _, r := range runs {
			r.finish("too late")
		}
		w.attempt(1).finish("done")
		waiting.result().is("done")
		w.recovers()
		check(t, w.live())
	})
}

func TestSignalDrainsAndEndsTheProcess(t *testing.T) {
	t.Parallel()
	together(t, languages, func(t *testing.T, l language) {
		q := newQueue(t)
		w := q.launch(l).readyWork(object{"linger": true})
		j := w.enqueue("remote", nil, object{"max_attempts": 1})
		r := w.attempt(1)
		w.signal(syscall.SIGTERM)
		<-time.After(20 * time.Millisecond) // so that the system does not merge the two
		w.signal(syscall.SIGTERM)           // the copy that a wrapper such as npx forwards
		w.reports(time.Now(), "stopping|shutting down")
		w.keepsReporting(3 * time.Second)
		r.send("progress", object{"text": "within the grace"}).ok()
		r.finish("drained")
		w.stopped.ok()
		eventually(t, func() error { return expect(w.hasExited(), true) })
		equal(t, "the job", q.info(j.Seq).State, "done")
	})
}

func TestProbeAddressInUse(t *testing.T) {
	t.Parallel()
	together(t, libraries(), func(t *testing.T, l language) {
		taken := sharedLink(t).Addr()
		newQueue(t).launch(l).probedWork(object{"health": taken}).stopped.fails("", taken, "in use")
	})
}
