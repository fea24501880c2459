// The shared suite has the effects of holds. These are the cases that only this library has.
import assert from "node:assert/strict";
import { test } from "node:test";
import "../src/runtime/context.js";
import { delayOf } from "../src/codec/retries.js";
import { Holdfast, RetryError } from "../src/index.js";
import { TestClient } from "../src/testing.js";
import { retryDelay } from "../src/workflow/failures.js";

test("a hold is no field of its error", () => {
  assert.deepEqual(Object.keys(new RetryError("busy", { after: 1, hold: "queue" })).sort(), ["after", "name"]);
});

test("an inner step holds, although the outer one catches its error", async () => {
  const holdfast = new Holdfast();
  const jobs = new TestClient(holdfast);
  let calls = 0;
  const call = () => Promise.reject(new RetryError(`call ${++calls}`, { after: "1m", hold: "queue" }));
  const sync = holdfast
    .queue("Q")
    .workflow("sync", (_: number, job) => job.step("outer", () => job.step("inner", call).catch(() => "cached")));
  await Promise.all([sync.enqueue(1), sync.enqueue(2)]);
  await jobs.advance("59s");
  assert.equal(calls, 1);
  await jobs.advance("1s");
  assert.equal(calls, 2);
});

test("a program's own option named hold gets a warning, and changes no retry", async () => {
  const warnings: string[] = [];
  const logger = { debug() {}, info() {}, error() {}, warn: (text: string) => void warnings.push(text) };
  const holdfast = new Holdfast({ logger });
  const jobs = new TestClient(holdfast);
  const options = { after: 3_600_000, hold: "auth_17" };
  let calls = 0;
  const pay = holdfast.queue("Q").task("pay", () => Promise.reject(new RetryError(`call ${++calls}`, options)));
  await Promise.all([pay.enqueue(), pay.enqueue()]);
  await jobs.advance("10m");
  assert.equal(calls, 2);
  assert.match(warnings.join(), /hold must be "tenant", "limit" or "queue"/);
});

test("a hold lasts until a Date, or for a second if that is invalid", async () => {
  const holdfast = new Holdfast();
  const jobs = new TestClient(holdfast);
  const delays = [new Date(NaN), NaN, undefined, new Date(Date.now() + 3_600_000)];
  let calls = 0;
  const sync = holdfast.queue("Q").task("sync", { maxAttempts: 1, backoff: "1ms" }, () => {
    throw new RetryError("busy", { after: delays[calls++], hold: "queue" });
  });
  await sync.enqueue();
  await jobs.advance("2.5s");
  assert.equal(calls, 3);
  await jobs.advance("50m");
  assert.equal(calls, 4);
});

test("the holds of a step lengthen its backoff, and use no try", async () => {
  const holdfast = new Holdfast({ logger: { error() {}, warn() {} } });
  const jobs = new TestClient(holdfast);
  let calls = 0;
  const call = () => Promise.reject(new RetryError(`call ${++calls}`, { hold: "queue" }));
  const sync = holdfast.queue("Q").workflow("sync", (_, job) => job.step("call", call, { attempts: 1 }));
  const job = await sync.enqueue();
  await jobs.advance("1h");
  assert.ok(calls >= 12 && calls <= 13, `${calls} calls`);
  assert.equal((await job.info()).state, "delayed");
});

test("the date of a Retry-After does not depend on the local time zone", (t) => {
  const zone = process.env.TZ;
  t.after(() => (zone === undefined ? delete process.env.TZ : (process.env.TZ = zone)));
  t.mock.method(Date, "now", () => Date.UTC(2027, 0, 5, 8));
  for (const local of ["America/Los_Angeles", "Asia/Tokyo"]) {
    process.env.TZ = local;
    for (const after of [
      "Tue Jan  5 08:00:30 2027",
      "Tue, 05 Jan 2027 08:00:30 GMT",
      "Tuesday, 05-Jan-27 08:00:30 GMT",
      "Tue, 05 Jan 2027 08:00:30",
      "Tue, 05 Jan 2027 09:00:30 +0100",
      "2027-01-05T08:00:30",
      "2027-01-05 08:00:30",
      "2027-01-05T08:00:30.000Z",
      "2027-01-05T07:00:30-01:00",
    ]) {
      assert.equal(delayOf(new RetryError("busy", { after, hold: "queue" })), 30_000, `${after} in ${local}`);
    }
  }
});

test("a date that has passed within the last minute holds for a second, without a backoff", (t) => {
  const now = Date.UTC(2027, 0, 5, 8);
  t.mock.method(Date, "now", () => now);
  for (const [seconds, want] of [[0, 1000], [59, 1000], [60]] as [number, number?][]) {
    const date = new Date(now - 1000 * seconds);
    for (const after of [date, date.toUTCString()]) {
      assert.equal(delayOf(new RetryError("busy", { after, hold: "queue" })), want);
    }
  }
});

test("holds end after three days, and as many as there are attempts", async () => {
  const cases = [
    { after: "1h", maxAttempts: 2, alive: "71h", want: 73 },
    { after: "2d", maxAttempts: 4, alive: "143h", want: 4 },
  ] as const;
  for (const inStep of [false, true]) {
    for (const { after, maxAttempts, alive, want } of cases) {
      const holdfast = new Holdfast({ logger: { error() {}, warn() {} } });
      const jobs = new TestClient(holdfast);
      let calls = 0;
      const call = () => Promise.reject(new RetryError(`call ${++calls}`, { after, hold: "queue" }));
      const sync = holdfast
        .queue("Q")
        .workflow("sync", { maxAttempts }, (_, job) => (inStep ? job.step("call", call) : call()));
      const job = await sync.enqueue();
      await jobs.advance(alive);
      assert.equal((await job.info()).state, "delayed");
      await assert.rejects(jobs.advance("1h"), /call \d+/);
      assert.deepEqual([(await job.info()).state, calls], ["dead", want]);
    }
  }
});

test("a step's shortest pause grows after its 100th hold without a delay", () => {
  const error = new RetryError("busy", { after: undefined, hold: "queue" });
  const pause = (held: number) => retryDelay(error, { policy: {}, tries: 0, held }, { attempts: 1, base: 1, max: 1 }, 0);
  assert.deepEqual([100, 101, 800].map(pause), [1, 1000, 700_000]);
});

test("the wait of a job or a step doubles with its holds, up to five minutes", async () => {
  for (const inStep of [false, true]) {
    const holdfast = new Holdfast();
    const jobs = new TestClient(holdfast);
    let calls = 0;
    const call = () => Promise.reject(new RetryError(`call ${++calls}`, { after: "1m", hold: "queue" }));
    const sync = holdfast.queue("Q").workflow("sync", (_: void, job) => (inStep ? job.step("call", call) : call()));
    await sync.enqueue();
    await jobs.advance("479s"); // the waits are 1, 1 to 2, 2 to 4, 4 to 5, and 5 minutes
    assert.equal(calls, 4);
    await jobs.advance("241s");
    assert.equal(calls, 5);
  }
});

test("steps that were held together return apart", () => {
  const error = new RetryError("busy", { after: "1s", hold: "queue" });
  const pause = () => retryDelay(error, { policy: {}, tries: 0, held: 4 }, { attempts: 1, base: 1, max: 1 }, 0) ?? 0;
  const waits = new Set(Array.from({ length: 100 }, pause));
  assert.ok(waits.size > 1 && Math.min(...waits) >= 4000 && Math.max(...waits) <= 8000);
});
