package suite

import (
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/x509"
	"crypto/x509/pkix"
	"encoding/json"
	"encoding/pem"
	"fmt"
	"math/big"
	"net"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/jackc/pgx/v5"

	"github.com/holdfast-mq/holdfast/testenv/internal/freeport"
	"github.com/holdfast-mq/holdfast/testenv/internal/postgres"
	"github.com/holdfast-mq/holdfast/testenv/process"
)

// closedAddress returns a loopback address that is reserved for the test, and has no listener.
func closedAddress(t *testing.T) string {
	t.Helper()
	address, err := freeport.New(t).Address()
	check(t, err)
	return address
}

// writeCertificate writes a self-signed certificate for the loopback address under the names of the production recipe.
func writeCertificate(t *testing.T, dir string) {
	t.Helper()
	key, err := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	check(t, err)
	template := &x509.Certificate{
		SerialNumber: big.NewInt(1), Subject: pkix.Name{CommonName: "holdfast"}, IsCA: true, BasicConstraintsValid: true,
		NotBefore: time.Now().Add(-time.Hour), NotAfter: time.Now().Add(time.Hour),
		KeyUsage:    x509.KeyUsageCertSign | x509.KeyUsageDigitalSignature,
		IPAddresses: []net.IP{net.IPv4(127, 0, 0, 1)}, DNSNames: []string{"localhost"},
	}
	cert, err := x509.CreateCertificate(rand.Reader, template, template, &key.PublicKey, key)
	check(t, err)
	private, err := x509.MarshalPKCS8PrivateKey(key)
	check(t, err)
	writeFile(t, dir, "server.pem", string(pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: cert})))
	writeFile(t, dir, "server-key.pem", string(pem.EncodeToMemory(&pem.Block{Type: "PRIVATE KEY", Bytes: private})))
}

func writeFile(t *testing.T, dir, name, text string) string {
	t.Helper()
	path := filepath.Join(dir, name)
	check(t, os.WriteFile(path, []byte(text), 0o600))
	return path
}

func TestProductionRecipe(t *testing.T) {
	t.Parallel()
	page, err := os.ReadFile(root + "/docs/operations/production.md")
	check(t, err)
	_, config, _ := strings.Cut(string(page), "\n# nats.conf\n")
	config, _, _ = strings.Cut(config, "```")
	inEachLanguage(t, func(t *testing.T, l language) {
		dir := t.TempDir()
		writeCertificate(t, dir)
		var passwords strings.Builder
		for _, user := range []string{"producer", "caller", "worker", "parent", "scheduler", "operator"} {
			fmt.Fprintf(&passwords, "%s_PASSWORD=\"secret-of-%s\"\n", strings.ToUpper(user), user)
		}
		writeFile(t, dir, "passwords.conf", passwords.String())
		c := startCluster(t, 1, "--nats-config", writeFile(t, dir, "nats.conf", strings.ReplaceAll(config, "/etc/holdfast", dir)))
		q := queue{t: t, name: "EMAILS", url: "tls://" + c.Nodes[0].Client}
		as := func(user string) *program {
			return q.start(l, "NATS_CA="+filepath.Join(dir, "server.pem"), "NATS_USER="+user, "NATS_PASSWORD=secret-of-"+user,
				"NATS_INBOX_PREFIX=_INBOX_"+user)
		}
		producer, caller, worker := as("producer"), as("caller"), as("worker")

		// Only the worker's user may declare the queue. The others wait for it, as they would for a new leader.
		producer.tryEnqueue("echo", 1, nil).fails("no_queue", "holdfast queue add EMAILS")
		waiting := caller.tryEnqueue("remote", nil, nil)
		worker.work(asWorkflow)
		s := &script{job: waiting.job(), worker: worker}
		s.job.deliver("signal", "approved", true)
		s.step("render", "<p>")
		s.do("wait_for", forAnHour("approved")).is(arrived(true))
		s.finish()

		plain := producer.enqueue("echo", "plain", object{"tenant": "acme"})
		caller.send("result", object{"seq": plain.Seq}).is("plain")
		plain.result().fails("permission", "$JS.API.JOB.INFO.EMAILS")
		worker.tryEnqueue("echo", 1, nil).fails("permission", "emails.echo")
		denied := producer.probedWork()
		denied.stopped.fails("permission", "$JS.API.JOB.DECLARE.EMAILS")
		equal(t, "readiness", denied.ready() == nil, false)
		denied.awaitLog("$JS.API.JOB.DECLARE.EMAILS")
		caller.send("schedule", object{"task": "echo", "args": object{}, "name": "n", "pattern": "@daily"}).
			fails("permission", "$JS.API.JOB.")

		worker.kill()
		s = caller.newScript(nil)
		s.moveTo(as("parent"))
		s.worker.work(asWorkflow)
		s.do("map", echoes(2)).is(numbers(2))
	})
}

func TestOneTraceSpansEnqueueAndRun(t *testing.T) {
	t.Parallel()
	for i, l := range languages {
		t.Run(l.name, func(t *testing.T) {
			t.Parallel()
			q := newQueue(t)
			producer, worker := q.start(l, "TRACE=1"), q.start(languages[(i+1)%len(languages)], "TRACE=1")
			worker.work()
			producer.enqueue("echo", 1, nil).result().is(1)
			enqueued, ran := producer.receive(producer.spans, "a span"), worker.receive(worker.spans, "a span")
			equal(t, "the length of a trace ID", len(enqueued.Trace), 32)
			equal(t, "the trace of the run", ran.Trace, enqueued.Trace)
			equal(t, "the parent of the run", ran.Parent, enqueued.Span)
		})
	}
}

func TestOutboxRowRuns(t *testing.T) {
	t.Parallel()
	port, err := freeport.New(t).Reserve()
	check(t, err)
	db, err := postgres.New(bounded(t), port, "fsync=off", "shared_buffers=16MB")
	check(t, err)
	t.Cleanup(func() { check(t, db.Close()) })
	conn, err := pgx.Connect(bounded(t), db.URL())
	check(t, err)
	defer func() { _ = conn.Close(t.Context()) }()
	_, err = conn.Exec(bounded(t), queue{t: t, name: "--schema"}.holdfast("outbox"))
	check(t, err)
	q := newQueue(t)
	q.holdfast("queue add")
	relay, err := process.StartChild(filepath.Join(t.TempDir(), "log"), []string{"NATS_URL=" + q.url}, binary,
		"outbox", "--postgres", db.URL())
	check(t, err)
	t.Cleanup(func() { check(t, relay.Kill()) })

	worker := q.worker(languages[0])
	for _, l := range languages {
		const value = `C:\new "é"`
		options := object{"id": l.name, "priority": "high"}
		row := decode[struct {
			Subject     string
			Headers     json.RawMessage
			PayloadText string `json:"payload_text"`
		}](t, q.start(l).send("outbox_row", object{"task": "echo", "args": object{"value": value}, "options": options}).ok())
		_, err = conn.Exec(bounded(t), "INSERT INTO holdfast_outbox (subject, headers, payload_text) VALUES ($1, $2::text::jsonb, $3)",
			row.Subject, string(row.Headers), row.PayloadText)
		check(t, err)
		info := decode[jobInfo](t, q.request("$JS.API.JOB.INFO."+q.name, encode(t, object{"id": l.name})))
		equal(t, "the priority", info.Priority, 7)
		worker.send("result", object{"job_id": l.name}).is(value)
	}
}
