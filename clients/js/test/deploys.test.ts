// Workflows through deploys, cancels and late messages, on the test client.
import assert from "node:assert/strict";
import { test } from "node:test";
import { z } from "zod";
import "../src/runtime/context.js";
import { toBase64 } from "../src/codec/wire.js";
import { Holdfast, type Job, type JobFailedError, PermanentError, RetryError, type StepFailedError } from "../src/index.js";
import { TestClient } from "../src/testing.js";
import type { FakeServer } from "../src/testing/server.js";
import type { DefinitionOptions } from "../src/worker/definition.js";

type Handler = (job: Job) => unknown;

const range = (count: number) => [...Array(count).keys()];
const fail = (fields: object = {}): never => {
  throw Object.assign(new PermanentError("no"), fields);
};

function gate() {
  let open = () => {};
  const opened = new Promise<void>((resolve) => (open = resolve));
  return { open, opened };
}

function setUp() {
  const logged: string[] = [];
  const log = (line: string) => logged.push(line);
  const holdfast = new Holdfast({ logger: { warn: log, error: log } });
  const jobs = new TestClient(holdfast);
  const server = holdfast.client.fake as FakeServer;
  const queue = holdfast.queue("Q");
  const ran: unknown[] = [];
  const failures: NonNullable<Job["failure"]>[] = [];
  const onFailure = queue.task("undo", (_: unknown, job) => void failures.push(job.failure!));
  /** Defines the workflow, or deploys new code for it. */
  const deploy = (handler: Handler, options: DefinitionOptions = {}) =>
    queue.workflow("w", { onFailure, ...(options as object) }, (_: unknown, job) => handler(job));
  const start = async (handler: Handler, options?: DefinitionOptions) => {
    const handle = await deploy(handler, options).enqueue(0);
    await jobs.advance(0);
    return handle;
  };
  const effect = (job: Job, name: string) => job.step(name, () => void ran.push(name));
  const count = (pattern: RegExp) => logged.filter((line) => pattern.test(line)).length;
  return { jobs, server, queue, ran, failures, onFailure, deploy, start, effect, count };
}

test("a job that the code cannot read is put off, and continues after a rollback", async () => {
  const cases: [RegExp, Handler, DefinitionOptions?][] = [
    [/any "go": it was saved as a signal/, (job) => job.waitForAny("go", { signals: ["go"] })],
    [/"charge": the name is used twice/, (job) => job.step("charge", fail).then(() => job.step("charge", fail))],
    [/step "go": it was saved as a signal/, (job) => job.step("ship", () => job.step("go", fail))],
    [/input of task w is invalid/, () => fail(), { schema: z.string() }],
    [/no such field/, () => fail(), { schema: z.number().transform(() => assert.fail("no such field")) }],
  ];
  for (const [why, bad, options] of cases) {
    const { start, deploy, jobs, effect, ran, failures, count } = setUp();
    const good = async (job: Job) => {
      await effect(job, "charge");
      await job.waitFor("go");
      await effect(job, "ship");
    };
    const order = await start(good);
    deploy((job) => Promise.resolve(bad(job)).catch(() => ran.push("caught")), options);
    await order.signal("go");
    await jobs.drain();
    const { state, heldBy, attempts, errors } = await order.info();
    assert.deepEqual([state, heldBy, attempts, errors], ["delayed", "unreadable", 0, []]);
    await assert.rejects(order.result(), why);
    assert.equal(count(/job 1 of task w in queue Q is put off, because this code cannot read it/), 1);
    deploy(good);
    await order.result();
    assert.deepEqual([ran, failures], [["charge", "ship"], []]);
  }
});

test("a job is put off if its workflow becomes a task, and still expires", async () => {
  const { start, queue, jobs, onFailure, failures } = setUp();
  const order = await start((job) => job.sleep("nap", "1h"), { ttl: "1d" });
  queue.task("w", { onFailure }, () => fail());
  await jobs.advance("2h");
  assert.equal((await order.info()).heldBy, "unreadable");
  await jobs.advance("1d");
  assert.equal(failures[0]?.reason, "expired");
});

test("bad arguments of a new job make a dead letter", async () => {
  const { deploy } = setUp();
  const order = await deploy(() => 1).enqueue(0);
  deploy(() => 1, { schema: z.string() });
  await assert.rejects(order.result(), { reason: "term" });
});

test("a job keeps its version until it restarts, and older code does not run it", async () => {
  const { start, deploy, jobs, ran } = setUp();
  const code = (version: number) => async (job: Job) => {
    await job.sleep("month", "30d");
    ran.push(`job ${job.seq} of version ${job.version} on ${version}`);
    if (job.args === 0) await job.restart(1);
  };
  await start(code(0));
  const second = await start(code(2), { version: 2 });
  deploy(code(1), { version: 1 });
  await jobs.advance("31d");
  assert.equal((await second.info()).heldBy, "version");
  deploy(code(3), { version: 3 });
  await jobs.drain();
  assert.deepEqual(ran, [
    "job 1 of version 0 on 1",
    "job 2 of version 2 on 3",
    "job 1 of version 1 on 3",
    "job 2 of version 3 on 3",
  ]);
});

test("a new job has the code's version in its first run, and a task's checkpoint has none", async () => {
  const { start, queue, server, ran } = setUp();
  await queue.task("w").enqueue();
  server.jobs[0]!.headers["Holdfast-Checkpoint"] = toBase64('{"steps":[{"name":"nap","kind":"sleep"}]}');
  await start((job) => ran.push(job.version), { version: 2 });
  assert.deepEqual(ran, [0, 2]);
});

test("a renamed step is warned about once, and a retried or nested one never", async () => {
  const { start, deploy, jobs, effect, ran, count } = setUp();
  const code = (name: string) => async (job: Job) => {
    await job.step("outer", () => effect(job, "inner").then(() => ran.push(0) > 2 || assert.fail()), { backoff: "1s" });
    await effect(job, `${name} ${job.seq}`);
    await job.sleep("nap", "1h");
  };
  await start(code("old"));
  await start(code("old"));
  await jobs.advance("1m");
  assert.equal(count(/passed over/), 0);
  deploy(code("new"));
  await jobs.drain();
  assert.deepEqual([count(/passed over/), count(/step "new 2" ran although the saved "old 2".*option version/)], [1, 1]);
});

test("runNow lets a job wait for a signal that a deploy has added", async () => {
  const { start, deploy, jobs } = setUp();
  const order = await start((job) => job.waitForAny("answer", { signals: ["yes"] }));
  deploy((job) => job.waitForAny("answer", { signals: ["yes", "no"] }));
  await order.runNow();
  await jobs.drain();
  await order.signal("no", 1);
  assert.deepEqual(await order.result(), { name: "no", value: 1 });
});

test("unless a workflow keeps its children, any end cancels all descendants, also those from before a restart", async () => {
  const endings: Record<string, (job: Job) => unknown> = {
    death: (job) => job.step("pay", fail),
    success: () => 1,
    cancel: (job) => job.waitFor("never"),
  };
  for (const [name, ending] of Object.entries(endings)) {
    for (const children of ["cancel", "keep", undefined] as const) {
      const { start, queue, jobs, effect, ran } = setUp();
      const ship = queue.workflow("ship", (_: number, job) => job.sleep("pack", "1d").then(() => effect(job, "ship")));
      const parcel = queue.workflow("parcel", (_: number, job) => job.map("ship", ship, [0]));
      const handler = async (job: Job) => {
        await Promise.race([job.map("parcels", parcel, [0]), job.sleep("patience", "1h")]);
        return job.args === 0 ? job.restart(1) : ending(job);
      };
      await start(handler, { children });
      await jobs.advance("3h").catch(() => {});
      await queue.cancel({ task: "w" }); // a caller's cancel ends kept children too
      await jobs.drain();
      assert.equal(ran.length, children === "keep" && name !== "cancel" ? 2 : 0, `${name}, ${children}`);
    }
  }
});

test("a job that began without the rule cancels its children only with the option", async () => {
  for (const children of [undefined, "cancel"] as const) {
    const { deploy, queue, jobs } = setUp();
    const handler = (job: Job) => job.sleep("rest", "1m").then(() => job.map("parcels", queue.task<number>("ship"), [0]));
    await deploy(handler, { children: "keep" }).enqueue(0);
    await jobs.advance("1s");
    deploy(handler, { children });
    await jobs.advance("2m");
    await queue.job({ seq: 1 }).erase();
    assert.equal((await queue.job({ seq: 2 }).info()).state, children ? "cancelled" : "ready");
  }
});

test("the failure job waits until a cancelled child has stopped", async () => {
  const { deploy, queue, jobs, failures, effect, ran } = setUp();
  const [started, packed] = [gate(), gate()];
  const ship = queue.workflow("ship", async (_: number, job) => {
    await job.step("pack", () => (started.open(), packed.opened));
    await effect(job, "ship");
  });
  await deploy((job) => job.map("parcels", ship, [0])).enqueue(0);
  const draining = jobs.drain();
  await started.opened;
  await queue.cancel({ task: "w" });
  const second = jobs.drain();
  assert.equal((await queue.job({ seq: 3 }).info()).heldBy, "children");
  packed.open();
  await Promise.all([draining, second]);
  assert.deepEqual([ran, failures.length], [[], 1]);
});

test("a failure task gets finished maps as steps, and the finished children of the others", async () => {
  const { start, queue, jobs, failures } = setUp();
  const book = queue.workflow("book", async (item: string, job) => {
    if (item === "slow") await job.waitFor("never");
    if (item === "bad") fail();
    return item === "large" ? "x".repeat(200_000) : item || undefined;
  });
  const trip = await start(async (job) => {
    await job.sleep("start", 1);
    await job.map("flights", book, ["out", ""]);
    await job.map("none", book, []);
    await job.map("brochure", book, ["large"]);
    await job.map("cars", book, ["bad", "van"], { settled: true });
    await job.map("hotels", book, ["slow", "inn"]);
  });
  await assert.rejects(jobs.advance(1), PermanentError);
  await jobs.advance(1);
  await trip.cancel();
  await jobs.drain();
  assert.deepEqual(failures[0]?.steps, { flights: ["out", null], none: [], brochure: ["x".repeat(200_000)] });
  assert.deepEqual(failures[0].children, { cars: { 1: "van" }, hotels: { 1: "inn" } });
});

test("the fields of an error reach parents and callers, without credentials", async () => {
  const { deploy, queue, ran } = setUp();
  const card = queue.task<number>("card", () =>
    fail({ code: "declined", config: { headers: { Authorization: "secret" } } }),
  );
  const pay = queue.workflow("pay", (_: number, job) => job.map("card", card, [0]));
  const order = await deploy(async (job) => {
    const failure = await job.map("pay", pay, [0]).catch((error: StepFailedError) => error);
    const { fields, cause } = failure as StepFailedError;
    ran.push(fields, (cause as JobFailedError).fields);
    await job.sleep("replay", "1h");
    throw failure as Error;
  }).enqueue(0);
  await assert.rejects(order.result(), { fields: { code: "declined" } });
  assert.deepEqual(ran, Array(4).fill({ code: "declined" }));
  const busy = queue.task("busy", () => Promise.reject(new RetryError("busy", { after: "1s" })));
  await assert.rejects((await busy.enqueue()).result(), { fields: {} });
});

test("the fields of many failed children fit into the journal", async () => {
  const { deploy, queue } = setUp();
  const child = queue.task<number>("child", () => fail({ body: "x".repeat(3000), message: "\u0001".repeat(600) }));
  const parent = await deploy(async (job) => {
    const outcomes = await job.map("all", child, range(65), { settled: true });
    return outcomes.filter((it) => it.status === "rejected" && it.reason.fields.body).length;
  }).enqueue(0);
  assert.equal(await parent.result(), 10);
});

test("children in sequence need one request each for their results", async (t) => {
  const { deploy, queue, server } = setUp();
  const child = queue.task("child", (n: number) => (n % 3 === 0 ? fail() : n));
  const request = t.mock.method(server, "request");
  const parent = await deploy(async (job) => {
    const values = [];
    for (const n of range(30)) {
      const [outcome] = await job.map(`child-${n}`, child, [n], { settled: true });
      values.push(outcome?.status === "fulfilled" ? outcome.value : null);
    }
    return values;
  }).enqueue(0);
  assert.deepEqual(
    await parent.result(),
    range(30).map((n) => (n % 3 === 0 ? null : n)),
  );
  assert.equal(request.mock.calls.filter((call) => call.arguments[0].subject.includes(".RESULTS.")).length, 30);
});

test("messages that arrive after the last receive are received", async () => {
  for (const onUnread of ["restart", undefined] as const) {
    const { start, server, jobs, ran, count } = setUp();
    const handler = async (job: Job) => {
      for (let turn = 0, text; (text = await job.receive(`turn-${turn}`, "chat", "1h")) !== undefined; turn++) {
        await job.step(`answer-${turn}`, () => ran.push(text));
      }
    };
    const chat = await start(handler, { onUnread });
    for (const text of ["", false]) {
      server.now += 2 * 3_600_000;
      await chat.send("chat", text);
      await jobs.advance(0);
    }
    await chat.result();
    assert.deepEqual(ran, ["", false]);
    assert.equal(count(/unread/), 0);
  }
});

test("a job that restarts for unread messages and takes none is dead, and has no failure job", async () => {
  const { deploy, jobs, ran, failures, count } = setUp();
  const chat = await deploy(() => ran.push("round"), { onUnread: "restart" }).enqueue(0);
  await chat.send("other", 1);
  await assert.rejects(jobs.drain(), /unread messages/);
  await jobs.drain();
  assert.deepEqual([ran.length, failures, (await chat.info()).unread], [2, [], { other: 1 }]);
  assert.equal(count(/is dead, because it restarted for unread messages \(other: 1\)/), 1);
});

test("a run that times out outside any durable call names the cause", async () => {
  for (const inStep of [false, true]) {
    const { deploy, server, count } = setUp();
    const wait = (job: Job) => {
      setImmediate(() => server.jobs[0]!.run!.stop("timeout"));
      return new Promise((_, reject) => job.abortSignal.addEventListener("abort", () => reject(new Error("aborted"))));
    };
    const flow = await deploy((job) => (inStep ? job.step("slow", () => wait(job)) : wait(job))).enqueue(0);
    await assert.rejects(flow.result(), inStep ? /its timeout$/ : /outside any durable call.*concurrency limiter/);
    assert.equal(count(/outside any durable call/), inStep ? 0 : 1);
  }
});

test("a saved value that is not JSON puts the job off", async () => {
  const { start, queue, server, jobs } = setUp();
  const parent = await start((job) => job.map("all", queue.task<number>("foreign"), [0]));
  Object.assign(server.jobs[1]!, { end: { state: "done", result: toBase64("text") }, endedAt: 0, due: Infinity });
  await jobs.drain();
  assert.equal((await parent.info()).heldBy, "unreadable");
});

test("the options are checked", async () => {
  const { queue, deploy } = setUp();
  for (const options of [{ version: 1.5 }, { version: -1 }, { version: "2" }, { children: true }, { onUnread: "drop" }]) {
    assert.throws(() => deploy(() => 1, options as never), new RegExp(`${Object.keys(options)[0]} of workflow w must be`));
  }
  assert.throws(() => queue.task("t", { version: 1 }), /version needs a workflow/);
  await assert.rejects(deploy(() => 1).enqueue(0, { version: 1 } as never), /unknown option "version"/);
  assert.throws(() => queue.workflow("w", { onReplace: "keep" as never }), /must be "finish" or "cancel"/);
});
