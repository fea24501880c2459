// Large values, asks and waiting tools on a real node with default settings.
import assert from "node:assert/strict";
import { EventEmitter, once } from "node:events";
import { test, type TestContext } from "node:test";
import { setTimeout as sleep } from "node:timers/promises";
import { type Ask, Holdfast, type Job, type JobHandle, Transcript } from "@holdfast-mq/client";
import { TestNode } from "@holdfast-mq/client/testing";
import { z } from "zod";
import { observeReplies } from "./internals.js";

const LARGEST = "x".repeat((4 << 20) - 2);
const TOO_LARGE = `${LARGEST}!`;
const limit = { timeout: 120_000 };

async function start(t: TestContext) {
  const logged: string[] = [];
  const log = (text: string) => void logged.push(text);
  const holdfast = new Holdfast({ logger: { warn: log, error: log } });
  const node = await TestNode.start(holdfast);
  t.after(() => node.close());
  const notified = new EventEmitter();
  const notify = (ask: Ask) => notified.emit("ask", ask);
  const nextAsk = async () => ((await once(notified, "ask")) as [Ask])[0];
  return { holdfast, queue: holdfast.queue("Q"), logged, notify, nextAsk };
}

async function tokensOf(job: Pick<JobHandle, "follow">): Promise<string> {
  const transcript = new Transcript();
  for await (const event of job.follow()) transcript.add(event);
  return transcript.text("token");
}

async function until(condition: () => boolean | Promise<boolean>): Promise<void> {
  while (!(await condition())) await sleep(10);
}

test("values of 4 MiB of every kind arrive whole, and an input of one byte more is rejected", limit, async (t) => {
  const { queue, logged, notify, nextAsk } = await start(t);
  const echo = queue.task("echo", (text: string) => text);
  const flow = queue.workflow("w", async (text: string, job) => {
    const values = [text, await job.step("copy", () => text), ...(await job.map("child", echo, [text]))];
    values.push(
      await job.waitFor("signal"),
      await job.receive("message", "chat"),
      await job.ask("q", null, { notify, schema: z.string() }),
    );
    assert.ok(values.every((value) => value === LARGEST));
    return text;
  });
  queue.worker();
  const opened = nextAsk();
  const job = await flow.enqueue(LARGEST);
  const tooLarge = { code: "rejected", message: /4194304|4 MiB/ };
  await assert.rejects(flow.enqueue(TOO_LARGE), tooLarge);
  await assert.rejects(job.signal("signal", TOO_LARGE), tooLarge);
  await assert.rejects(job.send("chat", TOO_LARGE), tooLarge);
  await job.signal("signal", LARGEST);
  await job.send("chat", LARGEST);
  const ask = await opened;
  await assert.rejects(ask.answer(TOO_LARGE), tooLarge);
  assert.equal(await ask.answer(LARGEST), "stored");
  assert.ok((await job.result()) === LARGEST);
  assert.deepEqual(logged, []);
});

test("finished work whose value has one byte more gets a clear error, and does not run again", limit, async (t) => {
  const { queue, logged } = await start(t);
  const ran: string[] = [];
  const work = (_: void, job: Job) => {
    ran.push(job.task);
    job.emit("token", "done");
    return TOO_LARGE;
  };
  const step = queue.workflow("step", (_: void, job) => job.step("page", () => work(_, job)));
  const tasks = [queue.task("task", work), queue.workflow("workflow", work), step];
  queue.worker();
  for (const task of tasks) {
    const job = await task.enqueue();
    await assert.rejects(job.result(), /not stored: its 4194305 bytes are too large \(the limit is 4 MiB\)/);
    assert.equal(await tokensOf(job), "done");
  }
  assert.deepEqual(ran, ["task", "workflow", "step"]);
  await until(() => logged.filter((line) => line.includes("4194305 bytes")).length === 3);
});

test("of twenty answers one counts, a wrong one is quarantined, and the loser of a race closes", limit, async (t) => {
  const { queue, notify, nextAsk } = await start(t);
  const validate = (value: unknown) => (typeof value === "number" ? { value } : { issues: [{ message: "no number" }] });
  const flow = queue.workflow("w", async (_: void, job) => {
    await Promise.race([job.ask("loser", null, { notify }), job.waitFor("skip")]);
    return job.ask("number", { of: 20 }, { notify, schema: { "~standard": { validate } } });
  });
  queue.worker();
  const [loser, job] = await Promise.all([nextAsk(), flow.enqueue()]);
  const [ask] = await Promise.all([nextAsk(), job.signal("skip")]);
  assert.equal(await loser.answer(1), "closed");
  assert.equal(await ask.answer(LARGEST), "stored");
  const listed: Ask[] = [];
  await until(async () => {
    for await (const open of queue.asks()) listed.push(open);
    return listed.length > 0;
  });
  assert.deepEqual(listed, [ask]);
  const outcomes = await Promise.all(Array.from({ length: 20 }, (_, n) => queue.answer(ask.id, n)));
  assert.deepEqual(
    outcomes.filter((outcome) => outcome !== "duplicate"),
    ["stored"],
  );
  assert.equal(await job.result(), outcomes.indexOf("stored"));
});

test("an agent of 200 turns with a signal each reads the same few bytes in every turn", limit, async (t) => {
  const { queue } = await start(t);
  let read = 0;
  observeReplies((body, answer) => (read += body.startsWith("+READ") ? answer.length : 0));
  const flow = queue.workflow("w", async (_: void, job) => {
    for (let turn = 0; turn < 200; turn++) {
      await job.step(`turn-${turn}`, () => "x".repeat(20_000));
      await job.waitFor(`go-${turn}`);
    }
  });
  queue.worker();
  const job = await flow.enqueue();
  let suspensions = 0;
  observeReplies((body, answer) => (suspensions += Number(body.includes("+AWAIT") && answer === "")));
  for (let turn = 0; turn < 200; turn++) {
    await until(() => suspensions > turn);
    assert.ok(read <= (turn + 1) * 21_000, `${read} bytes after ${turn} turns`);
    await job.signal(`go-${turn}`);
  }
  assert.equal(await job.result(), null);
});

for (const tenantMaxRunning of [null, 2]) {
  test(`ten parents whose tools wait for children finish, with the tenant limit ${tenantMaxRunning}`, limit, async (t) => {
    const { queue, logged } = await start(t);
    await queue.configure({ tenantMaxRunning });
    const child = queue.workflow("child", (n: number, job) => job.step("work", () => n));
    const parent = queue.workflow("parent", (n: number, job) => job.nestingStep("tool", () => job.map("sub", child, [n])));
    const jobs = await Promise.all(Array.from({ length: 10 }, (_, n) => parent.enqueue(n, { tenant: "acme" })));
    queue.worker();
    assert.deepEqual((await Promise.all(jobs.map((job) => job.result()))).flat(), [...jobs.keys()]);
    assert.deepEqual(logged, []);
  });
}

test("a branch that works outside a step wakes its suspended job", limit, async (t) => {
  const { queue } = await start(t);
  const flow = queue.workflow("w", async (_: void, job) => {
    const branch = sleep(1000).then(() => job.step("mail", () => queue.job({ seq: job.seq }).signal("reply", "thanks")));
    return (await Promise.all([job.waitFor("reply"), branch]))[0];
  });
  queue.worker();
  assert.equal(await (await flow.enqueue()).result(), "thanks");
});

test("the output of a step that is cancelled stays", limit, async (t) => {
  const { queue } = await start(t);
  const flow = queue.workflow("w", (_: void, job) =>
    job.step("stream", async () => {
      job.emit("token", "so far");
      await sleep(60_000, undefined, { signal: job.abortSignal });
    }),
  );
  const worker = queue.worker();
  const job = await flow.enqueue();
  for await (const event of job.follow()) if (event.kind === "line") await job.cancel();
  await worker.stop();
  assert.equal(await tokensOf(job), "so far");
});

test("a worker whose workflows wait for the lock of a suspended run names the cause, and is not ready", limit, async (t) => {
  const { holdfast, queue, logged } = await start(t);
  let last: Promise<unknown> = Promise.resolve();
  const inTurn = (work: () => Promise<unknown>) => (last = last.then(work));
  const fail = () => Promise.reject(new Error("down"));
  const flow = queue.workflow("w", (_: number, job) => inTurn(() => job.step("call", fail)));
  queue.worker({ grace: 0 });
  await Promise.all([1, 2, 3].map((number) => flow.enqueue(number)));
  await until(() => logged.some((line) => line.includes("failed in try 1")));
  assert.deepEqual(await holdfast.health(), { ok: true });
  const cause = /task w have waited outside any durable call for 30 s, probably for a lock or a concurrency limiter/;
  await until(() => logged.some((line) => cause.test(line)));
  assert.match(JSON.stringify(await holdfast.health()), cause);
});
