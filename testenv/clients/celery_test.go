package clients

import (
	"cmp"
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/x509"
	"encoding/pem"
	"fmt"
	"io"
	"math/big"
	"net"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/nats-io/jwt/v2"
	"github.com/nats-io/nats-server/v2/server"
	"github.com/nats-io/nkeys"

	"github.com/holdfast-mq/holdfast/testenv/internal/freeport"
	"github.com/holdfast-mq/holdfast/testenv/process"
	"github.com/holdfast-mq/holdfast/testenv/proxy"
)

// newVenv returns a virtual environment of this interpreter, with these extras of the wheel and further packages.
func newVenv(t *testing.T, python, extras string, packages ...string) string {
	t.Helper()
	wheels, err := filepath.Glob(cmp.Or(os.Getenv("WHEEL"), filepath.Join(binDir, "dist", "holdfast_mq-*.whl")))
	if err != nil || len(wheels) != 1 {
		t.Fatalf("WHEEL or bin/dist must name one wheel, not %q (%v)", wheels, err)
	}
	p := pythonProject{venv: t.TempDir()}
	succeed(t, exec.CommandContext(bounded(t), python, "-m", "venv", "--without-pip", p.venv))
	p.install(t, append(packages, wheels[0]+"["+extras+"]")...)
	return p.venv
}

func (p pythonProject) write(t *testing.T, name, text string) string {
	t.Helper()
	path := filepath.Join(p.dir, name)
	check(t, os.WriteFile(path, []byte(text), 0o600))
	return path
}

func succeed(t *testing.T, cmd *exec.Cmd) string {
	t.Helper()
	out, err := cmd.CombinedOutput()
	if err != nil {
		t.Fatalf("%s: %v\n%s", cmd, err, out)
	}
	return string(out)
}

func failWith(t *testing.T, cmd *exec.Cmd, want string) {
	t.Helper()
	if out, err := cmd.CombinedOutput(); err == nil || !strings.Contains(string(out), want) {
		t.Fatalf("%s: %v, want a failure with %q\n%s", cmd, err, want, out)
	}
}

func TestCelery(t *testing.T) {
	t.Parallel()
	venv := newVenv(t, cmp.Or(os.Getenv("PYTHON"), "python3"), "celery,nkeys")
	app, err := os.ReadFile("../../clients/python/suite/celery_app.py")
	check(t, err)
	tests := map[string]func(celeryTest){
		"Kills": celeryTest.kills, "Features": celeryTest.features, "Outage": celeryTest.outage, "Logins": celeryTest.logins,
		"Network": celeryTest.network, "Crash": celeryTest.crash, "Results": celeryTest.results,
		"Sharing": celeryTest.sharing, "ResultsOfRelease": celeryTest.resultsOfRelease,
		"RedrivenChords": celeryCase("redriven_chords()"), "RepeatedMember": celeryCase("repeated_member()"),
		"PurgedResults": celeryCase("purged_results()"), "UniqueTasks": celeryCase("unique_tasks()"),
		"Secrets": celeryCase("secrets()"), "Priorities": celeryCase("priorities()"),
		"CancelledResults": celeryCase("cancelled_results()"), "LostResults": celeryCase("lost_results()"),
		"DuplicateResults": celeryCase("duplicate_results()"), "Revokes": celeryCase("revokes()"),
		"RunningRevokes":         celeryCase("revokes_of_running_tasks()"),
		"KeyedRetries":           celeryCase("keyed_retries('prefork', acks_late=True)"),
		"KeyedRetriesInThreads":  celeryCase("keyed_retries('threads', acks_late=False)"),
		"KeyedRetryOfLostWorker": celeryCase("keyed_retry_of_a_lost_worker()"),
		"Permissions":            celeryCase("permissions()", "--nats-config", "testdata/celery.conf"),
	}
	if os.Getenv("SOAK") == "1" {
		tests["LargeChord"] = celeryTest.largeChord
		tests["Quota"] = celeryTest.fullQuota
	}
	for name, test := range tests {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			x := celeryTest{t: t, pythonProject: pythonProject{dir: t.TempDir(), venv: venv}}
			x.write(t, "celery_app.py", string(app))
			x.write(t, "runs", "")
			test(x)
		})
	}
}

// A celeryTest has a directory with celery_app.py.
type celeryTest struct {
	pythonProject
	t   *testing.T
	env []string
}

func (x celeryTest) with(env ...string) celeryTest {
	x.env = slices.Concat(x.env, env)
	return x
}

func (x celeryTest) on(c cluster) celeryTest {
	x.cluster = c
	return x.with("CELERY_BROKER_URL=" + strings.NewReplacer("nats:", "holdfast:", ",", ";").Replace(c.URLs()))
}

func (x celeryTest) python(code string) *exec.Cmd {
	cmd := x.tool(x.t, "python", "-c", "from celery_app import *; "+code)
	cmd.Env = append(cmd.Env, x.env...)
	return cmd
}

func (x celeryTest) celery(args ...string) *exec.Cmd {
	cmd := x.tool(x.t, "celery", append([]string{"-A", "celery_app"}, args...)...)
	cmd.Env = append(cmd.Env, x.env...)
	return cmd
}

// worker starts a worker in a process group of its own. It logs to the file <name>.log.
func (x celeryTest) worker(name string, flags ...string) (kill, stop func() error) {
	args := append([]string{"worker", "-n", name + "@test", "-f", name + ".log"}, flags...)
	cmd := x.with("WORKER=" + name).celery(args...)
	cmd.SysProcAttr = &syscall.SysProcAttr{Setpgid: true}
	x.write(x.t, name+".log", "")
	stop = x.background(x.t, cmd)
	kill = func() error { return syscall.Kill(-cmd.Process.Pid, syscall.SIGKILL) }
	x.t.Cleanup(func() {
		if cmd.ProcessState == nil {
			_ = kill() // fails if the test has killed it
		}
		if x.t.Failed() {
			x.t.Logf("log of %s:\n%s", name, x.read(name+".log"))
		}
	})
	return kill, stop
}

func (x celeryTest) read(name string) string {
	data, err := os.ReadFile(filepath.Join(x.dir, name))
	check(x.t, err)
	return string(data)
}

// await waits until a file has all the texts.
func (x celeryTest) await(name string, texts ...string) string {
	x.t.Helper()
	var content string
	check(x.t, process.Until(bounded(x.t), func() error {
		content = x.read(name)
		for len(texts) > 0 && strings.Contains(content, texts[0]) {
			texts = texts[1:]
		}
		if len(texts) > 0 {
			return fmt.Errorf("%s lacks %q, and ends with:\n%s", name, texts[0], content[max(0, len(content)-1000):])
		}
		return nil
	}))
	return content
}

func (x celeryTest) kills() {
	t := x.t
	x = x.on(startCluster(t, 3))
	x.holdfast(t, "queue", "add", "CELERY", "--ack-wait", "6s")
	x.holdfast(t, "queue", "add", "SHORT", "--ack-wait", "3s")
	x.holdfast(t, "queue", "add", "HELD", "--ack-wait", "3s")
	x.write(t, "survivor", "")
	_, stop := x.worker("survivor", "-c", "3", "-Q", "celery,short")
	kill, _ := x.worker("victim", "-c", "3", "-Q", "celery,held")
	succeed(t, x.python(`note.apply_async(["five-leases", 0, 15], queue="short"); hold.apply_async(["held"], queue="held")`))
	x.await("runs", "start five-leases", "start held 0 victim")

	loaded := make(chan error, 1)
	load := x.python("load()")
	load.Stderr = t.Output()
	go func() { loaded <- load.Run() }()
	x.await("runs", "end 600\n")
	leader, err := x.Leader(bounded(t), streamGroup)
	check(t, err)
	x.write(t, "killing", "")
	x.awaitOutput(t, "job info CELERY 1300")
	check(t, leader.Kill())
	x.await("runs", "end 1200\n")
	check(t, kill())
	check(t, receive(t, loaded))
	succeed(t, x.celery("control", "add_consumer", "held", "-d", "survivor@test", "-t", "60"))

	wants := []string{"end five-leases", "end held", "total 1225"}
	for i := range 2000 {
		wants = append(wants, "end "+strconv.Itoa(i)+"\n")
	}
	x.await("runs", wants...)
	awaitEmpty(t, cluster{url: x.URLs()}, "CELERY")
	check(t, stop())
	checkStarts(t, x.read("runs"))
}

// checkStarts requires each try of a task to start once, unless the killed worker has started that task.
func checkStarts(t *testing.T, runs string) {
	t.Helper()
	starts, interrupted := map[[2]string]int{}, map[string]bool{}
	for line := range strings.Lines(runs) {
		if f := strings.Fields(line); f[0] == "start" {
			starts[[2]string{f[1], f[2]}]++
			interrupted[f[1]] = interrupted[f[1]] || f[3] == "victim"
		}
	}
	repeated := map[string]bool{}
	for try, count := range starts {
		if count > 1 {
			repeated[try[0]] = true
		}
		if count > 1 && !interrupted[try[0]] {
			t.Errorf("try %s of the task %s started %d times", try[1], try[0], count)
		}
	}
	// The killed worker had 12 leases, and a worker stops pulling at 256 unconfirmed acknowledgements.
	if !repeated["held"] || len(repeated) > 300 {
		t.Errorf("the kill repeated these tasks: %v", repeated)
	}
}

func (x celeryTest) features() {
	t := x.t
	x = x.on(startCluster(t, 1))
	succeed(t, x.python("backlog()"))
	checkOrder(t, x.holdfast(t, "job", "ls", "CELERY"), "celery.divide", "delayed", "celery.note", "acme")
	checkOrder(t, x.holdfast(t, "job", "info", "CELERY", "by-zero"), "celery.divide", "[17, 0]")
	_, err := connect(t, x.url).Publish(bounded(t), "celery.foreign", []byte("not from Celery"))
	check(t, err)

	_, stop := x.worker("solo", "--pool", "solo", "--without-mingle")
	runs := x.await("runs", "end priority-None", "end unique", "end compressed", "end topic")
	checkOrder(t, runs, "priority-9", "priority-1", "priority-None")
	x.awaitOutput(t, "queue dead CELERY", "celery.divide", "celery.foreign")
	x.awaitOutput(t, "job info CELERY by-zero", "dead", "ZeroDivisionError", "return a // b")
	x.holdfast(t, "job", "run", "CELERY", "2")
	succeed(t, x.with("WORKER=solo").python("control()"))
	stopBeat := x.background(t, x.celery("beat"))
	runs = x.await("runs", "end tomorrow", "end broadcast-solo", "end beat")
	if strings.Contains(runs, "duplicate") || strings.Contains(x.read("solo.log"), "set task_") {
		t.Errorf("a duplicate has run, or the worker has warned of correct settings:\n%s", runs)
	}
	check(t, stopBeat())
	check(t, stop())

	const defaults = `SETTINGS={"task_acks_late": false, "task_acks_on_failure": true, "result_backend": "rpc://",
		"broker_transport_options": {"visibility_timeout": 60}}`
	x = x.with(defaults, "WORKER=threads")
	_, stop = x.worker("threads", "--pool", "threads")
	x.await("threads.log", "set task_acks_late = True", "visibility_timeout")
	succeed(t, x.python("control()"))
	x.await("runs", "end broadcast-threads")
	check(t, stop())
}

func (x celeryTest) outage() {
	t := x.t
	x = x.on(startCluster(t, 1)).with("WORKER=w")
	_, stop := x.worker("w", "-c", "2", "--without-mingle")
	succeed(t, x.python(`hold.delay("running")`))
	producer := x.python("outage()")
	next, err := producer.StdinPipe()
	check(t, err)
	x.background(t, producer)
	x.await("runs", "start running", "end before")

	check(t, x.KillAll())
	_, err = io.WriteString(next, "\n")
	check(t, err)
	x.await("runs", "failed no connection")
	check(t, x.StartAll())
	check(t, x.WaitReady(bounded(t)))
	_, err = io.WriteString(next, "\n")
	check(t, err)
	x.await("runs", "end after")
	succeed(t, x.python("control()"))

	// A warm shutdown acknowledges the task that has run through the outage, and leaves no lease behind.
	succeed(t, x.python(`hold.delay("second"); note.delay("prefetched")`))
	x.await("runs", "start second")
	x.awaitOutput(t, "job ls CELERY --state running", "celery.note")
	succeed(t, x.python(`app.control.cancel_consumer("celery", reply=True, limit=1, timeout=60)`))
	stopped := make(chan error, 1)
	go func() { stopped <- stop() }()
	x.write(t, "w", "")
	check(t, receive(t, stopped))
	runs, stored := x.read("runs"), x.holdfast(t, "job", "ls", "CELERY")
	acknowledged := strings.Count(runs, "start running") == 1 && !strings.Contains(stored, "celery.hold")
	ranOrReturned := strings.Contains(runs, "end prefetched") != strings.Contains(stored, "ready")
	if !acknowledged || !ranOrReturned || strings.Contains(stored, "running") || strings.Contains(runs, "during") {
		t.Errorf("runs:\n%s\nstored jobs:\n%s", runs, stored)
	}
}

// network watches a worker's probe while its link is slow and frozen, and while its key is renewed.
func (x celeryTest) network() {
	t := x.t
	cert, user := x.write(t, "cert.pem", selfSigned(t)), newKey(t, nkeys.CreateUser)
	config := x.write(t, "nats.conf", fmt.Sprintf(`tls {cert_file: %[1]q, key_file: %[1]q, handshake_first: true}
		authorization {users: [{nkey: %s, permissions: {subscribe: ["_OWN.>", "_CELERY.>"]}}]}`, cert, user.public))
	x.cluster = startClusterIn(t, t.TempDir(), 1, "--nats-config", config, "--js-domain", "jobs")
	x.write(t, "user.nk", string(user.seed))
	link := proxy.Start(t, x.Nodes[0].Client)
	probe, err := freeport.New(t).Address()
	check(t, err)
	x = x.with("CELERY_BROKER_URL=holdfast://"+link.Addr(), "NATS_CA=cert.pem", "HOLDFAST_HEALTH_LISTEN="+probe,
		`SETTINGS={"broker_transport_options": {"nkey": "user.nk", "tls_first": true, "js_domain": "jobs", "inbox_prefix": "_OWN"}}`)
	_, stop := x.worker("w", "-c", "2", "--without-mingle")
	x.awaitProbe(probe+"/readyz", http.StatusOK, "ok")
	second := x.with("HOLDFAST_HEALTH_LISTEN=", fmt.Sprintf(`SETTINGS={"broker_transport_options": {"health_listen": %q}}`, probe))
	failWith(t, second.celery("worker"), "cannot listen on "+probe)

	const rate, tasks, size = 625_000, 50, 60_000
	link.Limit(rate, rate)
	succeed(t, x.python(fmt.Sprintf("upload(%d, %d)", tasks, size)))
	for i := range tasks {
		x.await("runs", fmt.Sprintf("weighed %d %d\n", i, size))
	}
	if up, _ := link.Bytes(); up > tasks*size*3/2 {
		t.Errorf("tasks of %d bytes took %d on the wire", tasks*size, up)
	}

	succeed(t, x.python(`hold.delay("running")`))
	x.await("runs", "start running")
	// The key changes first, because the worker reads it as soon as it has lost its connection.
	x.write(t, "user.nk", string(newKey(t, nkeys.CreateUser).seed))
	link.Freeze()
	x.awaitProbe(probe+"/readyz", http.StatusServiceUnavailable, "no connection")
	link.Drop()
	link.Thaw()
	x.awaitProbe(probe+"/readyz", http.StatusServiceUnavailable, "check the credentials")
	x.awaitProbe(probe+"/livez", http.StatusOK, "ok")
	x.await("w.log", "has not answered a ping", "check the credentials")
	x.write(t, "user.nk", string(user.seed))
	x.awaitProbe(probe+"/readyz", http.StatusOK, "ok")
	succeed(t, x.python(`note.delay("renewed")`))
	x.await("runs", "end renewed")

	stopped := make(chan error, 1)
	go func() { stopped <- stop() }()
	x.awaitProbe(probe+"/readyz", http.StatusServiceUnavailable, "stopping")
	x.write(t, "w", "")
	check(t, receive(t, stopped))
	if runs := x.read("runs"); strings.Count(runs, "weighed") != tasks || !strings.Contains(runs, "end running") {
		t.Errorf("a task ran twice, or was interrupted:\n%s", runs)
	}
}

func (x celeryTest) awaitProbe(url string, code int, text string) {
	x.t.Helper()
	request, err := http.NewRequestWithContext(bounded(x.t), http.MethodGet, "http://"+url, http.NoBody)
	check(x.t, err)
	check(x.t, process.Until(request.Context(), func() error {
		response, err := http.DefaultClient.Do(request)
		if err != nil {
			return err
		}
		defer func() { _ = response.Body.Close() }()
		body, err := io.ReadAll(response.Body)
		if err == nil && (response.StatusCode != code || !strings.Contains(string(body), text)) {
			return fmt.Errorf("%s replied %d %q, want %d with %q", url, response.StatusCode, body, code, text)
		}
		return err
	}))
}

// crash has one task kill a worker that holds nine others.
func (x celeryTest) crash() {
	t := x.t
	x = x.on(startCluster(t, 1))
	x.holdfast(t, "queue", "add", "CELERY", "--ack-wait", "3s", "--max-attempts", "2")
	succeed(t, x.python(`crash.delay(); [note.delay(i, 0, 0.2) for i in range(9)]`))
	stop := x.background(t, x.with("WORKER=w").python(`supervise("--pool", "threads", "-c", "4", "--without-mingle")`))
	awaitEmpty(t, x.cluster, "CELERY")
	if dead := x.holdfast(t, "queue", "dead", "CELERY"); strings.Contains(dead, "celery.note") {
		t.Errorf("other tasks have died with the one that crashed:\n%s", dead)
	}
	x.awaitOutput(t, "job info CELERY 1", "celery.crash", "dead", "was lost")
	check(t, stop())
}

// logins also covers the library's options, from which the transport gets its connection.
func (x celeryTest) logins() {
	t := x.t
	cert := x.write(t, "cert.pem", selfSigned(t))
	user := newKey(t, nkeys.CreateUser)
	config := x.write(t, "nats.conf", fmt.Sprintf(`tls {cert_file: %[1]q, key_file: %[1]q, ca_file: %[1]q, verify: true}
		authorization {users: [{user: ada, password: "p@ss"}, {nkey: %s}]}`, cert, user.public))
	x.cluster = startClusterIn(t, t.TempDir(), 1, "--nats-config", config)
	node := x.Nodes[0].Client
	x.write(t, "user.nk", string(user.seed))

	const tls = `SETTINGS={"broker_use_ssl": {"ca_certs": "cert.pem", "certfile": "cert.pem", "keyfile": "cert.pem"}}`
	ada := x.with("CELERY_BROKER_URL=holdfast://ada:p%40ss@" + node)
	_, stop := ada.with(tls).worker("w", "--pool", "solo", "--without-mingle")
	succeed(t, ada.with(tls).python(`note.delay("secure")`))
	x.await("runs", "end secure")
	check(t, stop())
	failWith(t, ada.with(`SETTINGS={"broker_use_ssl": true}`).python(`note.delay("")`), "certificate verify failed")
	stranger := x.with(tls, "CELERY_BROKER_URL=holdfast://ada:wrong@"+node)
	failWith(t, stranger.python(`note.delay("")`), "check the credentials")

	// The embedded server has no operator mode, so a stock server checks the credentials file.
	operator, token := x.operatorServer(), startStock(t, &server.Options{Authorization: "s3cret"})
	succeed(t, x.python(fmt.Sprintf(`
from holdfast_mq import Holdfast
from holdfast_mq._runtime import _io
def ping() -> None: ...
Holdfast(%q, nkey="user.nk", ca="cert.pem", cert="cert.pem", key="cert.pem").queue("Q").task("ping")(ping).enqueue()
_io.call(Holdfast(%[2]q, creds="user.creds")._connection().ready(60))
_io.call(Holdfast(%[3]q, token="s3cret")._connection().ready(60))
app.connection("holdfast://%[2]s", transport_options={"creds": "user.creds"}).connect()
app.connection("holdfast://:s3cret@%[3]s").connect()`, node, operator, token)))
}

// selfSigned returns a certificate for 127.0.0.1 and its key.
func selfSigned(t *testing.T) string {
	key, err := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	check(t, err)
	template := &x509.Certificate{
		SerialNumber: big.NewInt(1), IsCA: true, BasicConstraintsValid: true, IPAddresses: []net.IP{net.IPv4(127, 0, 0, 1)},
		NotBefore: time.Now().Add(-time.Hour), NotAfter: time.Now().Add(time.Hour),
		KeyUsage: x509.KeyUsageCertSign | x509.KeyUsageDigitalSignature,
	}
	template.Subject.CommonName = "holdfast"
	cert, err := x509.CreateCertificate(rand.Reader, template, template, &key.PublicKey, key)
	check(t, err)
	private, err := x509.MarshalPKCS8PrivateKey(key)
	check(t, err)
	return string(pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: cert})) +
		string(pem.EncodeToMemory(&pem.Block{Type: "PRIVATE KEY", Bytes: private}))
}

type keyPair struct {
	nkeys.KeyPair
	public string
	seed   []byte
}

func newKey(t *testing.T, create func() (nkeys.KeyPair, error)) keyPair {
	pair, err := create()
	check(t, err)
	public, err := pair.PublicKey()
	check(t, err)
	seed, err := pair.Seed()
	check(t, err)
	return keyPair{pair, public, seed}
}

// operatorServer writes user.creds, and returns the address of a server that requires it.
func (x celeryTest) operatorServer() string {
	t := x.t
	operator, account, user := newKey(t, nkeys.CreateOperator), newKey(t, nkeys.CreateAccount), newKey(t, nkeys.CreateUser)
	accountJWT, err := jwt.NewAccountClaims(account.public).Encode(operator.KeyPair)
	check(t, err)
	userJWT, err := jwt.NewUserClaims(user.public).Encode(account.KeyPair)
	check(t, err)
	creds, err := jwt.FormatUserConfig(userJWT, user.seed)
	check(t, err)
	x.write(t, "user.creds", string(creds))
	accounts := &server.MemAccResolver{}
	check(t, accounts.Store(account.public, accountJWT))
	return startStock(t, &server.Options{TrustedKeys: []string{operator.public}, AccountResolver: accounts})
}

func startStock(t *testing.T, options *server.Options) (address string) {
	options.Host, options.Port, options.NoSigs = "127.0.0.1", server.RANDOM_PORT, true
	s, err := server.NewServer(options)
	check(t, err)
	s.Start()
	t.Cleanup(s.Shutdown)
	if !s.ReadyForConnections(time.Minute) {
		t.Fatal("nats-server did not start")
	}
	return s.Addr().String()
}
