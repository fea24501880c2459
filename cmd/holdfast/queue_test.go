package main

import (
	"context"
	"encoding/json"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"
	"github.com/nats-io/nkeys"

	"github.com/holdfast-mq/holdfast/cmd/holdfast/shell"
	"github.com/holdfast-mq/holdfast/ingress/jsapi"
	"github.com/holdfast-mq/holdfast/node"
	"github.com/holdfast-mq/holdfast/testenv"
)

// queueTest runs "holdfast queue" against one node.
type queueTest struct {
	t   *testing.T
	url string
}

func (q queueTest) must(err error) {
	q.t.Helper()
	if err != nil {
		q.t.Fatal(err)
	}
}

func startQueueTest(t *testing.T, natsConfig string) queueTest {
	t.Helper()
	q, _ := startQueueNode(t, natsConfig)
	return q
}

func startQueueNode(t *testing.T, natsConfig string) (queueTest, *node.Node) {
	t.Helper()
	q, dir := queueTest{t: t}, t.TempDir()
	cfg := node.Config{DataDir: filepath.Join(dir, "data"), SegmentSize: 1 << 20, NATSConfig: filepath.Join(dir, "nats.conf")}
	q.must(os.WriteFile(cfg.NATSConfig, []byte(natsConfig), 0o600))
	ports := testenv.NewPorts(t)
	var err error
	cfg.Listen, err = ports.Address() // with a NATSConfig, NewNode leaves it to the file
	q.must(err)
	cfg.AdminListen, err = ports.Address()
	q.must(err)
	n, err := testenv.NewNode(cfg, ports)
	q.must(err)
	q.must(n.Start(t.Context()))
	t.Cleanup(func() { q.must(n.Stop(context.WithoutCancel(t.Context()))) })
	q.must(n.WaitReady(t.Context()))
	q.url = n.URL()
	running, err := n.Running()
	q.must(err)
	return q, running
}

// want runs a command and checks its exit code, and that its output has the texts. It returns the standard output.
func (q queueTest) want(code int, command string, texts ...string) string {
	q.t.Helper()
	return q.wantOf("queue", code, command, texts...)
}

// wantOf is want for the commands below group.
func (q queueTest) wantOf(group string, code int, command string, texts ...string) string {
	q.t.Helper()
	got, stdout, stderr := try(q.t, strings.Fields(group+" "+command+" --server "+q.url)...)
	output := strings.Join(strings.Fields(stdout+stderr), " ")
	if got != code || strings.ContainsAny(output, "\x1b\u009b\u202e") {
		q.t.Fatalf("%s: exit code %d, want %d: %q", command, got, code, output)
	}
	for _, text := range texts {
		if !strings.Contains(output, text) {
			q.t.Errorf("%s: output lacks %q:\n%s%s", command, text, stdout, stderr)
		}
	}
	return stdout
}

func TestQueueCommandsFromCreationToRedrive(t *testing.T) {
	t.Parallel()
	q := startQueueTest(t, "")
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	nc, err := nats.Connect(q.url)
	q.must(err)
	defer nc.Close()
	js, err := jetstream.New(nc)
	q.must(err)

	q.want(shell.ExitOK, "ls", "no job queues")
	q.want(shell.ExitOK, "add EMAILS --subjects emails.> --retry-base 0 --max-bytes 1MiB",
		"EMAILS created", "EMAILS_DEAD created", "workers created attempts 30", "emails.test hello --server "+q.url)
	q.must(js.DeleteConsumer(ctx, "EMAILS", "workers"))
	q.want(shell.ExitOK, "add EMAILS --max-bytes 1048576 --rate 1000/1s", "EMAILS exists", "EMAILS_DEAD exists", "workers created")
	q.want(shell.ExitOK, "add EMAILS --rate 1000/1000ms --json", `"created": []`, `"discard": "new"`)
	q.want(shell.ExitFailed, "add EMAILS --subjects mail.>", "exists with --subjects emails.>, not mail.>")
	q.want(shell.ExitFailed, "add EMAILS --max-deliver 3", "exists with --max-deliver 30, not 3")
	q.want(shell.ExitFailed, "add OTHER --subjects emails.x", "subjects overlap")
	q.want(shell.ExitFailed, "add OTHER --dead-letter EMAILS_DEAD", "not the dead-letter stream")
	q.want(shell.ExitFailed, "add EMAILS_DEAD", `its queue, "EMAILS"`)
	q.want(shell.ExitFailed, "info OTHER", `no queue "OTHER"`)

	const hostile = "\x1b[2J\u009b\u202e"
	for _, payload := range []string{hostile + "\xff\n", strings.Repeat("x", 300), "third"} {
		_, err := js.PublishMsg(ctx, &nats.Msg{Subject: "emails.a" + hostile, Data: []byte(payload), Header: nats.Header{"H": {hostile}}})
		q.must(err)
	}
	q.want(shell.ExitOK, "peek EMAILS --limit 2", `Job 1 emails.a\x1b[2J`, `H: \x1b[2J\u009b\u202e \x1b[2J\u009b\u202e\xff\n`,
		"(300 B; --seq 2 shows all)", "--from 3")
	q.want(shell.ExitOK, "peek EMAILS --seq 2", strings.Repeat("x", 300))
	q.want(shell.ExitOK, "peek EMAILS --filter emails.b", "No jobs found")
	q.want(shell.ExitFailed, "peek EMAILS --seq 4", "no message 4")

	workers, err := js.Consumer(ctx, "EMAILS", "workers")
	q.must(err)
	for range 2 {
		job, err := workers.Next()
		q.must(err)
		q.must(job.TermWithReason("no such user"))
	}
	q.await("EMAILS", "2 in EMAILS_DEAD")
	q.want(shell.ExitOK, "info EMAILS", "1 ready, 0 delayed", "rate 1000/1s")
	q.want(shell.ExitOK, "ls", "EMAILS 1 1 0 0 0 2 emails.>")
	q.want(shell.ExitOK, "dead EMAILS", "Dead letter 2", "Job 1 died by term (no such user) after 1 attempt on consumer workers")
	var letters []struct {
		Subject string
		Data    []byte
		Headers map[string][]string
	}
	q.must(json.Unmarshal([]byte(q.want(shell.ExitOK, "dead EMAILS --json")), &letters))
	if len(letters) != 2 || letters[0].Subject != "emails.a"+hostile || string(letters[0].Data) != hostile+"\xff\n" ||
		letters[0].Headers[jsapi.HdrDeadReason][0] != "term" {
		t.Errorf("dead letters: %q", letters)
	}

	q.want(shell.ExitFailed, "redrive EMAILS --seq 7", "7 was not found")
	q.want(shell.ExitOK, "redrive EMAILS --seq 2 --json", `"redriven": 1, "skipped": 0`)
	q.want(shell.ExitOK, "redrive EMAILS", "Moved 1 dead letter back to EMAILS")
	q.want(shell.ExitOK, "ls --json", `"stored": 3`, `"dead_letters": 0`)
}

func TestQueueCommandsAuthenticate(t *testing.T) {
	t.Parallel()
	key, err := nkeys.CreateUser()
	if err != nil {
		t.Fatal(err)
	}
	public, _ := key.PublicKey()
	seed, _ := key.Seed()
	q := startQueueTest(t, fmt.Sprintf(`jetstream { domain: hub }
		authorization { users: [
			{user: admin, password: s3cret}, {nkey: %s},
			{user: reader, password: s3cret, permissions: {publish: {deny: "$JS.API.STREAM.REDRIVE.>"}}},
		] }`, public))
	seedFile := filepath.Join(t.TempDir(), "seed")
	q.must(os.WriteFile(seedFile, seed, 0o600))
	q.want(shell.ExitFailed, "ls", "Authorization Violation", "--user")
	q.want(shell.ExitOK, "add Q --user admin --password s3cret --js-domain hub", "--js-domain hub", "q.test")
	q.want(shell.ExitOK, "ls --nkey "+seedFile, "q.>")
	q.want(shell.ExitFailed, "ls --js-domain other --nkey "+seedFile, "nothing serves $JS.other.API")
	q.want(shell.ExitFailed, "redrive Q --user reader --password s3cret", "Permissions Violation")
	q.url = strings.Replace(q.url, "nats://", "tcp://admin:s3cret@", 1) // nats.go accepts any scheme
	if out := q.want(shell.ExitOK, "add Q"); strings.Contains(out, "s3cret") {
		t.Errorf("the password is printed:\n%s", out)
	}
}

func TestBadQueueFlagsAreRejectedBeforeConnecting(t *testing.T) {
	t.Parallel()
	address, err := testenv.NewPorts(t).Address()
	q := queueTest{t: t, url: address}
	q.must(err)
	for command, text := range map[string]string{
		"add a.b": "not a name", "add Q --rate fast": "100/1s", "add Q --max-deliver 0": "--max-deliver",
		"add Q --retry-base 7h": "retry_max", "add Q --subjects a..b": "subject", "add Q --max-bytes big": "not a size",
		"redrive Q --limit 0": "--limit", "redrive Q --seq 0": "--seq", "dead Q --filter a..b": "--filter",
		"redrive Q --seq=": "not a sequence", "redrive Q --seq 1,,2": "not a sequence", "edit Q": "give a setting",
		"redrive Q --filter a --filter b": "--filter takes one value", "cancel Q -f": "--seq, --filter or",
		"purge Q -f --filter=": "--filter is empty", "cancel Q --seq 1 --filter a": "can't be used together",
		"edit Q --max-msgs 0": "or unlimited", "pause Q --for 0": "is zero", "add Q --max-waiting 0": "--max-waiting",
		"ls --password p": "--user", "ls --tlscert c": "--tlskey", "ls --js-domain a.b": "--js-domain",
	} {
		q.want(shell.ExitUsage, command, text)
	}
	q.want(shell.ExitFailed, "ls", "cannot connect to "+address, "--bind", "holdfast dev", "holdfast serve")
	if _, _, stderr := try(t, "queue", "ls", "-s", "nats://user:one,two@"+address); strings.Contains(stderr, "one") {
		t.Errorf("the password is printed: %s", stderr)
	}
	q.want(shell.ExitFailed, "ls --timeout 5s --timeout 6s", "warning: --timeout is repeated")
	if _, _, stderr := try(t, "queue", "ls", "-s", "nats://user:two words@"+address); strings.Contains(stderr, "two") {
		t.Errorf("the password is printed: %s", stderr)
	}
}

func TestQueueAddCreatesNothingIfItsDeadLettersWouldNotFit(t *testing.T) {
	t.Parallel()
	q := startQueueTest(t, `accounts { A: { jetstream: {max_streams: 4}, users: [{user: a, password: p}] } }, no_auth_user: a`)
	q.want(shell.ExitOK, "add FIRST")
	q.want(shell.ExitFailed, "add SECOND", "max_streams", "nothing was created")
	q.want(shell.ExitFailed, "info SECOND", "no queue")
}

func TestQueueSetsASCIIHeaders(t *testing.T) {
	t.Parallel()
	q := startQueueTest(t, "")
	q.want(shell.ExitOK, "add Q --ascii-headers")
	q.want(shell.ExitOK, "info Q", "delivered as ASCII")
	q.want(shell.ExitOK, "edit Q --no-ascii-headers")
	q.want(shell.ExitFailed, "add Q --ascii-headers", "exists with --ascii-headers false", "--ascii-headers=true")
}
