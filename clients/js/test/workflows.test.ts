// Workflows and failure tasks, through the test client.
import assert from "node:assert/strict";
import { AsyncLocalStorage } from "node:async_hooks";
import { test } from "node:test";
import "../src/runtime/context.js";
import { LEASE_LOST, toBase64 } from "../src/codec/wire.js";
import {
  Holdfast,
  type Job,
  JobFailedError,
  type Middleware,
  PermanentError,
  RetryError,
  StepFailedError,
} from "../src/index.js";
import type { TaskOptions } from "../src/index.js";
import { TestClient } from "../src/testing.js";
import type { FakeServer } from "../src/testing/server.js";
import { findHandler, Run } from "../src/worker/run.js";

const HOUR = 3_600_000;
const range = (count: number) => [...Array(count).keys()];
const fail = (error: Error = new PermanentError("no")): never => {
  throw error;
};

function gate() {
  let open = () => {};
  const opened = new Promise<void>((resolve) => (open = resolve));
  return { open, opened };
}

function setUp(middleware?: Middleware[]) {
  const logged: string[] = [];
  const holdfast = new Holdfast({ middleware, logger: { warn: (line) => logged.push(line), error() {} } });
  const jobs = new TestClient(holdfast);
  const server = holdfast.client.fake as FakeServer;
  const queue = holdfast.queue("Q");
  const state = holdfast.client.queues.get("Q")!;
  const ran: unknown[] = [];
  const sent: string[] = [];
  /** `answer` may replace the server's answer to a reply. */
  const wire = { answer: (_: string, apply: () => Promise<string>): string | Promise<string> => apply() };
  const ask = server.ask.bind(server);
  server.ask = async (lease, headers, body) => {
    sent.push(body);
    return wire.answer(body, () => ask(lease, headers, body));
  };
  /** Defines the workflow, or deploys new code for it. */
  const deploy = (handler: (job: Job) => unknown, options: TaskOptions = {}) => {
    state.tasks.delete("w");
    return queue.workflow("w", options, (_: unknown, job) => handler(job));
  };
  const start = (handler: (job: Job) => unknown, options?: TaskOptions) => deploy(handler, options).enqueue(0);
  /** Runs the first job once and returns its last reply, which the server does not get. */
  const runOnce = async () => (await new Run(state.tasks.get("w")!, server.deliver(server.jobs[0]!), server).execute()).body;
  const append = (head: object) => server.jobs[0]!.journal.append([JSON.stringify(head)], server.now);
  const effect = (job: Job, name: string) => job.step(name, () => void ran.push(name));
  return { jobs, server, queue, state, logged, ran, sent, wire, deploy, start, runOnce, append, effect };
}

test("a late branch that replays its call does not act on a failure", async () => {
  const { jobs, start, ran } = setUp();
  let runs = 0;
  const handle = await start(async (job) => {
    if (runs++ === 0) await job.sleep("branch", "1s");
    try {
      await job.step("ship", () => ran.push("ship") === 1 && fail());
    } finally {
      await job.sleep("branch", "1s"); // As a parallel branch that was busy until now.
    }
  });
  await assert.rejects(jobs.drain(), StepFailedError);
  await handle.redrive();
  await jobs.drain();
  assert.deepEqual([ran, (await handle.info()).state], [["ship", "ship"], "done"]);
});

test("a refunded order never ships, also after a redrive, unless its step is forgotten", async () => {
  const { server, start, ran, effect, runOnce, append } = setUp();
  let tries = 0;
  await start(async (job) => {
    try {
      await job.step("ship", () => (tries++ === 0 ? fail() : ran.push("ship")));
    } catch (error) {
      await effect(job, "refund");
      await job.sleep("pause", "1h");
      throw new Error("refunded", { cause: error });
    }
  });
  assert.equal(await runOnce(), "");
  server.now += HOUR;
  assert.match(await runOnce(), /^\+TERM/);
  append({ kind: "redrive" });
  assert.match(await runOnce(), /^\+TERM/);
  assert.deepEqual(ran, ["refund"]);
  append({ kind: "forget", name: "ship" });
  assert.deepEqual([await runOnce(), ran], ["+DONE {}", ["refund", "ship"]]);
});

test("a redrive retries a failure on which the handler did not act", async () => {
  const { start, runOnce, append } = setUp();
  let tries = 0;
  await start((job) => job.step("ship", () => tries++ || fail()));
  assert.match(await runOnce(), /^\+TERM StepFailedError: step "ship" failed: PermanentError: no/);
  append({ kind: "redrive" });
  assert.equal(await runOnce(), "+DONE {}\n1");
});

test("a parent closes its dead child to redrives before it refunds, and waits again if a redrive came first", async () => {
  const { start, queue, wire, ran, effect } = setUp();
  const ship = queue.task("ship", () => ran.push("child") && fail());
  wire.answer = (body, apply) =>
    /"acted":\[\{"batch":"[^"]+","failed":1\}\]/.test(body) && ran.push("acted") === 2 ? "-ERR batch changed" : apply();
  const parent = await start((job) =>
    job.map("ship", ship, [undefined]).catch(async ({ cause }: StepFailedError) => {
      await effect(job, "refund");
      return cause instanceof JobFailedError && cause.reason;
    }),
  );
  assert.equal(await parent.result(), "term");
  assert.deepEqual(ran, ["child", "acted", "acted", "refund"]);
});

test("the earliest event wins a race, however late the worker is", async () => {
  for (const [delay, winner] of [
    [HOUR, "b"],
    [3 * HOUR, "sleep"],
  ] as const) {
    const { start, jobs, server } = setUp();
    const race = await start(async (job) => {
      const first = await Promise.race([job.waitFor("a"), job.waitFor("b"), job.sleep("nap", "2h")]);
      await job.sleep("replay", "1d");
      return first ?? "sleep";
    });
    await jobs.advance(0);
    server.now += delay;
    await race.signal("b", "b");
    await race.signal("a", "a");
    server.now += 9 * HOUR;
    assert.equal(await race.result(), winner);
  }
});

test("sleeps overlap, and runNow ends only the earliest", async () => {
  const { start, server, jobs } = setUp();
  await (await start((job) => Promise.all(range(3).map((i) => job.sleep(`nap-${i}`, "3s"))))).result();
  assert.equal(server.now, 3000);
  const two = await start((job) => Promise.all([job.sleep("long", "2h"), job.sleep("short", "1h")]));
  await jobs.advance(0);
  await two.runNow();
  await jobs.advance(0);
  assert.equal((await two.info()).steps.map(({ name, state }) => `${name} ${state}`).join(), "long waiting,short done");
});

test("a sleep beats a step that is still running, and can be raced again", async () => {
  const { open, opened } = gate();
  const race = await setUp().start(async (job) => {
    const nap = job.sleep("nap", 5).then(() => "nap");
    const first = await Promise.race([job.step("slow", () => opened), nap]);
    open();
    await job.sleep("replay", "1h");
    return [first, await Promise.race([job.waitFor("never"), nap])];
  });
  assert.deepEqual(await race.result(), ["nap", "nap"]);
});

test("twelve charges that each fail once need neither more attempts nor longer pauses", async () => {
  const { start, server } = setUp();
  const times: number[] = [];
  const handler = async (job: Job) => {
    for (const month of range(12)) {
      await job.step(`charge-${month}`, () => times.push(server.now) % 2 === 0 || fail(new Error("declined")));
      await job.sleep(`month-${month}`, "30d");
    }
  };
  const plan = await start(handler, { maxAttempts: 5, backoff: "1h" });
  await plan.result();
  const pauses = range(12).map((month) => times[2 * month + 1]! - times[2 * month]!);
  assert.ok(
    pauses.every((pause) => pause >= HOUR / 2 && pause <= HOUR),
    pauses.join(),
  );
  assert.match((await plan.info()).errors.at(-1)!.text, /step "charge-11" failed in try 1: Error: declined\n\s+at /);
});

test("changing names are no progress", async () => {
  const { start, runOnce, sent, effect } = setUp();
  let runs = 0;
  await start((job) => effect(job, `step-${runs++}`).then(() => fail(new Error("bug"))));
  while (runs < 3) assert.match(await runOnce(), /^-NAK/);
  assert.equal(sent.filter((body) => body.includes('"progress":true')).length, 1);
});

test("a final failure is the same in every run, and may be awaited late", async () => {
  const { start, ran, server } = setUp();
  const original = Object.assign(new RetryError("busy", { after: "1h" }), { code: 503, self: {}, body: "x".repeat(9000) });
  original.self = original;
  const flow = await start(async (job) => {
    const step = job.step("call", () => fail(original), { attempts: 3 });
    await job.sleep("meanwhile", "3h");
    await step.catch(({ step, cause, fields }: StepFailedError) => ran.push([step, cause.name, cause.message, fields]));
    await job.sleep("replay", "1h");
  });
  await flow.result();
  assert.deepEqual(ran, Array(2).fill(["call", "RetryError", "busy", { after: "1h", code: 503 }]));
  assert.deepEqual([(await flow.info()).errors.length, server.now], [3, 4 * HOUR]);
});

test("an agent saves 200 answers of 5 kB, each with one short reply", async () => {
  const { start, sent } = setUp();
  const agent = await start(async (job) => {
    let size = 0;
    for (const i of range(200)) size += (await job.step(`answer-${i}`, () => "x".repeat(5000))).length;
    return size;
  });
  assert.equal(await agent.result(), 1_000_000);
  assert.deepEqual([sent.length, sent.every((body) => body.length < 5200)], [200, true]);
});

test("a chat gets 500 messages once each and in order, amid crashes", async () => {
  const { start, wire, sent, runOnce } = setUp();
  const chat = await start(async (job) => {
    const messages = [];
    for (const i of range(500)) messages.push(await job.receive(`turn-${i}`, "chat"));
    return messages;
  });
  for (const i of range(501)) await chat.send("chat", i, { id: `m${i}` });
  wire.answer = (_, apply) =>
    sent.length % 171 === 0 ? LEASE_LOST : sent.length % 233 === 0 ? apply().then(() => LEASE_LOST) : apply();
  for (const crash of range(8)) assert.match(await runOnce(), /^-NAK/, `run ${crash}`);
  wire.answer = (_, apply) => apply();
  assert.deepEqual(await chat.send("chat", 0, { id: "m0" }), { duplicate: true });
  assert.deepEqual(await chat.result(), range(500));
  assert.deepEqual((await chat.info()).unread, { chat: 1 });
});

test("a signal or message that is not JSON is quarantined, and can be sent again", async () => {
  const { start, state, jobs } = setUp();
  const flow = await start((job) => Promise.all([job.waitFor("ok"), job.waitForAny("next", { topics: ["chat"] })]));
  const raw = (to: object, text: string) => state.call("SIGNAL", { seq: flow.seq, ...to, value: toBase64(text) });
  await raw({ name: "ok" }, "yes");
  await raw({ topic: "chat" }, "hi");
  await raw({ topic: "chat" }, "[\n\t1\n]");
  await jobs.drain();
  assert.deepEqual(
    [await flow.signal("ok", "yes"), await flow.signal("ok", "no")],
    [{ duplicate: false }, { duplicate: true }],
  );
  assert.deepEqual(await flow.result(), ["yes", { name: "chat", value: [1] }]);
});

test("one failure task sees the charge of a workflow that is cancelled, expires or dies", async () => {
  const { queue, jobs, ran } = setUp();
  const onFailure = queue.task("undo", (id: string, { failure }) =>
    ran.push([id, failure?.state, failure?.reason, failure?.steps]),
  );
  const order = queue.workflow("order", { onFailure }, async (id: string, job) => {
    await job.step("charge", () => id);
    await job.sleep("pause", "1d");
    if (id === "c") throw new Error("crash");
  });
  const cancelled = await order.enqueue("a");
  await order.enqueueAll([{ args: "b", options: { ttl: "2h" } }, { args: "c" }, { args: "d" }]);
  await jobs.advance("1h");
  await cancelled.cancel();
  await assert.rejects(jobs.drain(), /crash/);
  await jobs.drain();
  assert.deepEqual(ran, [
    ["a", "cancelled", undefined, { charge: "a" }],
    ["b", "cancelled", "expired", { charge: "b" }],
    ["c", "dead", "nak", { charge: "c" }],
  ]);
});

test("a step that finishes after a cancel reaches the failure task, and no catch block runs", async () => {
  const { queue, jobs, ran } = setUp();
  const onFailure = queue.workflow("undo", (_: void, job) => job.step("refund", () => ran.push(job.failure?.steps)));
  const order = queue.workflow("order", { onFailure }, (_: void, job) =>
    job.step("charge", async () => (await queue.job({ seq: job.seq }).cancel()) ?? 5).finally(() => ran.push("continued")),
  );
  await order.enqueue();
  await jobs.drain();
  assert.deepEqual(ran, [{ charge: 5 }]);
});

test("a stopping worker saves its running step, and starts no other", async () => {
  const { start, server, ran } = setUp();
  const flow = await start(async (job) => {
    ran.push("run");
    for (const name of "ab") await job.step(name, () => ran.push(name) && server.jobs[0]!.run!.drain());
  });
  await flow.result();
  assert.deepEqual(ran, ["run", "a", "run", "b"]);
});

test("with restart, a new step in a monthly loop does not run for past months", async () => {
  const { start, deploy, jobs, ran } = setUp();
  const month = (receipts: boolean) => async (job: Job) => {
    await job.sleep("month", "30d");
    if (receipts) await job.step("receipt", () => ran.push(job.args));
    if (job.args !== 11) await job.restart(Number(job.args) + 1);
  };
  const plan = await start(month(false));
  await jobs.advance("345d");
  deploy(month(true));
  await plan.result();
  assert.deepEqual(ran, [11]);
});

test("a settled map replays its values and failures, and its children inherit the priority", async () => {
  const { start, queue } = setUp();
  const child = queue.task("child", (n: number, job) => (n > 0 ? fail() : job.headers["Holdfast-Priority"]));
  const handler = async (job: Job) => {
    const outcomes = await job.map("all", child, range(71), { settled: true });
    await job.sleep("replay", "1h");
    const failed = outcomes.filter((it) => it.status === "rejected" && it.reason instanceof StepFailedError);
    return [outcomes[0], failed.length, await job.map("none", child, [])];
  };
  assert.deepEqual(await (await start(handler, { priority: 7 })).result(), [{ status: "fulfilled", value: "7" }, 70, []]);
});

test("mistakes and limits kill the job without its catch blocks", async () => {
  const { start, queue, ran } = setUp();
  const keyed = queue.task("keyed", { key: "k" });
  const cases: [RegExp, (job: Job) => Promise<unknown>][] = [
    [/"a": the name is used twice/, (job) => job.step("a", () => 1).then(() => job.step("a", () => 2))],
    [/used twice.*waitForAny/, (job) => job.waitFor("a", 1).then(() => job.waitFor("a", 1))],
    [/step "a" ran, but .*is not JSON/, (job) => job.step("a", () => new Map())],
    [/step "a" ran, but .*too large/, (job) => job.step("a", () => "x".repeat(5_000_000))],
    [/inside step "a"/, (job) => job.step("a", () => job.sleep("b", 1))],
    [/unknown option "maxAttempts"/, (job) => job.step("a", () => 1, { maxAttempts: 1 } as never)],
    [/needs a function/, (job) => job.step("a", Promise.resolve() as never)],
    [/must be milliseconds/, (job) => job.sleep("a", "soon" as never)],
    [/needs a signal, topic or timeout/, (job) => job.waitForAny("a", {})],
    [/at most 64/, (job) => Promise.all(range(65).map((i) => job.waitFor(`s${i}`)))],
    [/parent's key/, (job) => job.map("a", keyed, [undefined])],
    [/restart: .*not JSON/, (job) => job.restart(NaN)],
  ];
  for (const [lastError, handler] of cases) {
    const flow = await start((job) => handler(job).catch((error) => ran.push(error)), { key: "k" });
    await assert.rejects(flow.result(), { reason: "term", lastError });
  }
  assert.deepEqual(ran, []);
});

test("a suspension unwinds middleware but not the handler, and a step keeps its caller's context", async () => {
  const user = new AsyncLocalStorage<string>();
  const { start, ran } = setUp([{ run: (job, next): Promise<unknown> => next().finally(() => ran.push(job.suspended)) }]);
  const flow = await start(async (job) => {
    await job.sleep("nap", "1h").finally(() => ran.push("finally"));
    return user.run("ada", () => job.step("who", () => user.getStore()));
  });
  assert.deepEqual([await flow.result(), ran], ["ada", [true, "finally", false]]);
});

test("a handler that was busy outside a step wakes its job", async () => {
  const { start, jobs, logged, effect, ran } = setUp();
  const { open, opened } = gate();
  const flow = await start(async (job) => {
    void job.waitFor("loser");
    await opened;
    await effect(job, "after");
  });
  await jobs.drain();
  open();
  await opened;
  await flow.result();
  assert.deepEqual(ran, ["after"]);
  assert.match(logged.join(), /busy outside a step/);
});

test("a step without await runs, and a step inside a retried step runs once", async () => {
  const { start, effect, ran } = setUp();
  const flow = await start(async (job) => {
    await job.step("outer", () => effect(job, "inner").then(() => ran.push("outer") > 2 || fail(new Error())), {
      backoff: 0,
    });
    void effect(job, "last");
  });
  await flow.result();
  assert.deepEqual(ran, ["inner", "outer", "outer", "last"]);
});

test("a full quota delays a step's save without repeating the step", async () => {
  const { start, effect, ran, wire, sent, logged } = setUp();
  wire.answer = (_, apply) => (sent.length === 1 ? "-ERR quota: raise it" : apply());
  await (await start((job) => effect(job, "a"))).result();
  assert.deepEqual([ran, sent[1]], [["a"], sent[0]]);
  assert.match(logged.join(), /quota: raise it/);
});

test("a plain task puts off a workflow's job", async () => {
  const { queue, state, server, jobs, start } = setUp();
  await start((job) => job.sleep("nap", "1h"));
  await jobs.advance(0);
  queue.task("w", () => {});
  assert.match(findHandler(state, "w", server.deliver(server.jobs[0]!)) as string, /began as a workflow/);
});

test("a durable call in a plain task fails a test client, and runs no catch block", async () => {
  const { queue, jobs, server, ran } = setUp();
  const child = queue.task("child", () => {});
  const onFailure = queue.task("undo", () => ran.push("undo"));
  const calls: Record<string, (job: Job) => Promise<unknown>> = {
    step: (job) => job.step("a", () => ran.push("step")),
    sleep: (job) => job.sleep("a", 1),
    waitFor: (job) => job.waitFor("a"),
    receive: (job) => job.receive("a", "topic"),
    waitForAny: (job) => job.waitForAny("a", { timeout: 1 }),
    map: (job) => job.map("a", child, [undefined]),
    restart: (job) => job.restart(),
  };
  const task = queue.task("order", { onFailure }, (call: string, job) => calls[call]!(job).catch(() => ran.push("catch")));
  for (const call of Object.keys(calls)) {
    const handle = await task.enqueue(call);
    const message = `job ${handle.seq}: task "order" calls ${call}, which only a workflow can do; declare the task with workflow`;
    await assert.rejects(jobs.drain(), { code: "invalid", message });
    await assert.rejects(handle.result(), { code: "invalid", message });
    assert.deepEqual([ran, server.jobs.length], [[], handle.seq]);
    await handle.erase();
  }
});

test("a plain task cannot swallow its put-off, which middleware sees as a suspension", async () => {
  const swallow: Middleware = { run: (job, next) => next().catch(() => void seen.push(job.suspended)) };
  const seen: boolean[] = [];
  const { queue, state, server, sent } = setUp([swallow]);
  const handlers: ((job: Job) => unknown)[] = [
    (job) => job.sleep("a", 1),
    (job) => void job.sleep("a", 1),
    (job) => [job.sleep("a", 1), fail()],
    (job) => Promise.race([job.sleep("a", 1), job.snooze(1)]),
  ];
  for (const handler of handlers) {
    await queue.task("t", (_: void, job) => handler(job)).enqueue();
    const { headers, body, failure } = await new Run(
      state.tasks.get("t")!,
      server.deliver(server.jobs[0]!),
      server,
    ).execute();
    const why = 'task "t" calls sleep, which only a workflow can do; declare the task with workflow';
    assert.equal(headers, `X-Holdfast-Unstarted: true\r\nX-Holdfast-Unreadable: ${why}\r\n`);
    assert.deepEqual([body, failure, seen.pop(), sent], ["+SNOOZE 1h", undefined, true, []]);
  }
});

/** Gives the first job the steps that it has saved as a plain task. */
function setCheckpoint(server: FakeServer, steps: object[]): void {
  server.jobs[0]!.headers["Holdfast-Checkpoint"] = toBase64(JSON.stringify({ steps }));
}

test("a workflow continues a checkpoint", async () => {
  const { server, start, effect, ran } = setUp();
  const order = await start(async (job) => {
    await effect(job, "charge");
    await job.sleep("nap", "1h");
    return [await job.waitFor("a"), await job.waitFor("b", "1d"), await effect(job, "ship")];
  });
  setCheckpoint(server, [
    { name: "charge", kind: "step" },
    { name: "nap", kind: "sleep" },
    { name: "a", kind: "signal", state: "received", value: "A" },
    { name: "b", kind: "signal", state: "waiting" },
  ]);
  assert.deepEqual([await order.result(), ran, server.now], [["A", null, null], ["ship"], 0]);
});

test("a failure task reads a checkpoint", async () => {
  const { queue, jobs, wire, ran } = setUp();
  const onFailure = queue.task("undo", (_: void, job) => ran.push(job.failure?.steps));
  await (await queue.task("order", { onFailure }, () => {}).enqueue()).cancel();
  const line = '0\t{"kind":"checkpoint"}\t{"steps":[{"name":"charge","kind":"step","value":17}]}\n';
  wire.answer = (body, apply) => (body === "+READ 0 failure" ? `+LINES\n${line}` : apply());
  await jobs.drain();
  assert.deepEqual(ran, [{ charge: 17 }]);
});

for (const saved of [
  { kind: "sleep" },
  { kind: "signal", state: "waiting" },
  { kind: "map", state: "starting", batch: "b", count: 1 },
]) {
  test(`a failure that a plain task has caught before a ${saved.kind} is replayed, also after a redrive`, async () => {
    const { queue, server, start, effect, ran } = setUp();
    const child = queue.task("child", () => {});
    let broken = true;
    const order = await start(async (job) => {
      const failure = await effect(job, "card").catch(async (error: unknown) => {
        await effect(job, "invoice");
        return error instanceof StepFailedError && error.message;
      });
      if (saved.kind === "map") await job.map("a", child, [undefined]);
      else await (saved.kind === "sleep" ? job.sleep("a", "1h") : job.waitFor("a", "1h"));
      await job.sleep("later", "1h");
      await effect(job, "ship");
      return broken ? fail() : failure;
    });
    setCheckpoint(server, [
      { name: "invoice", kind: "step" },
      { name: "a", ...saved },
    ]);
    await assert.rejects(order.result(), { code: "dead" });
    broken = false;
    await order.redrive();
    assert.match((await order.result()) as string, /"card" failed.*before the task became a workflow.*not saved/);
    assert.deepEqual(ran, ["ship"]);
  });
}

test("an unsaved failure that escapes puts the job off", async () => {
  const { server, jobs, start, deploy, effect, ran, logged } = setUp();
  const order = await start((job) =>
    effect(job, "new").catch((cause: unknown) => fail(new PermanentError("no", { cause }))),
  );
  setCheckpoint(server, [{ name: "nap", kind: "sleep" }]);
  await jobs.drain();
  const { heldBy, attempts } = await order.info();
  assert.deepEqual([heldBy, attempts, ran], ["unreadable", 0, []]);
  assert.match(logged.join(), /step "new" is missing before a wait.*remove the step if it is new/);
  deploy((job) => job.sleep("nap", "1h").then(() => effect(job, "new")));
  await order.result();
  assert.deepEqual(ran, ["new"]);
});

test("a forgotten step of a checkpoint runs again", async () => {
  const { server, start, effect, append, ran } = setUp();
  const order = await start((job) => effect(job, "charge").then(() => job.sleep("nap", "1h")));
  setCheckpoint(server, [
    { name: "charge", kind: "step" },
    { name: "nap", kind: "sleep" },
  ]);
  append({ kind: "forget", name: "charge" });
  await order.result();
  assert.deepEqual(ran, ["charge"]);
});

test("a shared child ends with its last parent", async () => {
  for (const want of ["done", "cancelled"]) {
    const env = setUp();
    const report = env.queue.task("report", { unique: "shared", delay: "1h" }, (day: number) => `report ${day}`);
    const parent = env.queue.workflow("parent", (_: void, job) => job.map("report", report, [0]));
    const [first, second] = [await parent.enqueue(), await parent.enqueue()];
    await env.jobs.advance(0);
    await first.cancel();
    if (want === "cancelled") await second.cancel();
    await env.jobs.drain();
    const states = env.server.jobs.slice(1).map(({ end }) => end?.state);
    assert.deepEqual(states, [want, want]);
  }
});
