package clients

import (
	"bufio"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strconv"
	"strings"
	"syscall"
	"testing"

	"github.com/holdfast-mq/holdfast/testenv/process"
)

const (
	httpGuide  = "docs/guide/http.md"
	linkSecret = "the-link-secret-of-the-examples-tests"
)

// startLogging runs a command until the test ends, and returns when its log has the text.
func startLogging(t *testing.T, cmd *exec.Cmd, text string) (log func() string) {
	t.Helper()
	file, err := os.Create(filepath.Join(t.TempDir(), "log"))
	check(t, err)
	defer file.Close()
	log = func() string {
		data, err := os.ReadFile(file.Name())
		check(t, err)
		return string(data)
	}
	cmd.Stdout, cmd.Stderr = file, file
	check(t, cmd.Start())
	t.Cleanup(func() {
		_ = cmd.Wait() // the end of the test has killed it
		if t.Failed() {
			t.Logf("log of %s:\n%s", cmd, log())
		}
	})
	check(t, process.Until(bounded(t), func() error {
		if !strings.Contains(log(), text) {
			return fmt.Errorf("%s has not printed %q", cmd, text)
		}
		return nil
	}))
	return log
}

// firstMatch returns the first group of a pattern in a file of the repository.
func firstMatch(t *testing.T, path, pattern string) string {
	t.Helper()
	text, err := os.ReadFile("../../" + path)
	check(t, err)
	match := regexp.MustCompile(pattern).FindSubmatch(text)
	if match == nil {
		t.Fatalf("%s has no match of %s", path, pattern)
	}
	return string(match[1])
}

func TestHTTPGuide(t *testing.T) {
	t.Parallel()
	quotesExamples(t, "http.md", typeScriptExamples)
	example := firstMatch(t, "clients/go/link_example_test.go", "(?s)(func Example.*)")
	checkOrder(t, strings.ReplaceAll(example, "\n\t", "\n"), firstMatch(t, httpGuide, "(?s)```go\n(.*?)```"))

	bin, err := filepath.Abs(binDir)
	check(t, err)
	port, console := strconv.Itoa(reservePort(t)), strconv.Itoa(reservePort(t))
	c := cluster{Cluster: &process.Cluster{}, bin: bin, url: "nats://127.0.0.1:" + port}
	secret := filepath.Join(t.TempDir(), "link.secret")
	check(t, os.WriteFile(secret, []byte(c.holdfast(t, "secret", "new")), 0o600))
	startLogging(t, c.command(t, filepath.Join(bin, "holdfast"), "dev", "--json", "--port", port, "--console-port", console,
		"--link-secret-file", secret), `"url"`)

	script := "curl() { command curl --no-progress-meter --fail-with-body \"$@\"; }\n"
	for _, heading := range []string{"Start with curl", "Signed links", "Receive webhooks"} {
		script += commandsOf(t, httpGuide, heading)
	}
	script += `curl "$("$PYTHON" -c '` + firstMatch(t, httpGuide, "(?s)```python\n(.*?)```") + `')"`
	out := c.runScript(t, strings.NewReplacer(":8222", ":"+console, "link.secret", secret).Replace(script),
		"PYTHON="+os.Getenv("PYTHON"), "PYTHONPATH="+filepath.Join(bin, "..", "clients", "python", "src"))
	const stored, repeated = `{"seq":1,"duplicate":false}`, `{"seq":1,"duplicate":true}`
	checkOrder(t, out, stored, `"result":"HELLO"`, `"result":"AT ONCE"`, `"seq":3`, `"state":"cancelled"`, "event: end",
		repeated, `{"seq":1,"state":"done","result":"HELLO"}`, stored, repeated, "event: end", `"result":"HELLO"`)
}

// TestHTTPExamplesInProduction runs PHP and Ruby against the gateway and the users of the production recipe.
func TestHTTPExamplesInProduction(t *testing.T) {
	t.Parallel()
	const recipe = "docs/operations/production.md"
	p := startProduction(t, "TEXT", firstMatch(t, recipe, "(?s)```hcl\n({ user: links,.*?)```"))
	check(t, os.WriteFile(filepath.Join(p.dir, "link.secret"), []byte(linkSecret), 0o600))
	address := fmt.Sprint("127.0.0.1:", reservePort(t))
	gateway := p.command(t, "sh", "-ec", ". ./passwords.conf\n"+strings.NewReplacer(
		"tls://n1.example.com:4222", p.url, ":8443", address, "ca.pem", "server.pem", "gateway", "server", "holdfast", "exec holdfast",
	).Replace(commandsOf(t, recipe, "Add the HTTP gateway")))
	gateway.Dir = p.dir
	startLogging(t, gateway, "Listening on")
	startLogging(t, p.as("worker").command(t, filepath.Join(p.bin, "holdfast"), "work", "TEXT", "--", "tr", "a-z", "A-Z"), "")

	certificate := filepath.Join(p.dir, "server.pem")
	for language, file := range map[string]string{"php": "shout.php", "ruby": "shout.rb"} {
		t.Run(language, func(t *testing.T) {
			shout := func(user string) (string, error) {
				cmd := p.as(user).command(t, language, "../../docs/examples/http/"+file, language+"/a b+ü?&#%'*~", "hello ✓")
				cmd.Env = append(cmd.Env, "GATEWAY_URL=https://"+address, "SSL_CERT_FILE="+certificate,
					"HOLDFAST_LINK_SECRET="+linkSecret, "LANG=C.UTF-8")
				out, err := cmd.CombinedOutput()
				return strings.TrimSpace(string(out)), err
			}
			out, err := shout("caller")
			result, link, _ := strings.Cut(out, "\n")
			if err != nil || result != "HELLO ✓" {
				t.Fatalf("%v\n%s", err, out)
			}
			checkOrder(t, p.run(t, "curl", "-sS", "--cacert", certificate, link), `"state":"done"`, `"result":"HELLO ✓"`)
			if out, err := shout("worker"); err == nil || !strings.Contains(out, "403") {
				t.Errorf("a user who may not enqueue got %v:\n%s", err, out)
			}
		})
	}
}

// testWebPage runs the compiled example in web. The browser's script asks for each fault while the output streams.
func (p nodeProject) testWebPage(t *testing.T) {
	chromium, err := exec.LookPath("chromium")
	check(t, err)
	p.server = startCluster(t, 3)
	address, port := fmt.Sprint("127.0.0.1:", reservePort(t)), strconv.Itoa(reservePort(t))
	p.server.env = []string{"GATEWAY_URL=http://" + address, "HOLDFAST_LINK_SECRET=" + linkSecret, "PORT=" + port, "CHROMIUM=" + chromium}
	applicationLog := startLogging(t, p.command(t, "node", "web/server.js"), "Open http")

	// The gateway connects to the leader, so that the kill also ends its connection.
	var gateway *exec.Cmd
	var leader *process.Node
	startGateway := func() {
		leader, err = p.server.Leader(bounded(t), streamGroup)
		check(t, err)
		gateway = p.command(t, filepath.Join(p.server.bin, "holdfast"), "http", "--listen", address, "--server", "nats://"+leader.Client)
		startLogging(t, gateway, "Listening on")
	}
	startGateway()

	browser := p.server.command(t, "node", "console/example.mjs", "http://127.0.0.1:"+port+"/")
	browser.Env = append(browser.Env, "TMPDIR="+os.TempDir()) // the path of Chromium's socket must be short
	browser.Cancel = func() error { return browser.Process.Signal(syscall.SIGTERM) }
	var log strings.Builder
	browser.Stderr = &log
	requests, err := browser.StdoutPipe()
	check(t, err)
	confirmations, err := browser.StdinPipe()
	check(t, err)
	check(t, browser.Start())
	for actions := bufio.NewScanner(requests); actions.Scan(); {
		switch actions.Text() {
		case "start the gateway":
			startGateway()
		case "stop the gateway":
			check(t, gateway.Process.Signal(syscall.SIGTERM))
			check(t, gateway.Wait())
		case "kill the gateway":
			check(t, gateway.Process.Kill())
			_ = gateway.Wait() // reports the signal
		case "kill the leader":
			check(t, leader.Kill())
		default:
			t.Errorf("the script asks to %q", actions.Text())
		}
		_, err = fmt.Fprintln(confirmations, "done")
		check(t, err)
	}
	err = browser.Wait()
	t.Log(&log)
	check(t, err)
	if got := strings.Count(applicationLog(), `published "Dear`); got != 1 {
		t.Errorf("%d drafts were published, want only the approved one", got)
	}
}
