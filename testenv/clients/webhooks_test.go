package clients

import (
	"cmp"
	"crypto/hmac"
	"crypto/sha256"
	"fmt"
	"io"
	"net/http"
	"net/url"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/holdfast-mq/holdfast/testenv/process"
)

const (
	webhookExamples = "../../docs/examples/webhooks"
	senderSecret    = "whsec_genuine"
	tolerance       = 5 * time.Minute
)

// The senders, in the order of the links that the examples print.
var senders = []string{"stripe", "github", "slack"}

func TestWebhookRecipes(t *testing.T) {
	t.Parallel()
	quotesExamples(t, "webhooks.md", webhookExamples)
	guide := firstMatch(t, "docs/guide/webhooks.md", "(?s)(.*)")
	for _, block := range regexp.MustCompile("(?s)```python\n(.*?)```").FindAllStringSubmatch(guide, -1) {
		checkOrder(t, firstMatch(t, "docs/examples/webhooks/hooks.py", "(?s)(.*)"), block[1])
	}
	t.Run("TypeScript", func(t *testing.T) {
		t.Parallel()
		p := newNodeProject(t, webhookExamples)
		insertBefore(t, filepath.Join(p.dir, "hooks.ts"), `console.log("handled"`,
			`if (process.env.BROKEN) throw new PermanentError("broken");`)
		succeed(t, p.command(t, "npx", "tsc", "--strict", "--module", "nodenext", "--types", "node", "--skipLibCheck", "hooks.ts"))
		checkWebhookRecipes(t, p.server, p.command(t, "node", "hooks.js", "links"), func() *exec.Cmd { return p.command(t, "node", "hooks.js") })
	})
	t.Run("Python", func(t *testing.T) {
		t.Parallel()
		python := cmp.Or(os.Getenv("PYTHON"), "python3")
		p := pythonProject{cluster: startCluster(t, 1), dir: t.TempDir(), venv: newVenv(t, python, "otel", "stripe==17.2.0", "slack_sdk==3.54.0")}
		check(t, os.CopyFS(p.dir, os.DirFS(webhookExamples)))
		insertBefore(t, filepath.Join(p.dir, "hooks.py"), `print(f"handled`,
			`if os.getenv("BROKEN"): raise PermanentError("broken")`+"\n    ")
		succeed(t, p.command(t, python, "-m", "mypy", "--strict", "--python-executable", filepath.Join(p.venv, "bin", "python"),
			"--cache-dir", os.DevNull, filepath.Join(p.dir, "hooks.py")))
		checkWebhookRecipes(t, p.cluster, p.tool(t, "python", "hooks.py"), func() *exec.Cmd { return p.tool(t, "holdfast-mq", "hooks") })
	})
}

// insertBefore adds code to the copy of an example.
func insertBefore(t *testing.T, path, anchor, code string) {
	t.Helper()
	source, err := os.ReadFile(path)
	check(t, err)
	if count := strings.Count(string(source), anchor); count != 1 {
		t.Fatalf("%s has %q %d times, want once", path, anchor, count)
	}
	check(t, os.WriteFile(path, []byte(strings.Replace(string(source), anchor, code+anchor, 1)), 0o600))
}

func checkWebhookRecipes(t *testing.T, c cluster, printLinks *exec.Cmd, newWorker func() *exec.Cmd) {
	c.runScript(t, firstMatch(t, "docs/guide/webhooks.md", "(holdfast queue add .*)"))
	printLinks.Env = append(printLinks.Env, "GATEWAY_URL="+startGatewayBehindNginx(t, c), "HOLDFAST_LINK_SECRET="+linkSecret)
	links := regexp.MustCompile(`(?m)^http\S+`).FindAllString(succeed(t, printLinks), -1)
	const stored = `"duplicate":false`
	send := func(event, secret string, age time.Duration) {
		for i, sender := range senders {
			body, headers := signEvent(sender, event, secret, time.Now().Add(-age))
			if secret != senderSecret { // a link must not let a request choose its job's ID
				headers["Idempotency-Key"] = sender + ":" + sender + "_" + event
			}
			checkOrder(t, postWebhook(t, links[i], body, headers), "202", stored)
		}
	}
	// work runs a worker until the queue is empty, and checks which events of each sender it has handled.
	// The variables in env override those of a healthy worker.
	work := func(env []string, events ...string) string {
		t.Helper()
		worker := newWorker()
		worker.Env = slices.Concat(worker.Env, secretVariables(senderSecret), env)
		log := startLogging(t, worker, "")
		c.awaitOutput(t, "job ls HOOKS", "No jobs found")
		check(t, worker.Process.Signal(syscall.SIGTERM))
		_ = worker.Wait() // it may report the signal
		var want []string
		for _, sender := range senders {
			for _, event := range events {
				want = append(want, sender+"_"+event)
			}
		}
		var got []string
		for _, match := range regexp.MustCompile(`handled \w+:(\w+)`).FindAllStringSubmatch(log(), -1) {
			got = append(got, match[1])
		}
		slices.Sort(got)
		slices.Sort(want)
		if !slices.Equal(got, want) {
			t.Fatalf("the worker has handled %q, want %q", got, want)
		}
		return log()
	}
	checkOrder(t, postWebhook(t, links[2], `{"type":"url_verification","challenge":"3eZb"}`, nil), "200 3eZb")

	// Outside the soak, the signatures are almost too old when they arrive, so that the worker need not be away for long.
	away := 15 * time.Second
	if os.Getenv("SOAK") == "1" {
		away = tolerance
	}
	send("resent", senderSecret, tolerance-away)
	send("redriven", senderSecret, tolerance-away)
	work(secretVariables("whsec_wrong"))
	send("late", senderSecret, tolerance-away)
	send("forged", "whsec_forged", 0)
	send("contested", "whsec_forged", 0)
	send("contested", senderSecret, 0)
	send("repeated", senderSecret, 0)
	send("repeated", senderSecret, 0)
	for _, i := range []int{0, 2} { // GitHub signs no time
		body, headers := signEvent(senders[i], "replayed", senderSecret, time.Now().Add(-2*tolerance))
		checkOrder(t, postWebhook(t, links[i], body, headers), stored)
	}
	<-time.After(away + 2*time.Second)
	send("resent", senderSecret, 0)
	work(nil, "late", "resent", "contested", "repeated")

	send("workResent", senderSecret, 0)
	send("workRedriven", senderSecret, 0)
	work([]string{"BROKEN=1"})
	send("workResent", senderSecret, 0)
	send("late", senderSecret, 0)
	send("forged", senderSecret, 0) // the genuine event of that ID
	work(nil, "workResent", "forged")

	c.holdfast(t, "queue", "redrive", "HOOKS")
	work(nil, "redriven", "workRedriven")

	// Slack's notices have no event, and so no ID.
	const notice = `{"type":"app_rate_limited","minute_rate_limited":1518467820}`
	checkOrder(t, postWebhook(t, links[2], notice, signBody("slack", "", notice, senderSecret, time.Now())), stored)
	if log := work(nil); !strings.Contains(log, "app_rate_limited") {
		t.Errorf("the worker has not handled Slack's notice:\n%s", log)
	}

	// Each tenant has its own IDs, so both events run.
	shared := slices.Clone(links)
	for _, tenant := range []string{"acme", "bolt"} {
		for i, link := range shared {
			links[i] = withTenant(t, c, link, tenant)
		}
		send("perTenant", senderSecret, 0)
	}
	work(nil, "perTenant", "perTenant")
}

// withTenant signs a link again, with a tenant.
func withTenant(t *testing.T, c cluster, link, tenant string) string {
	t.Helper()
	parsed, err := url.Parse(link)
	check(t, err)
	query := parsed.Query()
	query.Del("issued")
	query.Del("expires")
	query.Del("signature")
	query.Set("tenant", tenant)
	parsed.RawQuery = query.Encode()
	sign := exec.CommandContext(bounded(t), filepath.Join(c.bin, "holdfast"), "link", "POST", parsed.String())
	sign.Env = []string{"HOLDFAST_LINK_SECRET=" + linkSecret}
	return strings.TrimSpace(succeed(t, sign))
}

func secretVariables(secret string) []string {
	return []string{"STRIPE_SECRET=" + secret, "GITHUB_SECRET=" + secret, "SLACK_SECRET=" + secret}
}

// signEvent follows each sender's documented format.
func signEvent(sender, event, secret string, at time.Time) (body string, headers map[string]string) {
	id := sender + "_" + event
	body = fmt.Sprintf("{\n  \"id\": %q, \"event_id\": %[1]q, \"object\": \"event\", \"type\": \"a\", \"event\": {\"type\": \"<ü>\\/\"}\n}\n", id)
	return body, signBody(sender, id, body, secret, at)
}

func signBody(sender, id, body, secret string, at time.Time) (headers map[string]string) {
	seconds := fmt.Sprint(at.Unix())
	sign := func(prefix string) string {
		mac := hmac.New(sha256.New, []byte(secret))
		mac.Write([]byte(prefix + body))
		return fmt.Sprintf("%x", mac.Sum(nil))
	}
	return map[string]map[string]string{
		"stripe": {"Stripe-Signature": "t=" + seconds + ",v1=" + sign(seconds+".")},
		"github": {"X-Hub-Signature-256": "sha256=" + sign(""), "X-GitHub-Delivery": id, "X-GitHub-Event": "push"},
		"slack":  {"X-Slack-Signature": "v0=" + sign("v0:"+seconds+":"), "X-Slack-Request-Timestamp": seconds},
	}[sender]
}

func postWebhook(t *testing.T, link, body string, headers map[string]string) string {
	t.Helper()
	request, err := http.NewRequestWithContext(bounded(t), http.MethodPost, link, strings.NewReader(body))
	check(t, err)
	request.Close = true
	request.Header.Set("Content-Type", "application/json")
	for name, value := range headers {
		request.Header.Set(name, value)
	}
	reply, err := http.DefaultClient.Do(request)
	check(t, err)
	defer reply.Body.Close()
	text, err := io.ReadAll(reply.Body)
	check(t, err)
	return fmt.Sprint(reply.StatusCode, " ", string(text))
}

// startGatewayBehindNginx returns the URL of nginx, which has its default settings except for its files.
func startGatewayBehindNginx(t *testing.T, c cluster) string {
	t.Helper()
	inner, outer := fmt.Sprint("127.0.0.1:", reservePort(t)), fmt.Sprint("127.0.0.1:", reservePort(t))
	gateway := exec.CommandContext(t.Context(), filepath.Join(c.bin, "holdfast"), "http", "--listen", inner, "--server", c.url)
	gateway.Env = []string{"HOLDFAST_LINK_SECRET=" + linkSecret}
	startLogging(t, gateway, "Listening on")
	dir := t.TempDir()
	config := `daemon off; master_process off; pid pid; error_log stderr; events {}
		http {
			access_log off; client_body_temp_path a; proxy_temp_path b; fastcgi_temp_path c; uwsgi_temp_path d; scgi_temp_path e;
			server { listen ` + outer + `; location / { proxy_pass http://` + inner + `; } }
		}`
	check(t, os.WriteFile(filepath.Join(dir, "nginx.conf"), []byte(config), 0o600))
	nginx, _ := exec.LookPath("nginx")
	startLogging(t, exec.CommandContext(t.Context(), cmp.Or(nginx, "/usr/sbin/nginx"), "-p", dir, "-c", "nginx.conf"), "")
	check(t, process.Until(bounded(t), func() error { return c.command(t, "curl", "-sf", outer+"/readyz").Run() }))
	return "http://" + outer
}

func TestFormApprovalEndsOnTheApplicationsPage(t *testing.T) {
	t.Parallel()
	chromium, err := exec.LookPath("chromium")
	check(t, err)
	c := startCluster(t, 1)
	c.holdfast(t, "queue", "add", "ORDERS")
	c.holdfast(t, "job", "add", "ORDERS", "order", "{}")
	browser := c.command(t, "node", "console/form.mjs", filepath.Join(c.bin, "holdfast"), startGatewayBehindNginx(t, c))
	browser.Env = append(browser.Env, "TMPDIR="+os.TempDir(), "CHROMIUM="+chromium, "HOLDFAST_LINK_SECRET="+linkSecret)
	browser.Cancel = func() error { return browser.Process.Signal(syscall.SIGTERM) }
	succeed(t, browser)
}
