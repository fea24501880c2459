package clients

import (
	"bytes"
	"strings"
	"testing"
)

// nodePrelude begins each script of testProcess. The name of the script's queue is its argument.
const nodePrelude = `
import { AsyncLocalStorage } from "node:async_hooks";
import { execFile, execSync, spawn } from "node:child_process";
import { once } from "node:events";
import { createServer } from "node:http";
import { setTimeout as sleep } from "node:timers/promises";
const user = new AsyncLocalStorage();
const { Holdfast } = await user.run("importer", async () => (await import("node:module")).createRequire(import.meta.url)("@holdfast-mq/client"));
const holdfast = new Holdfast();
const queue = holdfast.queue(process.argv[2]);
const signal = (name = "SIGTERM") => process.kill(process.pid, name);
const listen = async (handler) => {
  const server = createServer(handler).listen(0, "127.0.0.1");
  await once(server, "listening");
  return [server, "127.0.0.1:" + server.address().port];
};
`

// nodeScripts must end by themselves, and print what is wanted.
var nodeScripts = []struct{ name, script, want string }{
	{"a signal beside an HTTP server", `
await listen();
setInterval(() => {}, 50);
await queue.task("t", async (_, job) => {
  signal();
  signal("SIGINT"); // the copy that a launcher forwards
  await sleep(1500);
  console.log("aborted", job.abortSignal.aborted);
}).enqueue();
await queue.work({ grace: "1h" });
console.log("healthy", (await holdfast.health()).ok);
await sleep(2000);
execFile("sleep", ["2"], () => console.log("cleaned up"));
`, "aborted false\nhealthy false\ncleaned up\n"},

	{"a handler of the application", `
await listen();
process.once("SIGTERM", () => sleep(7000).then(() => console.log("flushed")));
await queue.task("t", () => signal()).enqueue();
await queue.work({ grace: "1s" });
`, "flushed\n"},

	{"a server that the application drains", `
const [server, address] = await listen(async (_, response) => {
  await sleep(7000);
  response.setHeader("Connection", "close").end();
});
process.on("SIGTERM", () => server.close(() => console.log("drained")));
fetch("http://" + address);
await once(server, "request");
await queue.task("t", () => signal()).enqueue();
await queue.work({ grace: "1s" });
`, "drained\n"},

	{"a later signal ends the grace", `
await queue.task("t", async (_, job) => {
  signal();
  while ((await holdfast.health()).ok);
  setTimeout(signal, 1100);
  await once(job.abortSignal, "abort");
  console.log(job.abortSignal.reason.code);
}).enqueue();
await queue.work({ grace: "1h" });
`, "closed\n"},

	{"a signal without a server", `
const [, address] = await listen(); // never greets a NATS client
const offline = new Holdfast({ servers: address }).queue("Q");
offline.task("t", () => {});
setTimeout(signal, 500);
await offline.work();
console.log("stopped");
`, "stopped\n"},

	{"a loop that restarts its worker", `
await queue.task("t", () => signal()).enqueue();
for (;;) console.log("stopped", await queue.work());
`, "stopped undefined\n"},

	{"a restarting loop leaves time for a pending timer", `
await listen();
await queue.task("t", () => {
  setTimeout(console.log, 2500, "written");
  signal();
}).enqueue();
for (;;) await queue.work({ grace: "1h" });
`, "written\n"},

	{"a passive listener, as of signal-exit, does not handle a signal", `
globalThis[Symbol.for("signal-exit emitter")] = { count: 1 };
process.on("SIGHUP", () => {});
await queue.task("t", () => signal("SIGHUP")).enqueue();
await queue.work();
console.log("stopped");
signal(); // makes it a requested stop, which ends with code 0
await sleep(100);
`, "stopped\n"},

	{"a domain from the environment is named when nothing answers", `
process.env.NATS_JS_DOMAIN = "elsewhere";
const error = await new Holdfast({ requestTimeout: "5s" }).queue(queue.name).counts().catch(String);
console.log(error.includes("NATS_JS_DOMAIN"));
`, "true\n"},

	{"enqueues outlast a blocked event loop, and start no thread", `
process.on("worker", () => console.log("thread"));
const [connected, dialing] = ["a", "b"].map((name) => new Holdfast({ name, requestTimeout: "5s" }).queue(queue.name).task("t"));
await connected.enqueue();
const jobs = [connected.enqueue(), dialing.enqueue()];
for (let i = 0; i < 20; i++) await null; // sends the first job, but reads no reply
Atomics.wait(new Int32Array(new SharedArrayBuffer(4)), 0, 0, 6000);
console.log((await Promise.all(jobs)).map((job) => job.seq).join());
`, "2,3\n"},

	{"a worker's thread replaces the direct connection", `
const sockets = [];
(await import("node:diagnostics_channel")).subscribe("net.client.socket", ({ socket }) => sockets.push(socket));
const result = (await queue.task("t", () => "done").enqueue()).result();
await new Promise(setImmediate);
queue.work();
console.log(await result, sockets.length);
while (!sockets[0].destroyed) await sleep(20);
await holdfast.close();
`, "done 1\n"},

	{"each run has a fresh context", `
const task = queue.task("t", (name) => {
  const found = user.getStore();
  user.enterWith(name);
  return found;
});
const jobs = await user.run("producer", () => task.enqueueAll([..."abcd"].map((args) => ({ args }))));
user.run("starter", () => queue.work({ concurrency: 2 }));
console.log(JSON.stringify(await Promise.all(jobs.map((job) => job.result()))));
await holdfast.close();
`, "[null,null,null,null]\n"},

	{"a child process has default signal handling", `
const job = await queue.task("t", () => execSync("sh -c 'kill $$; exit 0'; echo $?").toString().trim()).enqueue();
queue.work();
console.log(await job.result());
await holdfast.close();
`, "143\n"},

	{"queues share a probe, which answers beside a blocked event loop", `
const [server, healthListen] = await listen();
await once(server.close(), "close");
const other = holdfast.queue(queue.name + "_2");
other.task("t", () => {});
const probe = "fetch('http://" + healthListen + "/livez').then((response) => console.log(response.status))";
const job = await queue.task("t", () => execSync("node", { input: probe }).toString().trim()).enqueue();
process.env.HOLDFAST_HEALTH_LISTEN = healthListen;
for (const each of [queue, other]) each.work();
console.log(await job.result());
await holdfast.close();
`, "200\n"},

	{"a peer takes the port of a probe that closes", `
const [server, healthListen] = await listen();
await once(server.close(), "close");
const workers = [];
for (const name of ["first", "second"]) { // each name has its own thread
  const other = new Holdfast({ name }).queue(queue.name + name);
  const job = await other.task("t", () => {}).enqueue();
  workers.push(other.worker({ healthListen }));
  await job.result();
}
const status = () => fetch("http://" + healthListen + "/readyz").then((reply) => reply.status, () => "refused");
await workers[0].stop();
while ((await status()) !== 200) await sleep(20);
await workers[1].stop();
console.log(await status());
`, "refused\n"},

	{"clients and copies of the package share a thread and their errors", `
let threads = 0;
process.on("worker", () => threads++);
const require = (await import("node:module")).createRequire(import.meta.url);
for (const path in require.cache) delete require.cache[path];
const copy = require("@holdfast-mq/client");
queue.task("t", () => Promise.reject(new copy.PermanentError("no")));
const clients = Array.from({ length: 20 }, () => new copy.Holdfast());
const jobs = await Promise.all(clients.map((client) => client.queue(queue.name).task("t").enqueue()));
const results = jobs.slice(0, 2).map((job) => job.result().catch((error) => error.reason ?? error.code));
await clients[0].close();
console.log(await results[0]);
queue.work();
console.log(await results[1], threads, copy.Holdfast === Holdfast);
await holdfast.close();
`, "closed\nterm 1 false\n"},

	{"a key that a strict schema does not declare", `
const { z } = await import("zod");
queue.task("t", { schema: z.strictObject({ a: z.number() }) }, () => {});
const job = await queue.task("t").enqueue({ a: 1, added: 2 }, { maxAttempts: 1 });
queue.work();
let info;
while (["ready", "running"].includes((info = await job.info()).state)) await sleep(50);
console.log(info.state, info.errors.length);
await holdfast.close();
`, "delayed 0\n"},
}

// hangingScript blocks its event loop for good after an await, beside a job with the same timeout and one with none.
// Its second run finds the same jobs by their IDs.
const hangingScript = `
const first = !process.argv[3];
let waiting = 0;
const wait = queue.task("wait", () => (first ? new Promise(() => waiting++) : "done"));
const hang = queue.task("hang", async () => {
  spawn("sh", ["-c", "sleep 60; echo the subprocess has survived"], { stdio: "inherit" });
  do await sleep(1); while (waiting < 2);
  for (;;) Atomics.wait(new Int32Array(new SharedArrayBuffer(4)), 0, 0, 100);
});
const jobs = [
  await wait.enqueue(0, { id: "a", maxAttempts: 1 }),
  await wait.enqueue(0, { id: "b", maxAttempts: 1, timeout: "2s" }),
  await hang.enqueue(0, { id: "c", maxAttempts: 1, timeout: "2s" }),
];
queue.work();
for (const job of jobs) console.log(await job.result().catch((error) => error.lastError));
await holdfast.close();
`

// testProcess checks how the installed package treats its process: signals, contexts and a hung event loop.
func (p nodeProject) testProcess(t *testing.T) {
	t.Parallel()
	run := func(t *testing.T, script string, args ...string) (stdout, stderr string, err error) {
		queue := strings.NewReplacer("/", "_", ",", "").Replace(t.Name())
		cmd := p.command(t, "node", append([]string{p.write(t, queue+".mjs", nodePrelude+script), queue}, args...)...)
		var log bytes.Buffer
		cmd.Stderr = &log
		out, err := cmd.Output()
		return string(out), log.String(), err
	}
	t.Run("a hung event loop", func(t *testing.T) {
		t.Parallel()
		out, log, err := run(t, hangingScript)
		if err == nil || out != "" || !strings.Contains(log, "abandoned handler of job 3 of task hang; the process exits") {
			t.Fatalf("the worker ended with %v and printed:\n%s%s", err, out, log)
		}
		out, log, err = run(t, hangingScript, "again")
		if err != nil || !strings.HasPrefix(out, "done\ndone\n") || !strings.Contains(out, "timed out") {
			t.Errorf("the next worker ended with %v and printed:\n%s%s", err, out, log)
		}
	})
	for _, c := range nodeScripts {
		t.Run(c.name, func(t *testing.T) {
			t.Parallel()
			if out, log, err := run(t, c.script); err != nil || out != c.want {
				t.Errorf("the script ended with %v and printed:\n%swant:\n%slog:\n%s", err, out, c.want, log)
			}
		})
	}
}
