// HOLDFAST_COMPAT, and the warnings that replace rejections.
import assert from "node:assert/strict";
import { AsyncLocalStorage } from "node:async_hooks";
import { readFileSync } from "node:fs";
import { test } from "node:test";
import { runInNewContext } from "node:vm";
import { buildSync } from "esbuild";
import { z } from "zod";
import { readCompat, restores } from "../src/runtime/compat.js";
import "../src/runtime/context.js";
import { Holdfast, PermanentError } from "../src/index.js";
import { TestClient } from "../src/testing.js";
import { ParentLost, toError } from "../src/transport/requests.js";
import { readSettings } from "../src/transport/settings.js";
import { apiPrefix } from "../src/transport/transport.js";
import { setCompat } from "./compat.js";

function setUp(strict = false) {
  const warnings: string[] = [];
  const holdfast = new Holdfast({ logger: { warn: (text) => warnings.push(text), error() {} } });
  return { holdfast, warnings, jobs: new TestClient(holdfast, { strict }), queue: holdfast.queue("Q") };
}

test("the variable has the names and spellings of the shared table", async (t) => {
  const { holdfast, queue } = setUp();
  queue.task("t", () => {});
  const { names, cases } = JSON.parse(readFileSync("../../testenv/cases/compat.json", "utf8")) as {
    names: string[];
    cases: { value: string; context?: boolean; values?: boolean; bad?: boolean; unknown?: string }[];
  };
  setCompat(t, "0.4,0.5,0.6");
  assert.deepEqual([...readCompat()], names);
  for (const { value, context, values, bad = false, unknown } of cases) {
    setCompat(t, value);
    if (unknown === undefined) {
      assert.deepEqual([restores("context"), restores("values"), restores("bad-data")], [context, values, bad], value);
      continue;
    }
    const error = { code: "invalid", message: new RegExp(`unknown name "${unknown}"`) };
    assert.throws(() => new Holdfast(), error);
    assert.throws(() => new TestClient(holdfast), error);
    await assert.rejects(queue.work(), error);
  }
});

test("a runtime without process selects no name", () => {
  const { outputFiles } = buildSync({
    entryPoints: ["src/runtime/compat.ts"],
    bundle: true,
    write: false,
    globalName: "compat",
  });
  assert.equal(runInNewContext(`${outputFiles[0]!.text}; compat.restores("values")`), false);
});

test("a task gets one warning, which names what has changed", async () => {
  const { queue, warnings } = setUp();
  const define = (name: string) => queue.workflow(name, (_: unknown, job) => job.step("s", () => new Blob([])));
  const args = { cause: new Error("secret"), list: [new Uint8Array(1), new Uint8Array(1)] };
  for (const [name, value] of [
    ["a", args],
    ["a", args],
    ["b", null],
  ] as const)
    await (await define(name).enqueue(value)).result();
  assert.equal(warnings.length, 2);
  assert.match(
    warnings[0]!,
    /task a in queue Q.*\("cause" is an Error, which arrives as \{\}; "0" is an? Uint8Array, [^;]*\)/,
  );
  assert.match(warnings[1]!, /task b in queue Q: JSON changes the value of step "s" \(it is a Blob/);
});

test("a failure that a bigint has caused names large-integers, which restores numbers", async (t) => {
  const { queue, warnings } = setUp();
  const nanoseconds = 1798761600123456789n;
  const divide = (time: unknown) => (time as number) / 1e9;
  const tasks = [
    queue.task("plain", divide),
    queue.task("schema", { schema: z.number() }, divide),
    queue.workflow("flow", (time: unknown, job) => job.step("s", () => divide(time), { attempts: 1 })),
  ];
  const run = async ({ name }: { name: string }) => (await queue.task<bigint>(name).enqueue(nanoseconds)).result();
  for (const task of tasks) await assert.rejects(run(task));
  assert.equal(warnings.filter((text) => text.includes("HOLDFAST_COMPAT=large-integers")).length, 3);
  setCompat(t, "large-integers");
  for (const task of tasks) assert.equal(await run(task), Number(nanoseconds) / 1e9);
});

test("with context, a test client's run gets a copy of its caller's context", async (t) => {
  setCompat(t, "context");
  const { queue, jobs } = setUp();
  const user = new AsyncLocalStorage<string>();
  const seen: unknown[] = [];
  const task = queue.task("t", (name: string) => {
    seen.push(user.getStore());
    user.enterWith(name);
  });
  await task.enqueueAll([{ args: "a" }, { args: "b" }]);
  await user.run("caller", () => jobs.drain());
  assert.deepEqual(seen, ["caller", "caller"]);
});

test("nats-variables ignores the two variables that are new, but no option", (t) => {
  const variables = { NATS_JS_DOMAIN: "hub", NATS_TLS_FIRST: "true", NATS_INBOX_PREFIX: "mine" };
  Object.assign(process.env, variables);
  t.after(() => Object.keys(variables).forEach((name) => delete process.env[name]));
  const read = (tlsFirst?: true, jsDomain?: string) => {
    const { tls, inboxPrefix } = readSettings({ tlsFirst }).nats;
    return [apiPrefix(jsDomain), tls?.handshakeFirst, inboxPrefix];
  };
  assert.deepEqual(read(), ["$JS.hub.API.", true, "mine"]);
  setCompat(t, "nats-variables");
  assert.deepEqual(read(), ["$JS.API.", undefined, "mine"]);
  assert.deepEqual(read(true, "leaf"), ["$JS.leaf.API.", true, "mine"]);
});

for (const strict of [false, true]) {
  test(`an undefined condition of a filter ${strict ? "is rejected" : "gets a warning"}`, async () => {
    const { queue, warnings } = setUp(strict);
    await queue.task("t").enqueue(undefined, { tenant: "acme" });
    await queue.purge({ tenant: "other" });
    await queue.jobs({ state: undefined })[Symbol.asyncIterator]().next();
    const calls = [
      () => queue.jobs({ tenant: undefined })[Symbol.asyncIterator]().next(),
      () => queue.redrive({ task: undefined }),
      ...["tenant", "task", "state"].map((name) => () => queue.purge({ [name]: undefined })),
    ];
    for (const call of calls) await (strict ? assert.rejects(call, { code: "invalid", message: /: undefined/ }) : call());
    assert.deepEqual([(await queue.counts()).ready, warnings.length], strict ? [1, 0] : [0, calls.length]);
  });
}

test("an error is recognized by its reason, or else by the phrase of an older server", () => {
  const classify = (err_code: number, description: string, reason?: string) => {
    const error = toError({ err_code, description, reason }, "Q");
    return error instanceof ParentLost
      ? "parent lost"
      : `${error.code}${error.message.includes("holdfast queue") ? " with a hint" : ""}`;
  };
  for (const [code, reason, phrase, wanted, otherwise] of [
    [10003, "tenant_required", "so each job needs a tenant", "invalid", "rejected"],
    [10003, "lease_lost", "lease lost: the run has ended", "parent lost", "rejected"],
    [10003, "feature_level", "it needs cluster feature level 12", "too_old", "rejected"],
    [10025, "unsupported", 'invalid JSON: json: unknown field "topic"', "too_old", "rejected"],
    [10059, "queue_case", 'queue "q" differs only in case', "no_queue", "no_queue with a hint"],
    [10037, "unique_not_held", "no job holds the unique name", "unknown_job", "unknown_job with a hint"],
  ] as const) {
    assert.deepEqual(
      [
        classify(code, "reworded", reason),
        classify(code, phrase),
        classify(code, "reworded"),
        classify(code, phrase, "new"),
      ],
      [wanted, wanted, otherwise, otherwise],
    );
  }
});

test("a failure task that fails beside a map names its setting, which moves the map to the children", async (t) => {
  for (const compat of ["", "0.5"]) {
    setCompat(t, compat);
    const { queue, jobs, warnings } = setUp(true);
    const seen: unknown[] = [];
    const child = queue.task("child", (item: number) => item);
    const undo = queue.task("undo", (_: void, { failure }) => {
      seen.push(failure?.steps, failure?.children);
      throw new PermanentError("no");
    });
    const order = queue.workflow("order", { onFailure: undo }, async (_: void, job) => {
      await job.map("checks", child, [7]);
      throw new PermanentError("no");
    });
    await order.enqueue();
    for (let i = 0; i < 2; i++) await jobs.drain().catch(() => {});
    assert.deepEqual(seen, compat ? [{}, { checks: { 0: 7 } }] : [{ checks: [7] }, {}]);
    assert.equal(warnings.join().includes("HOLDFAST_COMPAT=failure-steps"), !compat);
  }
});

test("a job that is put off names the setting with which it dies", async (t) => {
  const { queue, jobs, warnings } = setUp();
  let runs = 0;
  const order = queue.workflow("order", async (_: void, job) => {
    await (runs++ === 0 ? job.step("a", () => 1) : job.sleep("a", "1s"));
    await job.sleep("b", "1s");
  });
  const handle = await order.enqueue();
  await jobs.advance("2s");
  assert.match(warnings.join(), /runs its failure task, or set HOLDFAST_COMPAT=bad-data/);
  setCompat(t, "bad-data");
  await assert.rejects(handle.result(), /it was saved as a step/);
  assert.equal((await handle.info()).state, "dead");
});
