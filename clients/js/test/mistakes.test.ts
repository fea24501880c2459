// The errors and warnings for mistakes in a program or its environment.
import assert from "node:assert/strict";
import { test } from "node:test";
import { z } from "zod";
import "../src/runtime/context.js";
import { Holdfast, RetryError } from "../src/index.js";
import { TestClient } from "../src/testing.js";
import { ParentLost, toError } from "../src/transport/requests.js";
import { readSettings } from "../src/transport/settings.js";
import { apiPrefix } from "../src/transport/transport.js";
import { acceptChangedValues } from "./harness.js";

function setUp() {
  const warnings: string[] = [];
  const holdfast = new Holdfast({ logger: { warn: (text) => warnings.push(text), error() {} } });
  return { holdfast, warnings, jobs: new TestClient(holdfast), queue: acceptChangedValues(holdfast, "Q") };
}

test("an option that selects no behaviour is rejected, also in plain JavaScript", async () => {
  const { holdfast, queue } = setUp();
  const task = queue.task("t", () => {});
  assert.doesNotThrow(() => new TestClient(holdfast, { strict: true }));
  assert.throws(() => new TestClient(holdfast, { strict: false } as never), /remove strict: false/);
  assert.throws(() => new RetryError("", { hold: "queue", usesAttempt: false as never }), /usesAttempt can only be true/);
  assert.throws(() => queue.worker({ killSubprocesses: false } as never), /unknown option "killSubprocesses"/);
  await assert.rejects(queue.configure({ largeResults: false } as never), /unknown option "largeResults"/);
  // @ts-expect-error: it has no second parameter
  await assert.rejects(task.enqueueMany([], { strict: false }), /unknown option "strict"; this call has no options/);
});

test("a task gets one warning, which names what has changed", async () => {
  const { queue, warnings } = setUp();
  const define = (name: string) => queue.workflow(name, (_: void, job) => job.step("s", () => values[name]));
  const values: Record<string, unknown> = {
    a: { cause: new Error("secret"), list: [new Uint8Array(1), new Uint8Array(1)] },
    b: new Blob([]),
  };
  for (const name of ["a", "a", "b"]) await (await define(name).enqueue()).result();
  assert.equal(warnings.length, 2);
  assert.match(
    warnings[0]!,
    /task a in queue Q.*\("cause" is an Error, which arrives as \{\}; "0" is an? Uint8Array, [^;]*\)/,
  );
  assert.match(warnings[1]!, /task b in queue Q: JSON changes the value of step "s" \(it is a Blob/);
});

test("a failure that a bigint has caused is explained", async () => {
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
  assert.equal(warnings.filter((text) => text.includes("convert it with Number()")).length, 3);
});

test("variables are read as a node reads them", (t) => {
  const variables = { NATS_USER: " ann\r\n", NATS_PASSWORD: '"a b"\n', NATS_TOKEN: "first\r\nsecond\n", NATS_CREDS: "\n" };
  Object.assign(process.env, variables);
  t.after(() => Object.keys(variables).forEach((name) => delete process.env[name]));
  const { user, pass, token } = readSettings({}).nats;
  assert.deepEqual([user, pass, token], ["ann", "a b", "first"]);
});

test("an option overrides its NATS variable", (t) => {
  const variables = { NATS_JS_DOMAIN: "hub", NATS_TLS_FIRST: "true", NATS_INBOX_PREFIX: "mine" };
  Object.assign(process.env, variables);
  t.after(() => Object.keys(variables).forEach((name) => delete process.env[name]));
  const read = (tlsFirst?: true, jsDomain?: string) => {
    const { tls, inboxPrefix } = readSettings({ tlsFirst }).nats;
    return [apiPrefix(jsDomain), tls?.handshakeFirst, inboxPrefix];
  };
  assert.deepEqual(read(), ["$JS.hub.API.", true, "mine"]);
  assert.deepEqual(read(true, "leaf"), ["$JS.leaf.API.", true, "mine"]);
});

test("an error is recognized by its reason", () => {
  const classify = (err_code: number, reason?: string) => {
    const error = toError({ err_code, description: "it has failed", reason }, "Q");
    return error instanceof ParentLost
      ? "parent lost"
      : `${error.code}${error.message.includes("holdfast queue") ? " with a hint" : ""}`;
  };
  for (const [code, reason, wanted, otherwise] of [
    [10003, "tenant_required", "invalid", "rejected"],
    [10003, "lease_lost", "parent lost", "rejected"],
    [10003, "feature_level", "too_old", "rejected"],
    [10025, "unsupported", "too_old", "rejected"],
    [10059, "queue_case", "no_queue", "no_queue with a hint"],
    [10037, "unique_not_held", "unknown_job", "unknown_job with a hint"],
  ] as const) {
    assert.deepEqual([classify(code, reason), classify(code), classify(code, "new")], [wanted, otherwise, otherwise]);
  }
});

test("a job that is put off names the remedies", async () => {
  const { queue, jobs, warnings } = setUp();
  let runs = 0;
  const order = queue.workflow("order", async (_: void, job) => {
    await (runs++ === 0 ? job.step("a", () => 1) : job.sleep("a", "1s"));
    await job.sleep("b", "1s");
  });
  const handle = await order.enqueue();
  await jobs.advance("2s");
  assert.match(warnings.join(), /it was saved as a step.*rollback or a fix.*cancel it, which runs its failure task/);
  assert.equal((await handle.info()).heldBy, "unreadable");
});
