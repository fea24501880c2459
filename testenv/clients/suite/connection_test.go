package suite

import (
	"errors"
	"fmt"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nkeys"

	"github.com/holdfast-mq/holdfast/testenv/internal/external"
	"github.com/holdfast-mq/holdfast/testenv/proxy"
)

// passLargeBatch sends 4 MB of jobs and as many of results, which must fit every limit on the way to the queue.
func passLargeBatch(t *testing.T, server string) {
	const jobs = 1000
	together(t, libraries(), func(t *testing.T, l language) {
		q, link := newQueueAt(t, "nats://"+server), proxy.Start(t, server)
		p := q.launch(l, via(link))
		p.enqueueMany("echo", jobs, object{"value": text(4000)}, object{"max_attempts": 1})
		p.work(object{"tasks": list{"echo"}, "concurrency": 400})
		q.awaitDone(jobs)
		p.tryEnqueue("echo", text(2<<20), nil).fails("invalid rejected")
		if l.name == "js" { // The worker's thread replaces the connection of the enqueues.
			equal(t, "connections", link.Accepted(), 2)
		} else {
			equal(t, "connections", link.Accepted(), 1)
		}
	})
}

func TestMaxPayloadOfTheNodeBehindAServer(t *testing.T) {
	t.Parallel()
	theirs := startServers(t, external.JetStreamOff, adding(anonymous+"max_payload: 8MB"))
	attachNode(t, theirs)
	passLargeBatch(t, theirs.Servers[0].Client)
}

func TestMaxPayloadOfTheAccount(t *testing.T) {
	t.Parallel()
	passLargeBatch(t, startConfigured(t, anonymous+
		`accounts { APP { users: [{ user: app, password: secret }], jetstream: enabled, limits { max_payload: 256KB } } }`,
	).Nodes[0].Client)
}

func TestRenewedCredentialsFile(t *testing.T) {
	t.Parallel()
	theirs := startServers(t, external.Operator, adding(""))
	attachNode(t, theirs)
	server := theirs.Servers[0].Client
	together(t, libraries(), func(t *testing.T, l language) {
		q, link := newQueueAt(t, "nats://"+server, nats.UserCredentials(theirs.AppCreds)), proxy.Start(t, server)
		dir := t.TempDir()
		issue := func(validFor time.Duration) string {
			return writeFile(t, dir, "app.creds", theirs.IssueCreds(validFor))
		}
		w := q.launch(l, via(link), "NATS_CREDS="+issue(time.Hour)).readyWork()
		issue(4 * time.Second)
		link.Drop()
		w.reports(time.Now(), loginRefused)
		<-time.After(2 * time.Second) // the server accepts a login during the second of its expiry
		w.reports(time.Now(), loginRefused)
		w.keepsReporting(beyond(15 * time.Second)) // the time limit of a request
		issue(time.Hour)
		w.recovers()
	})
}

// The certificates name only an IP address, and the servers expect the TLS handshake first.
func TestRenewedCertificatesAndKeys(t *testing.T) {
	t.Parallel()
	type secrets struct {
		external.Certificate
		seed []byte
	}
	hidden := strings.NewReplacer("cluster {", "cluster { no_advertise: true,").Replace
	newServer := func() (secrets, func(string) string) {
		certificate, block := newTLS(t, "verify: true, handshake_first: true")
		key, err := nkeys.CreateUser()
		check(t, err)
		public, err := key.PublicKey()
		check(t, err)
		seed, err := key.Seed()
		check(t, err)
		return secrets{certificate, seed}, func(config string) string {
			return strings.Replace(hidden(config), "user: app, password: app-password", "nkey: "+public, 1) + block
		}
	}
	old, oldServer := newServer()
	renewed, renewedServer := newServer()
	theirs := startServers(t, external.JetStreamOff, hidden, oldServer, renewedServer)
	attachNode(t, theirs)
	together(t, libraries(), func(t *testing.T, l language) {
		q, link := newQueueAt(t, theirs.ClientURL(theirs.Servers[0])), proxy.Start(t, theirs.Servers[1].Client)
		dir := t.TempDir()
		set := func(variable string, content []byte) string {
			return variable + "=" + writeFile(t, dir, variable, string(content))
		}
		w := q.launch(l, "NATS_URL=tls://"+link.Addr(), "NATS_TLS_FIRST=true",
			set("NATS_CA", old.Cert), set("NATS_CERT", old.Cert), set("NATS_KEY", old.Key), set("NATS_NKEY", old.seed)).readyWork()

		link.Redirect(theirs.Servers[2].Client)
		w.reports(time.Now(), "certificate")
		set("NATS_CERT", renewed.Cert)
		set("NATS_KEY", renewed.Key)
		set("NATS_CA", renewed.Cert)
		w.reports(time.Now(), loginRefused)
		set("NATS_NKEY", renewed.seed)
		w.recovers()
	})
}

func TestConfiguredURLsComeFirst(t *testing.T) {
	t.Parallel()
	unreachable := sharedLink(t)
	unreachable.Freeze()
	announce := adding(anonymous + fmt.Sprintf("client_advertise: %q", unreachable.Addr()))
	theirs := startServers(t, external.JetStreamOff, announce, announce) //nolint:gocritic // only a cluster announces addresses
	attachNode(t, theirs)
	server := theirs.Servers[0].Client
	for _, l := range libraries() {
		t.Run(l.name, func(t *testing.T) {
			q, balancer, before := newQueueAt(t, "nats://"+server), proxy.Start(t, server), unreachable.Accepted()
			contains(t, fmt.Sprint(q.nc.DiscoveredServers()), unreachable.Addr())
			p := q.launch(l, via(balancer))
			for i := range 5 {
				balancer.Drop()
				p.enqueue("echo", i, nil)
			}
			equal(t, "connections to the announced address", unreachable.Accepted()-before, 0)
		})
	}
}

func TestOneURLLeadsToTheOtherServers(t *testing.T) {
	t.Parallel()
	serve := adding(anonymous)
	theirs := startServers(t, external.JetStreamOff, serve, serve) //nolint:gocritic // only a cluster announces addresses
	attachNode(t, theirs)
	server := theirs.Servers[0].Client
	together(t, libraries(), func(t *testing.T, l language) {
		q, link := newQueueAt(t, "nats://"+server), proxy.Start(t, server)
		p := q.launch(l, via(link))
		p.enqueue("echo", "before", nil)
		link.Close()
		p.enqueue("echo", "after", nil)
	})
}

func TestFrozenConnectionIsReplaced(t *testing.T) {
	t.Parallel()
	together(t, libraries(), func(t *testing.T, l language) {
		q, used, spare := newQueue(t), sharedLink(t), sharedLink(t)
		w := q.launch(l, via(used)+",nats://"+spare.Addr()).readyWork()
		j := w.enqueue("remote", nil, object{"max_attempts": 1})
		r := w.attempt(1)
		// The first freeze meets a worker with a running job, and the second an idle one.
		if used.Accepted() == 0 {
			used, spare = spare, used
		}
		failOver := func() {
			before := spare.Accepted()
			used.Freeze()
			within(t, time.Now(), 15*time.Second, func() error { return expect(spare.Accepted() > before, true) })
			used.Drop()
			used.Thaw()
			used, spare = spare, used
		}
		failOver()
		r.finish("kept its lease")
		j.result().is("kept its lease")
		failOver()
		w.enqueue("echo", 1, nil).result().is(1)
	})
}

func TestThawedProducerReconnectsAtItsFirstTimeout(t *testing.T) {
	t.Parallel()
	together(t, libraries(), func(t *testing.T, l language) {
		q, link := newQueue(t), sharedLink(t)
		p := q.launch(l, via(link))
		p.enqueue("echo", "before", nil)
		freeze(t, p.cmd.Process.Pid)
		link.DropSilently()
		p.signal(syscall.SIGCONT)
		after := p.tryEnqueue("echo", "after", nil)
		const beforeIdlePings = 8 * time.Second
		within(t, time.Now(), beforeIdlePings, func() error { return expect(link.Accepted() > 1, true) })
		equal(t, "the sequence", after.job().Seq, 2)
	})
}

func TestSubscriberToAllSubjects(t *testing.T) {
	t.Parallel()
	c := startCluster(t, 1)
	subscribeToAll(t, newQueueOn(t, c).nc)
	together(t, libraries(), func(t *testing.T, l language) {
		q := newQueueOn(t, c)
		p := q.launch(l)
		j := p.enqueue("echo", "creates the queue", nil)
		p.work(object{"tasks": list{"echo"}})
		j.result().is("creates the queue")
	})
}

// The server has a JetStream of its own, which gets every request that lacks the domain.
func TestJetStreamDomain(t *testing.T) {
	t.Parallel()
	theirs := startServers(t, external.JetStreamOn, adding(""))
	attachNode(t, theirs)
	together(t, libraries(), func(t *testing.T, l language) {
		p := newQueueAt(t, theirs.ClientURL(theirs.Servers[0])).launch(l, "NATS_JS_DOMAIN=holdfast")
		s := p.newScript(nil)
		s.job.deliver("signal", "approved", true)
		p.send("schedule", object{"task": "echo", "args": object{}, "name": "later", "pattern": "@at 2999-01-01T00:00:00Z"}).ok()
		p.work(asWorkflow, object{"tasks": list{"echo", "remote"}})
		s.do("map", echoes(20)).is(numbers(20))
		s.finish()
	})
}

func TestUnsentEnqueueIsNotStored(t *testing.T) {
	t.Parallel()
	_, block := newTLS(t, "")
	untrusted := startServers(t, external.JetStreamOff, adding(anonymous+block)).Servers[0].Client
	full, first, second := fullServer(t), closedAddress(t), closedAddress(t)
	together(t, libraries(), func(t *testing.T, l language) {
		q := newQueue(t)
		for url, causes := range map[string][]string{
			"nats://" + full:                        {"maximum connections"},
			"tls://" + untrusted:                    {"certificate"},
			"nats://" + first + ",nats://" + second: {"refused", first, second, "holdfast dev"},
		} {
			p := q.launch(l, "NATS_URL="+url, "TIMEOUT_MS=4000")
			// On a busy machine, the first enqueue may time out before the first attempt to connect has failed.
			eventually(t, func() (unnamed error) {
				c := p.tryEnqueue("echo", 1, nil)
				const beforeTheDefault = 14 * time.Second
				within(t, time.Now(), beforeTheDefault, func() error { return expect(len(c.reply), 1) })
				err := c.fails("", "not stored")
				equal(t, "known not to be stored", err.NotStored, true)
				for _, cause := range causes {
					unnamed = errors.Join(unnamed, match("the error", err.Message, cause))
				}
				return unnamed
			})
			p.kill()
		}
	})
}

func TestBulkEnqueueDuringAnOutage(t *testing.T) {
	t.Parallel()
	together(t, libraries(), func(t *testing.T, l language) {
		q, link := newQueue(t), sharedLink(t)
		q.holdfast("queue add")
		p := q.launch(l, via(link), "TIMEOUT_MS=8000")
		p.enqueue("echo", "before", nil)
		link.Redirect(closedAddress(t))
		eventually(t, func() error { return expect(link.Accepted() > 1, true) })

		jobs := object{"task": "echo", "jobs": slices.Repeat(list{object{"args": object{}, "options": object{}}}, 37)}
		lenient, strict := p.send("enqueue_many", jobs), p.send("enqueue_many", jobs, object{"strict": true})
		strict.fails("", "37", "not stored")
		outcomes := decode[[]struct{ Error failure }](t, lenient.ok())
		equal(t, "outcomes", len(outcomes), 37)
		for _, o := range outcomes {
			equal(t, o.Error.Message, fmt.Sprint(o.Error.Kind, " ", o.Error.NotStored), "unconfirmed true")
		}

		link.Redirect(shared.Nodes[0].Client)
		equal(t, "the next sequence", p.enqueue("echo", "after", nil).Seq, 2)
	})
}

// fewStreams allows two of a queue's three streams.
const fewStreams = anonymous + `accounts { APP { users: [{ user: app, password: secret }], jetstream { max_streams: 2 } } }`

func TestFailedDeclareLeavesNoStream(t *testing.T) {
	t.Parallel()
	c := startConfigured(t, fewStreams)
	for _, l := range oneLibrary() {
		q := newQueueOn(t, c)
		q.launch(l).tryEnqueue("echo", 1, nil).fails("", "maximum number of streams")
		equal(t, l.name+": streams", decode[struct{ Total int }](t, q.request("$JS.API.STREAM.NAMES", "")).Total, 0)
	}
}
