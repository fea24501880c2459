package clients

import (
	"bytes"
	"cmp"
	"fmt"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"
)

const typeScriptExamples = "../../docs/examples/typescript"

func TestTypeScriptTutorialQuotesItsExamples(t *testing.T) {
	quotesExamples(t, "typescript.md", typeScriptExamples)
	quotesExamples(t, "../reference/typescript.md", typeScriptExamples)
	quotesExamples(t, "output.md", filepath.Dir(typeScriptExamples))
	quotesExamples(t, "testing.md", typeScriptExamples)
}

// quotesExamples requires that each block of TypeScript in a guide is a part of a file below dir.
func quotesExamples(t *testing.T, guide, dir string) {
	t.Helper()
	page, err := os.ReadFile("../../docs/guide/" + guide)
	check(t, err)
	var sources [][]byte
	check(t, filepath.WalkDir(dir, func(name string, _ os.DirEntry, err error) error {
		if err != nil || filepath.Ext(name) != ".ts" {
			return err
		}
		source, err := os.ReadFile(name)
		sources = append(sources, source)
		return err
	}))
	blocks := regexp.MustCompile("(?s)```(?:ts|typescript)\n(.*?)```").FindAllSubmatch(firstJob.ReplaceAll(page, nil), -1)
	if len(blocks) == 0 {
		t.Fatal("the tutorial has no TypeScript")
	}
	for _, block := range blocks {
		if !slices.ContainsFunc(sources, func(source []byte) bool { return bytes.Contains(source, block[1]) }) {
			t.Errorf("no file of %s contains:\n%s", dir, block[1])
		}
	}
}

// enqueueOnlyScript never closes its client.
const enqueueOnlyScript = `
const { Holdfast } = require("@holdfast-mq/client");
new Holdfast().queue("SCRIPTS").task("t").enqueue(1).then((job) => console.log(job.seq));
`

// bundledScript has no top-level await, so that it can be bundled in both formats.
const bundledScript = `
import { Holdfast } from "@holdfast-mq/client";
const holdfast = new Holdfast();
const queue = holdfast.queue("BUNDLES");
const double = queue.task("double", (n) => 2 * n);
double.enqueue(21).then(async (job) => {
  queue.work();
  console.log(await job.result(), (await holdfast.health()).ok);
  await holdfast.close();
  console.log((await holdfast.health()).ok);
});
`

// ownConnectionScript gives the library a connection of the application's own nats.js.
const ownConnectionScript = `
import { Holdfast } from "@holdfast-mq/client";
import { connect } from "@nats-io/transport-node";
connect({ servers: process.env.NATS_URL }).then(async (connection) => {
  const job = await new Holdfast({ connection }).queue("OWN").task("t").enqueue(1);
  console.log(job.seq);
  await connection.close();
});
`

// edgeRuntimeScript calls the edge function as its runtime would.
const edgeRuntimeScript = `
import edge from "./edge.bundle.mjs";
const request = new Request("http://localhost/", { method: "POST", body: "eve@example.com" });
const response = await edge.fetch(request, { NATS_URL: process.argv[2] });
const { seq } = await response.json();
const { mail } = await import("./mail.js");
console.log(response.status, await mail.job({ seq }).result());
`

const typeScriptWorkflowsOutput = `flight T1, hotel in Lisbon
cancelled flight T2
no hotel in Atlantis
to the manager: Pay 120 EUR?
paying 120
paid
charged ada-1
1
screened O1
charged O1
[ 'parcel with book', 'parcel with lamp' ]
`

func TestTypeScriptTutorial(t *testing.T) {
	t.Parallel()
	p := newNodeProject(t, typeScriptExamples)
	p.succeeds(t, "node_modules/.bin/tsc", "--strict", "--skipLibCheck", "--module", "nodenext", "--target", "es2022", "web/page.ts",
		"--types", "node", "mail.test.ts", "worker.ts", "main.ts", "workflows.test.ts", "node.test.ts", "edge.ts", "agent.ts")

	t.Run("tests", func(t *testing.T) {
		for file, want := range map[string]string{
			"mail.test.js": "# pass 2\n", "workflows.test.js": "# pass 7\n", "node.test.js": "# pass 1\n",
		} {
			if out := p.succeeds(t, "node", "--test-reporter=tap", file); !strings.Contains(out, want) {
				t.Errorf("%s should print %q:\n%s", file, want, out)
			}
		}
	})
	t.Run("mail", func(t *testing.T) {
		p.startWorker(t)
		p.prints(t, "sent welcome to ada@example.com\n2\n", "main.js")
	})
	t.Run("workflows", func(t *testing.T) {
		var log bytes.Buffer
		cmd := p.command(t, "node", "workflows.js")
		cmd.Stderr = &log
		if out, err := cmd.Output(); err != nil || string(out) != typeScriptWorkflowsOutput {
			t.Errorf("the example ended with %v and printed:\n%swant:\n%slog:\n%s", err, out, typeScriptWorkflowsOutput, &log)
		}
	})
	t.Run("agent", func(t *testing.T) { streamsAnswer(t, p.command(t, "node", "agent.js")) })
	t.Run("a script that requires the library and only enqueues", func(t *testing.T) {
		p.prints(t, "1\n", p.write(t, "enqueue.cjs", enqueueOnlyScript))
	})
	for format, name := range map[string]string{"esm": "app.mjs", "cjs": "app.cjs"} {
		t.Run("a bundle in "+format, func(t *testing.T) {
			bundle := filepath.Join(t.TempDir(), name) // away from node_modules
			p.succeeds(t, "node_modules/.bin/esbuild", p.write(t, "bundled.js", bundledScript), "--bundle", "--minify",
				"--platform=node", "--format="+format, "--outfile="+bundle)
			p.prints(t, "42 true\nfalse\n", bundle)
		})
	}
	t.Run("a bundle with the application's own connection", func(t *testing.T) {
		bundle := filepath.Join(t.TempDir(), "app.cjs")
		p.succeeds(t, "node_modules/.bin/esbuild", p.write(t, "own.js", ownConnectionScript), "--bundle", "--platform=node",
			"--outfile="+bundle)
		p.prints(t, "1\n", bundle)
	})
	t.Run("the worker of a service", func(t *testing.T) {
		p.server.holdfast(t, "queue", "add", "EMAILS")
		p.server.holdfast(t, "job", "add", "EMAILS", "notify", `{"to": "ada"}`)
		worker := p.write(t, "notifier.mts", firstMatch(t, "docs/operations/queues.md", "(?s)## Services\n.*?```ts\n(.*?)```"))
		startLogging(t, p.command(t, "node", worker), "notified ada")
		checkOrder(t, p.server.holdfast(t, "queue", "info", "EMAILS"), "notifier")
	})
	t.Run("process", p.testProcess)
	t.Run("test node", p.testTestNode)
	t.Run("production", p.testInProduction)
	t.Run("web page", p.testWebPage)
	t.Run("WebSocket", func(t *testing.T) {
		// For this platform, esbuild rejects any import of a Node module.
		p.succeeds(t, "node_modules/.bin/esbuild", "edge.ts", "--bundle", "--platform=browser", "--format=esm",
			"--outfile=edge.bundle.mjs")
		p.startWorker(t)
		p.prints(t, "202 sent welcome to eve@example.com\n", "--experimental-websocket", "--no-warnings",
			p.write(t, "runtime.js", edgeRuntimeScript), "ws://"+p.webSocket)
	})
}

// streamsAnswer runs the agent of the guide to output, whose first try fails.
func streamsAnswer(t *testing.T, agent *exec.Cmd) {
	t.Helper()
	var log bytes.Buffer
	agent.Stderr = &log
	if out, err := agent.Output(); err != nil || string(out) != "Let me\nYou asked: why?\n" {
		t.Errorf("the agent ended with %v and printed:\n%slog:\n%s", err, out, &log)
	}
}

// A nodeProject is a directory with the files of an example and the installed tarball, and a server for it.
type nodeProject struct {
	server    cluster
	dir       string
	webSocket string
}

func newNodeProject(t *testing.T, examples string) nodeProject {
	t.Helper()
	pattern := cmp.Or(os.Getenv("NPM_TARBALL"), filepath.Join(binDir, "dist", "holdfast-mq-client-*.tgz"))
	tarballs, err := filepath.Glob(pattern)
	check(t, err)
	if len(tarballs) != 1 {
		t.Fatalf("%d files match %s; run npm pack in clients/js, and set NPM_TARBALL to its result", len(tarballs), pattern)
	}
	tarball, err := filepath.Abs(tarballs[0])
	check(t, err)

	p := nodeProject{dir: t.TempDir()}
	check(t, os.CopyFS(p.dir, os.DirFS(examples)))
	install := exec.CommandContext(bounded(t), "npm", "install", "--prefer-offline", "--no-audit", "--no-fund",
		"--ignore-scripts", tarball, "typescript@7.1.2", "@types/node@26.6.13", "esbuild@0.28.2", "zod@4.7.4",
		"@nats-io/transport-node@3.5.0")
	install.Dir = p.dir
	if out, err := install.CombinedOutput(); err != nil {
		t.Fatalf("%s: %v\n%s", install, err, out)
	}

	listener, err := new(net.ListenConfig).Listen(t.Context(), "tcp", "127.0.0.1:0")
	check(t, err)
	p.webSocket = listener.Addr().String()
	check(t, listener.Close())
	config := p.write(t, "nats.conf", fmt.Sprintf("websocket { listen: %q, no_tls: true }\n", p.webSocket))
	p.server = startClusterIn(t, t.TempDir(), 1, "--nats-config", config)
	return p
}

// write creates a file in the project and returns its path.
func (p nodeProject) write(t *testing.T, name, content string) string {
	t.Helper()
	path := filepath.Join(p.dir, name)
	check(t, os.WriteFile(path, []byte(content), 0o600))
	return path
}

func (p nodeProject) command(t *testing.T, program string, args ...string) *exec.Cmd {
	cmd := p.server.command(t, program, args...)
	cmd.Dir = p.dir
	return cmd
}

func (p nodeProject) succeeds(t *testing.T, program string, args ...string) string {
	t.Helper()
	cmd := p.command(t, program, args...)
	out, err := cmd.CombinedOutput()
	if err != nil {
		t.Fatalf("%s: %v\n%s", cmd, err, out)
	}
	return string(out)
}

// prints runs node, which must exit by itself.
func (p nodeProject) prints(t *testing.T, want string, args ...string) {
	t.Helper()
	if got := p.succeeds(t, "node", args...); got != want {
		t.Errorf("node %s printed:\n%s\nwant:\n%s", strings.Join(args, " "), got, want)
	}
}

// startWorker runs the tutorial's worker until the test ends. It must then exit silently on SIGTERM.
func (p nodeProject) startWorker(t *testing.T) {
	t.Helper()
	var out bytes.Buffer
	worker := p.command(t, "node", "worker.js")
	worker.Stdout, worker.Stderr = &out, &out
	worker.Cancel = func() error { return worker.Process.Signal(syscall.SIGTERM) }
	worker.WaitDelay = time.Minute
	check(t, worker.Start())
	t.Cleanup(func() {
		_ = worker.Wait() // reports the end of the test's context, even after a clean exit
		if !worker.ProcessState.Success() || out.Len() > 0 {
			t.Errorf("the worker ended with %s and printed:\n%s", worker.ProcessState, &out)
		}
	})
}
