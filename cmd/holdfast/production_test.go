package main

import (
	"context"
	"errors"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"

	"github.com/holdfast-mq/holdfast/node"
	"github.com/holdfast-mq/holdfast/testenv"
)

// recipe runs the blocks of docs/operations/production.md, with only the addresses and the directory replaced.
type recipe struct {
	queueTest

	dir, page string
}

// block returns the code block that begins with the comment, or the commands that follow the words and a colon.
func (r recipe) block(comment string) string {
	r.t.Helper()
	_, rest, found := strings.Cut(r.page, "\n# "+comment+"\n")
	if !found {
		_, rest, found = strings.Cut(r.page, comment+":\n\n```sh\n")
	}
	block, _, _ := strings.Cut(rest, "```")
	if !found || strings.Contains(block, "example.com") || strings.Contains(block, "0.0.0.0") {
		r.t.Fatalf("the block %q is missing, or has an address that the test does not replace:\n%s", comment, block)
	}
	return block
}

// shell runs a script in which holdfast is the test binary, and checks that its output has the texts.
func (r recipe) shell(ctx context.Context, script string, texts ...string) {
	r.t.Helper()
	program, err := os.Executable()
	r.must(err)
	cmd := exec.CommandContext(ctx, "sh", "-ec", `holdfast() { "$PROGRAM" "$@"; }`+"\n"+script)
	cmd.Dir, cmd.Env = r.dir, []string{"PROGRAM=" + program, "PATH=" + os.Getenv("PATH")}
	out, err := cmd.CombinedOutput()
	if err != nil {
		r.t.Fatalf("%s\n%v:\n%s", script, err, out)
	}
	for _, text := range texts {
		if !strings.Contains(string(out), text) {
			r.t.Errorf("the output lacks %q:\n%s", text, out)
		}
	}
}

// connect logs in as the page's Go example does. The channel receives the errors that the server reports.
func (r recipe) connect(user string) (*nats.Conn, <-chan error) {
	r.t.Helper()
	passwords, err := os.ReadFile(filepath.Join(r.dir, "passwords.conf"))
	r.must(err)
	password := regexp.MustCompile(strings.ToUpper(user) + `_PASSWORD="(.+)"`).FindSubmatch(passwords)
	if password == nil {
		r.t.Fatalf("passwords.conf has no password for %s", user)
	}
	reported := make(chan error, 8)
	nc, err := nats.Connect(r.url, nats.RootCAs(filepath.Join(r.dir, "ca.pem")), nats.UserInfo(user, string(password[1])),
		nats.CustomInboxPrefix("_INBOX_"+user), nats.Timeout(time.Minute),
		nats.ErrorHandler(func(_ *nats.Conn, _ *nats.Subscription, err error) { reported <- err }))
	r.must(err)
	r.t.Cleanup(nc.Close)
	return nc, reported
}

// startRecipe follows the first three steps on a single node.
func startRecipe(t *testing.T) recipe {
	t.Helper()
	r := recipe{queueTest: queueTest{t: t}, dir: t.TempDir()}
	ports := testenv.NewPorts(t)
	listen, err := ports.Address()
	r.must(err)
	admin, err := ports.Address()
	r.must(err)
	page, err := os.ReadFile("../../docs/operations/production.md")
	r.must(err)
	r.url = "tls://" + listen
	r.page = strings.NewReplacer("/etc/holdfast", r.dir, "n1.example.com:4222", listen, "n1.example.com:8222", admin,
		"0.0.0.0:8222", admin).Replace(string(page))

	cert, key := writeCertificate(t, r.dir)
	r.must(os.Link(cert, filepath.Join(r.dir, "ca.pem")))
	r.must(os.Rename(cert, filepath.Join(r.dir, "server.pem")))
	r.must(os.Rename(key, filepath.Join(r.dir, "server-key.pem")))
	r.shell(t.Context(), r.block("once, on your own machine"))
	writeSettings(t, r.dir, "nats.conf", r.block("nats.conf"))

	var flags []string
	for name, value := range variables(r.block("holdfast.env")) {
		flags = append(flags, "--"+strings.ToLower(strings.ReplaceAll(strings.TrimPrefix(name, "HOLDFAST_"), "_", "-")), value)
	}
	cfg, err := parsed(t, flags...)
	r.must(err)
	testenv.Start(t, func(c *node.Config) {
		c.Listen, c.NATSConfig, c.AdminListen, c.AdminTokenFile = listen, cfg.NATSConfig, cfg.AdminListen, cfg.AdminTokenFile
		c.AdminTLSCert, c.AdminTLSKey = cfg.AdminTLSCert, cfg.AdminTLSKey
	})
	return r
}

// runWorkflow lets the caller wait for a job whose worker, the parent, enqueues a child and returns the child's result.
func (r recipe) runWorkflow(ctx context.Context) {
	r.t.Helper()
	open := func(user string) jetstream.JetStream {
		nc, _ := r.connect(user)
		js, err := jetstream.New(nc)
		r.must(err)
		return js
	}
	enqueue := func(js jetstream.JetStream, headers ...string) uint64 {
		ack, err := js.PublishMsg(ctx, &nats.Msg{Subject: "emails.send", Header: headersOf(headers)})
		r.must(err)
		return ack.Sequence
	}
	seq, parent := enqueue(open("caller"), "Holdfast-Id:order-17"), open("parent")
	consumer, err := parent.Consumer(ctx, "EMAILS", "workers")
	r.must(err)
	step := func(reply string, before func()) {
		job, err := consumer.Next(jetstream.FetchMaxWait(time.Minute))
		r.must(err)
		before()
		_, err = parent.Conn().RequestWithContext(ctx, job.Reply(), []byte(reply))
		r.must(err)
	}
	asCaller := r.block("give their inbox prefix")
	asParent := strings.NewReplacer("caller", "parent", "CALLER", "PARENT", "order-17", "child").Replace(asCaller)
	step("+WAIT children", func() { enqueue(parent, "Holdfast-Id:child", "Holdfast-Batch:children") })
	step("+ACK rendered", func() {})
	step("+ACK delivered", func() { r.shell(ctx, asParent, "rendered") })
	r.shell(ctx, asCaller, "delivered")
	r.shell(ctx, strings.Replace(asCaller, "order-17", strconv.FormatUint(seq, 10), 1), "delivered")
	r.shell(ctx, strings.Replace(asCaller, "order-17 --result", "--batch children", 1), "children")
}

func TestProductionRecipe(t *testing.T) {
	t.Parallel()
	r := startRecipe(t)
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	operator := r.block("backups and the console")
	r.shell(ctx, operator, "EMAILS_DEAD", "serves", "retries last about 2d22h")

	producer, producerErrors := r.connect("producer")
	js, err := jetstream.New(producer)
	r.must(err)
	_, err = js.Publish(ctx, "emails.send", []byte("welcome"))
	r.must(err)

	worker, workerErrors := r.connect("worker")
	js, err = jetstream.New(worker)
	r.must(err)
	consumer, err := js.Consumer(ctx, "EMAILS", "workers")
	r.must(err)
	job, err := consumer.Next(jetstream.FetchMaxWait(time.Minute))
	r.must(err)
	r.must(job.Term())
	const awaitDeadLetter = "until holdfast queue dead EMAILS | grep -q welcome; do sleep 0.1; done; "
	r.shell(ctx, operator+awaitDeadLetter+"holdfast queue redrive EMAILS", "Moved 1 dead letter")
	job, err = consumer.Next(jetstream.FetchMaxWait(time.Minute))
	r.must(err)
	if string(job.Data()) != "welcome" {
		t.Errorf("the worker got %q", job.Data())
	}
	r.must(job.InProgress())
	r.must(job.DoubleAck(ctx))

	r.runWorkflow(ctx)

	denied := func(reported <-chan error, subject string) {
		t.Helper()
		select {
		case err := <-reported:
			if !errors.Is(err, nats.ErrPermissionViolation) || !strings.Contains(err.Error(), subject) {
				t.Errorf("%s: %v, want a permissions violation", subject, err)
			}
		case <-ctx.Done():
			t.Fatalf("%s was allowed", subject)
		}
	}
	_, err = producer.SubscribeSync("_INBOX_worker.>")
	r.must(err)
	denied(producerErrors, "_INBOX_worker.>")
	r.must(producer.Publish("$JS.API.CONSUMER.MSG.NEXT.EMAILS.workers", nil))
	denied(producerErrors, "$JS.API.CONSUMER.MSG.NEXT.EMAILS.workers")
	for _, subject := range []string{"emails.send", "$JS.API.STREAM.PURGE.EMAILS"} {
		r.must(worker.Publish(subject, nil))
		denied(workerErrors, subject)
	}
	anonymous, err := nats.Connect(r.url, nats.RootCAs(filepath.Join(r.dir, "ca.pem")), nats.Timeout(time.Minute))
	anonymous.Close()
	if !errors.Is(err, nats.ErrAuthorization) {
		t.Errorf("connecting without a user: %v", err)
	}
}
