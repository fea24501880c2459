package clients

import (
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/holdfast-mq/holdfast/testenv/process"
)

const frameworkExamples = "../../docs/examples/node-frameworks"

// jestWithServer runs beside the examples' tests.
const jestWithServer = `
const { Holdfast } = require("@holdfast-mq/client");
test("a worker with fake timers", async () => {
  jest.useFakeTimers();
  const holdfast = new Holdfast();
  const queue = holdfast.queue("JEST" + process.pid);
  const job = await queue.workflow("double", (n, job) => job.step("a", () => 2 * n)).enqueue(21);
  void queue.work();
  expect(await job.result()).toBe(42);
  await holdfast.close();
}, 60_000);
`

// withoutFetch stops the development server of Next.js from looking for a newer version, for which it has no setting.
const withoutFetch = `globalThis.fetch = () => Promise.reject(new Error("offline"));`

func TestNodeFrameworks(t *testing.T) {
	quotesExamples(t, "node-frameworks.md", frameworkExamples)
	if os.Getenv("SOAK") != "1" { // the frameworks are large
		return
	}
	p := newNodeProject(t, frameworkExamples)
	p.succeeds(t, "node_modules/.bin/tsc")

	t.Run("Jest", func(t *testing.T) {
		p.write(t, "dist/server.test.js", jestWithServer)
		for _, flags := range [][]string{{"--env=node"}, {"--env=jsdom", `--fakeTimers={"enableGlobally":true}`}} {
			out := p.succeeds(t, "node_modules/.bin/jest", append(flags, "--runInBand", "--testTimeout=60000")...)
			if !strings.Contains(out, "3 passed, 3 total") || strings.Contains(out, "did not exit") {
				t.Errorf("jest %v:\n%s", flags, out)
			}
		}
	})
	t.Run("NestJS", func(t *testing.T) {
		awaitPost(t, p.serve(t, "dist/nest/main.js")+"/users/ada", "1")
		if out := p.succeeds(t, filepath.Join(p.server.bin, "holdfast"), "job", "wait", "MAIL", "1"); !strings.Contains(out, "sent to ada") {
			t.Errorf("the job ended with %s", out)
		}
	})
	const next = "node_modules/.bin/next"
	t.Run("Next.js in production", func(t *testing.T) {
		p.succeeds(t, "env", "NEXT_TELEMETRY_DISABLED=1", next, "build", "next")
		awaitPost(t, p.serve(t, next, "start", "next", "--hostname=127.0.0.1")+"/api/greet", "Hello, Ada")
	})
	tasks, err := os.ReadFile(filepath.Join(p.dir, "next", "lib", "tasks.ts"))
	check(t, err)
	for _, bundler := range []string{"turbopack", "webpack"} {
		t.Run("Next.js in development with "+bundler, func(t *testing.T) {
			p.write(t, "next/lib/tasks.ts", string(tasks))
			url := p.serve(t, next, "dev", "next", "--hostname=127.0.0.1", "--"+bundler) + "/api/greet"
			awaitPost(t, url, "Hello, Ada")
			p.write(t, "next/lib/tasks.ts", strings.Replace(string(tasks), "Hello", "Welcome", 1))
			awaitPost(t, url, "Welcome, Ada")
		})
	}
}

// serve runs a web server until the test ends, and returns its URL. SIGTERM must end it.
func (p nodeProject) serve(t *testing.T, args ...string) string {
	t.Helper()
	listener, err := new(net.ListenConfig).Listen(t.Context(), "tcp", "127.0.0.1:0")
	check(t, err)
	address := listener.Addr().String()
	check(t, listener.Close())
	var out strings.Builder
	cmd := p.command(t, "node", args...)
	cmd.Env = append(cmd.Env, "PORT="+strings.TrimPrefix(address, "127.0.0.1:"), "NEXT_TELEMETRY_DISABLED=1",
		"NEXT_MANUAL_SIG_HANDLE=true", "NODE_OPTIONS=--require="+p.write(t, "offline.cjs", withoutFetch))
	cmd.Stdout, cmd.Stderr, cmd.WaitDelay = &out, &out, time.Minute
	cmd.Cancel = func() error { return cmd.Process.Signal(syscall.SIGTERM) }
	check(t, cmd.Start())
	t.Cleanup(func() {
		_ = cmd.Wait() // reports the end of the test's context
		log := out.String()
		if t.Failed() || cmd.ProcessState.String() == "signal: killed" || strings.Contains(log, "holdfast") {
			t.Errorf("the server ended with %s and printed:\n%s", cmd.ProcessState, log)
		}
	})
	return "http://" + address
}

// awaitPost repeats a request until it gets the wanted body. No reply may be a server error.
func awaitPost(t *testing.T, url, want string) {
	t.Helper()
	ctx := bounded(t)
	check(t, process.Until(ctx, func() error {
		request, err := http.NewRequestWithContext(ctx, http.MethodPost, url, strings.NewReader("Ada"))
		check(t, err)
		response, err := http.DefaultClient.Do(request)
		if err != nil {
			return err
		}
		body, err := io.ReadAll(response.Body)
		check(t, errors.Join(err, response.Body.Close()))
		if response.StatusCode >= http.StatusInternalServerError {
			t.Fatalf("%s: %s %.2000s", url, response.Status, body)
		}
		if string(body) != want {
			return fmt.Errorf("got %.200q, want %q", body, want)
		}
		return nil
	}))
}
