// Handlers, steps and options, through the test client.
import assert from "node:assert/strict";
import { test } from "node:test";
import { z } from "zod";
import { Holdfast, type HoldfastOptions, type Job } from "../src/index.js";
import "../src/runtime/context.js";
import { toBytes, toText } from "../src/codec/wire.js";
import { TestClient } from "../src/testing.js";
import { abortable } from "../src/transport/transport.js";

function setUp(options?: HoldfastOptions) {
  const holdfast = new Holdfast(options);
  return { holdfast, jobs: new TestClient(holdfast), queue: holdfast.queue("Q") };
}

const turn = () => new Promise(setImmediate);

async function resultOf(handler: (job: Job) => unknown): Promise<unknown> {
  const job = await setUp()
    .queue.task("t", (_: void, job) => handler(job))
    .enqueue();
  return job.result();
}

test("options become headers, on top of the task's defaults", async () => {
  const task = setUp().queue.task<string>("a.b", { priority: "low", delay: "1h", maxAttempts: 3 });
  const at = new Date("2030-01-02T03:04:05Z");
  assert.deepEqual(await task.outboxRow("é", { priority: "urgent", at, ttl: "1d12h", backoff: { base: 1500, max: "1m" } }), {
    subject: "q.a.b",
    payload_text: '"é"',
    headers: {
      "Holdfast-Priority": "9",
      "Holdfast-Max-Attempts": "3",
      "Holdfast-Deliver-At": "2030-01-02T03:04:05.000Z",
      "Holdfast-Backoff": "1500ms,60s",
      "Nats-TTL": "129600s",
    },
  });
});

test("bad input stores nothing", async () => {
  const { jobs, queue, holdfast } = setUp();
  const task = queue.task<unknown>("t");
  for (const options of [{ key: "a\r\nB: c" }, { delay: "soon" }, { delay: NaN }, { attempts: 3 }, { batches: ["a,b"] }]) {
    await assert.rejects(task.enqueue(1, options as never), { code: "invalid" });
  }
  for (const args of [1n, () => 1, { set: new Set([1]) }, [NaN]]) await assert.rejects(task.enqueue(args), /is not JSON/);
  await assert.rejects(holdfast.queue("T", { tenantToken: 2 }).task("t").enqueue(), /needs a tenant/);
  assert.throws(() => queue.task("a.*"), { code: "invalid" });
  assert.throws(() => queue.task("u", (() => 1) as never, { maxAttempts: 3 } as never), /before its handler/);
  assert.throws(() => new Holdfast({ url: "x" } as never), /unknown option "url"/);
  assert.deepEqual(jobs.enqueued(task), []);
});

test("a schema checks enqueues and transforms arguments", async () => {
  const schema = z.object({ at: z.coerce.date(), count: z.number() });
  const { queue } = setUp();
  const task = queue.task("t", { schema }, ({ at }) => at.getTime());
  assert.equal(await (await task.enqueue({ at: new Date(5), count: 1 })).result(), 5);
  await assert.rejects(task.enqueue({ at: 1, count: "1" as never }), { code: "invalid", message: /count: / });
  await assert.rejects((await queue.task<number>("t").enqueue(1)).result(), { code: "dead", reason: "term" });
});

test("jobs run by time, priority and key, and duplicates are not stored", async () => {
  const { jobs, queue } = setUp();
  const ran: string[] = [];
  const task = queue.task("t", (name: string) => void ran.push(name));
  await task.enqueue("delayed", { delay: "3d", priority: "urgent" });
  await task.enqueue("first of key", { key: "k", priority: "low" });
  await task.enqueue("second of key", { key: "k", priority: "high" });
  const first = await task.enqueue("unique", { unique: "u" });
  const second = await task.enqueue("duplicate", { unique: "u" });
  await task.enqueue("replaced", { debounce: { name: "d", delay: "1m" } });
  await task.enqueue("debounced", { debounce: { name: "d", delay: "1m" } });
  await jobs.drain();
  assert.deepEqual([second.seq, second.duplicate], [first.seq, true]);
  assert.deepEqual(ran, ["first of key", "second of key", "unique", "debounced", "delayed"]);
});

test("a workflow repeats no step", async () => {
  const { queue } = setUp();
  let charges = 0;
  const square = queue.task("square", (n: number) => n * n);
  const order = queue.workflow("order", async (items: number[], job) => {
    const paid = await job.step("charge", () => ({ count: ++charges, at: new Date(0), notes: [] as string[] }));
    paid.notes.push("a change of the handler is not saved");
    await job.sleep("cool", "2h");
    const answers = [await job.waitFor("approved", "3d"), (await job.waitFor("never", "1h")) ?? "timeout"];
    return [paid.at, paid.notes.length, answers, await job.map("all", square, items), await job.map("none", square, [])];
  });
  const job = await order.enqueue([2, 3], { tenant: "acme" });
  await job.signal("approved");
  assert.deepEqual(await job.result(), ["1970-01-01T00:00:00.000Z", 1, [true, "timeout"], [4, 9], []]);
  assert.equal(charges, 1);
});

test("a task's snooze cannot be swallowed, and need not be awaited", async () => {
  const seen: unknown[] = [];
  const result = await resultOf(async (job) => {
    seen.push(job.attempt);
    if (seen.length === 1) await job.snooze("1h").catch(() => seen.push(job.suspended));
    else if (seen.length === 3) void job.snooze("1h");
    return seen.length;
  });
  assert.deepEqual([result, seen], [4, [1, true, 1, 1]]);
});

test("a job is done although its result or its progress is circular", async () => {
  const reply: Record<string, unknown> = {};
  reply.self = reply;
  const job = await setUp()
    .queue.task("charge", (_: void, job) => (job.progress(reply), reply))
    .enqueue();
  await assert.rejects(job.result(), { code: "result_lost", message: /is not JSON/ });
  const { state, result, resultError } = await job.info();
  assert.deepEqual([state, result], ["done", undefined]);
  assert.match(resultError!, /is not JSON/);
});

test("a settled map and an inner step pass a lost value on without a failure job", async () => {
  const { queue } = setUp();
  const effects: string[] = [];
  const onFailure = queue.task("undo", () => void effects.push("undo"));
  const render = queue.task("render", (size: number) => "x".repeat(size));
  const settled = queue.workflow("settled", { onFailure }, async (_: void, job) => {
    const [small, large] = await job.map("pages", render, [1, 5_000_000], { settled: true });
    if (small?.status === "fulfilled" && large?.status === "rejected") throw large.reason;
  });
  const nested = queue.workflow("nested", { onFailure }, (_: void, job) =>
    job.step("outer", () => job.step("charge", () => (effects.push("charge"), "x".repeat(5_000_000)))),
  );
  for (const flow of [settled, nested]) {
    const job = await flow.enqueue();
    await assert.rejects(job.result(), { reason: "term", lastError: /not stored/ });
    await job.redrive();
    await assert.rejects(job.result(), { reason: "term", lastError: /not stored/ });
  }
  assert.deepEqual(effects, ["charge"]);
});

test("a suspension inside a step is permanent, before and after an await", async () => {
  const { queue } = setUp();
  const child = queue.task("child", (n: number) => n);
  const calls: ((job: Job) => unknown)[] = [
    (job) => job.sleep("b", 1),
    (job) => job.waitFor("b"),
    (job) => job.map("b", child, [1]),
    (job) => job.snooze(1),
  ];
  const task = queue.workflow("t", ({ call, late }: { call: number; late: boolean }, job) =>
    job.step("a", async () => {
      if (late) await turn();
      await calls[call]!(job);
    }),
  );
  for (const call of calls.keys()) {
    for (const late of [false, true]) {
      const job = await task.enqueue({ call, late });
      await assert.rejects(job.result(), { reason: "term", lastError: /cannot wait inside step "a"/ });
    }
  }
});

test("a step may wait for another job that suspends", async () => {
  const { queue } = setUp();
  const inner = queue.workflow("inner", (_: void, job) => job.sleep("nap", "1h").then(() => "awake"));
  const outer = queue.workflow("outer", (_: void, job) => job.step("a", async () => (await inner.enqueue()).result()));
  assert.equal(await (await outer.enqueue()).result(), "awake");
});

test("the timeout of a result says what the job is doing", async () => {
  const { holdfast, queue } = setUp();
  const failure = { errors: [{ text: "Error: boom\n    at handler" }] };
  const cases: [object, RegExp][] = [
    [{ state: "ready", held_by: "no_worker" }, /job 1 in queue Q .* q\.t is ready, but no worker is running/],
    [{ state: "delayed", held_by: "time", ...failure }, /is delayed \(held by: time\); its last error was Error: boom$/],
    [{ state: "delayed", held_by: "unreadable", put_off: "use workflow" }, /held by: unreadable: use workflow/],
    [{ error: { err_code: 10037 } }, /within the timeout$/],
  ];
  for (const [info, message] of cases) {
    const reply = { data: toBytes(JSON.stringify({ subject: "q.t", ...info })), coalesced: false };
    holdfast.client.fake!.request = ({ data }, signal) =>
      toText(data).includes("wait") ? abortable(new Promise<never>(() => {}), signal) : Promise.resolve(reply);
    await assert.rejects(queue.job({ seq: 1 }).result({ timeout: 1 }), { code: "timeout", message });
  }
});

test("drain throws the first error, and a failed child kills its parent", async () => {
  const { jobs, queue } = setUp();
  const child = queue.task("child", (): void => {
    throw new RangeError("out of stock");
  });
  const parent = await queue.workflow("parent", (_: void, job) => job.map("m", child, [undefined])).enqueue();
  await assert.rejects(jobs.drain(), RangeError);
  await assert.rejects(parent.result(), { reason: "term", lastError: /JobFailedError.*RangeError: out of stock\n\s+at / });
});

test("a join reads the results of its fan-out", async () => {
  const { queue } = setUp();
  const double = queue.task("double", (n: number) => 2 * n);
  const join = queue.task("join", (_: void, job) => job.results(double));
  assert.deepEqual(await (await double.fanOut([1, 2], join)).result(), [2, 4]);
  assert.deepEqual(await (await double.fanOut([], join)).result(), []);
});

test("middleware wraps enqueues and runs, and cannot reorder the jobs of one call", async () => {
  const seen: unknown[] = [];
  const { jobs, queue } = setUp({
    middleware: [
      {
        async enqueue(job, next) {
          if (job.args === 1) await turn();
          if (job.args === 2) throw new Error("refused");
          job.headers["User"] = `u${String(job.args)}`;
          return next();
        },
        async run(job, next) {
          seen.push([job.headers["User"], await next()]);
        },
      },
    ],
  });
  const outcomes = await queue
    .task("t", (n: number) => -n)
    .enqueueMany([1, 2, 3].map((args) => ({ args })))
    .catch((error: Error) => error.cause as PromiseSettledResult<unknown>[]);
  await jobs.drain();
  assert.deepEqual(
    outcomes.map(({ status }) => status),
    ["fulfilled", "rejected", "fulfilled"],
  );
  assert.deepEqual(seen, [
    ["u1", -1],
    ["u3", -3],
  ]);
});

test("a job of another service gets the options of its task", async () => {
  const { jobs, queue } = setUp();
  const runs: unknown[] = [];
  queue.task("charge", { maxAttempts: 2, backoff: "1h", priority: 7 }, (_: void, job) => {
    runs.push(job.maxAttempts);
    throw new Error("declined");
  });
  const job = await queue.task("charge").enqueue();
  await jobs.advance("59m");
  assert.deepEqual([runs, (await job.info()).priority], [[2], 7]);
  await assert.rejects(jobs.drain(), /declined/);
  assert.deepEqual(runs, [2, 2]);
});
