// What frameworks and their test runners need from the library.
import assert from "node:assert/strict";
import { getEventListeners } from "node:events";
import { test } from "node:test";
import { Holdfast, PermanentError, RetryError } from "../src/index.js";
import { TestClient } from "../src/testing.js";

function setUp() {
  const warnings: string[] = [];
  const holdfast = new Holdfast({ logger: { warn: (text) => warnings.push(text), error: assert.fail } });
  return { holdfast, warnings, jobs: new TestClient(holdfast), queue: holdfast.queue("Q") };
}

test("the latest handler wins, and only two different definitions at once are rejected", async () => {
  const { queue, warnings } = setUp();
  const job = await queue.task("t", () => "old").enqueue();
  queue.task("t", () => "new");
  assert.deepEqual([await job.result(), warnings.length], ["new", 0]);
  const define = () => queue.task("u", () => "first");
  define();
  const task = define();
  assert.throws(() => queue.task("u", () => "second"), { code: "invalid", message: /task u of queue Q got two handlers/ });
  assert.equal(await (await task.handle(() => "mock").enqueue()).result(), "mock");
});

test("workers stay idle under the test client, and share a listener of their signal", async () => {
  const { holdfast, jobs, queue } = setUp();
  const task = queue.task("t", () => {});
  const stop = new AbortController();
  const workers = Array.from({ length: 39 }, () => queue.work({ signal: stop.signal }));
  await task.enqueue();
  assert.deepEqual([jobs.enqueued(task).length, getEventListeners(stop.signal, "abort").length], [1, 1]);
  stop.abort();
  await Promise.all(workers);
  assert.deepEqual(getEventListeners(stop.signal, "abort"), []);
  for (let i = 0; i < 2; i++) await Promise.all([queue.work(), holdfast.close()]);
});

test("a subclass of an error matches only its own instances", () => {
  class Declined extends PermanentError {}
  const errors: unknown[] = [new Declined(), new PermanentError(), { name: "PermanentError" }, null];
  assert.deepEqual(
    errors.map((error) => Number(error instanceof PermanentError) + Number(error instanceof Declined)),
    [2, 1, 0, 0],
  );
});

test("numeric progress, a negative sleep, a bare restart and a discarded result", async () => {
  let rounds = 0;
  const flow = setUp().queue.workflow("w", { discardResult: true }, async (_: void, job) => {
    job.progress(42);
    await job.sleep("late", -5);
    return ++rounds === 1 ? job.restart() : new Map();
  });
  const job = await flow.enqueue();
  assert.deepEqual([await job.result(), (await job.info()).progress, rounds], [null, "42", 2]);
});

test("late firings run after the job that has failed", async (t) => {
  t.mock.timers.enable({ apis: ["Date", "setTimeout", "setImmediate"], now: Date.parse("2030-03-01T12:00:00Z") });
  const { jobs, queue } = setUp();
  const days: number[] = [];
  const task = queue.task("t", (_: undefined, job) => {
    if (days.push(job.scheduledAt!.getUTCDate()) === 1) throw new RetryError("down", { after: "300h" });
  });
  await task.schedule("s", "@daily", undefined);
  await jobs.advance("14d");
  assert.deepEqual(days, [2, 2, 3, 4, 5, 6, 7, 8, 9, 10, 11, 12, 15]);
});

test("a schedule follows its zone, and fires only in advance", async (t) => {
  t.mock.timers.enable({ apis: ["Date", "setTimeout", "setImmediate"], now: Date.parse("2030-03-29T00:00:00Z") });
  const { jobs, queue } = setUp();
  let runs = 0;
  const next = await queue
    .task("t", () => ++runs)
    .schedule("s", "30 8 * * mon,fri", undefined, { timeZone: "Europe/Berlin" });
  assert.deepEqual(
    next.map((date) => date.toISOString().slice(5, 16)),
    ["03-29T07:30", "04-01T06:30", "04-05T06:30"],
  );
  await jobs.drain();
  await jobs.advance("7d");
  assert.equal(runs, 2);
});
