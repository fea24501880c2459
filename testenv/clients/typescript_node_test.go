package clients

import (
	"os"
	"testing"
)

// testNodeScript checks the life of test nodes. Its temporary directory is empty at the start.
const testNodeScript = `
const assert = require("node:assert/strict");
const { spawnSync } = require("node:child_process");
const { readdirSync } = require("node:fs");
const { tmpdir } = require("node:os");
const { test } = require("node:test");
const { setTimeout: sleep } = require("node:timers/promises");
const { Holdfast } = require("@holdfast-mq/client");
const { TestClient, TestNode } = require("@holdfast-mq/client/testing");

function application() {
  const holdfast = new Holdfast({ credsFile: "missing.creds" });
  const queue = holdfast.queue("Q");
  return { holdfast, queue, echo: queue.task("echo", (value) => value) };
}

test("concurrent tests have their own nodes, whatever the environment says", async () => {
  process.env.NATS_JS_DOMAIN = "elsewhere";
  await Promise.all(["a", "b"].map(async (value) => {
    const { holdfast, queue, echo } = application();
    const node = await TestNode.start(holdfast);
    await assert.rejects(TestNode.start(holdfast), /already has a test node/);
    queue.worker();
    const job = await echo.enqueue(value);
    assert.deepEqual([job.seq, await job.result()], [1, value]);
    await node.close();
    await assert.rejects(echo.enqueue(value), { code: "closed" });
  }));
  assert.deepEqual(readdirSync(tmpdir()), []);
});

test("one application serves several tests, and a running handler does not delay their end", async () => {
  const { holdfast, queue, echo } = application();
  for (let round = 0; round < 2; round++) {
    new TestClient(holdfast);
    await holdfast.close();
    const node = await TestNode.start(holdfast);
    await echo.schedule("yearly", "@yearly", 1);
    const running = new Promise((started) => queue.task("endless", () => new Promise(started)).enqueue());
    queue.worker({ grace: "1h" });
    await running;
    assert.deepEqual(await holdfast.health(), { ok: true });
    await node.close();
  }
});

test("a killed run leaves no process and no directory", async () => {
  const script = 'require("@holdfast-mq/client/testing").TestNode.start().then((node) => {' +
    'console.log(node.console); process.kill(process.pid, "SIGKILL"); })';
  const { stdout, signal } = spawnSync("node", ["-e", script], { encoding: "utf8" });
  assert.match(signal + " " + stdout, /^SIGKILL http:/);
  while (readdirSync(tmpdir()).length > 0 || await fetch(stdout).catch(() => false)) await sleep(20);
});

test("a missing server names the remedy", async () => {
  process.env.PATH = tmpdir();
  const { holdfast } = application();
  for (let round = 0; round < 2; round++) {
    await assert.rejects(TestNode.start(holdfast), /install the package @holdfast-mq.server/);
  }
});
`

// unclosedNodeScript leaves a node and a worker running. Only the worker keeps the process alive until the handler runs.
const unclosedNodeScript = `
import { Holdfast } from "@holdfast-mq/client";
import { TestNode } from "@holdfast-mq/client/testing";
const holdfast = new Holdfast();
await TestNode.start(holdfast);
const queue = holdfast.queue("Q");
await queue.task("t", () => console.log("ran")).enqueue(undefined, { delay: "1s" });
queue.worker();
`

func (p nodeProject) testTestNode(t *testing.T) {
	t.Parallel()
	p.succeeds(t, "node", p.write(t, "nodes.cjs", testNodeScript))
	if os.Getenv("SOAK") == "1" { // the worker must be idle for several seconds
		p.prints(t, "ran\n", p.write(t, "unclosed.mjs", unclosedNodeScript))
	}
}
