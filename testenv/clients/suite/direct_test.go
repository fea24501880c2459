package suite

import (
	"strings"
	"testing"
	"time"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nkeys"

	"github.com/holdfast-mq/holdfast/testenv/internal/external"
	"github.com/holdfast-mq/holdfast/testenv/proxy"
)

// enqueueDirectly has a Python program enqueue one job after another, until its caller has opened a socket of its own twice.
// The library opens the second one only if the first has logged in.
func enqueueDirectly(t *testing.T, open func(*testing.T) queue, server, scheme string, env ...string) {
	t.Helper()
	together(t, without("go", "js", "python-async"), func(t *testing.T, l language) {
		q, link := open(t), proxy.Start(t, server)
		p := q.launch(l, append(env, "NATS_URL="+scheme+link.Addr())...)
		jobs := uint64(0)
		for _, connections := range []int64{2, 3} {
			for ctx := bounded(t); link.Accepted() < connections; jobs++ {
				check(t, ctx.Err())
				equal(t, "the job's sequence", p.enqueue("echo", jobs, nil).Seq, jobs+1)
			}
			<-time.After(beyond(2 * time.Second)) // the idle socket closes
		}
		equal(t, "stored jobs", q.state("").Messages, jobs)
	})
}

func TestDirectEnqueuesWithACredentialsFile(t *testing.T) {
	t.Parallel()
	theirs := startServers(t, external.Operator, adding(""))
	attachNode(t, theirs)
	server := theirs.Servers[0].Client
	open := func(t *testing.T) queue {
		return newQueueAt(t, "nats://"+server, nats.UserCredentials(theirs.AppCreds))
	}
	enqueueDirectly(t, open, server, "nats://", "NATS_CREDS="+theirs.AppCreds)
}

func TestDirectEnqueuesWithTLS(t *testing.T) {
	t.Parallel()
	key, err := nkeys.CreateUser()
	check(t, err)
	public, err := key.PublicKey()
	check(t, err)
	seed, err := key.Seed()
	check(t, err)
	hidden := strings.NewReplacer("cluster {", "cluster { no_advertise: true,").Replace
	certificate, block := newTLS(t, "verify: true")
	theirs := startServers(t, external.JetStreamOff, hidden,
		func(config string) string { return hidden(config) + block },
		func(config string) string {
			first := strings.Replace(block, "verify: true", "verify: true, handshake_first: true", 1)
			return strings.Replace(hidden(config), "user: app, password: app-password", "nkey: "+public, 1) + first
		})
	attachNode(t, theirs)
	dir := t.TempDir()
	cert := writeFile(t, dir, "cert.pem", string(certificate.Cert))
	tlsKey := writeFile(t, dir, "key.pem", string(certificate.Key))
	files := []string{"NATS_CA=" + cert, "NATS_CERT=" + cert, "NATS_KEY=" + tlsKey}
	open := func(t *testing.T) queue { return newQueueAt(t, theirs.ClientURL(theirs.Servers[0])) }

	enqueueDirectly(t, open, theirs.Servers[1].Client, "tls://app:app-password@", files...)
	enqueueDirectly(t, open, theirs.Servers[2].Client, "tls://",
		append(files, "NATS_TLS_FIRST=true", "NATS_NKEY="+writeFile(t, dir, "seed", string(seed)))...)
}
