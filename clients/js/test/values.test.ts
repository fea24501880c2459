// Durations, JSON values, names of jobs and log entries.
import assert from "node:assert/strict";
import { AsyncLocalStorage } from "node:async_hooks";
import { readFileSync } from "node:fs";
import { test } from "node:test";
import "../src/runtime/context.js";
import { copyAsJson, fromJson, toJson } from "../src/codec/json.js";
import { parseDuration, toMillis, toRetention } from "../src/codec/options.js";
import { Holdfast, PermanentError } from "../src/index.js";
import { toLogEntry } from "../src/runtime/log.js";
import { TestClient } from "../src/testing.js";
import { parsePattern } from "../src/testing/cron.js";
import { acceptChangedValues } from "./harness.js";

function setUp(strict = false) {
  const logged: string[] = [];
  const log = (line: string) => void logged.push(line);
  const holdfast = new Holdfast({ logger: { warn: log, error: log } });
  const queue = strict ? holdfast.queue("Q") : acceptChangedValues(holdfast, "Q");
  return { holdfast, logged, jobs: new TestClient(holdfast), queue };
}

test("a copy equals what a worker decodes, and other values are left to JSON", () => {
  const plain = { list: [1.5, -0, null, { at: new Date(0) }], absent: undefined, text: "\ud800", 1: true, [Symbol()]: 1 };
  const copy = copyAsJson(plain) as typeof plain;
  assert.deepEqual(copy, fromJson(toJson(plain, ""), ""));
  assert.notEqual(copy.list, plain.list);

  const cycle: unknown[] = [];
  cycle.push(cycle, cycle);
  const primitives = [NaN, 2n ** 60n, Symbol(), () => {}, [undefined]];
  const objects = [new Date(NaN), new Map(), new Error(), { toJSON: () => 1 }, { [Symbol.toStringTag]: "Map" }, cycle];
  for (const value of [...primitives, ...objects, JSON.parse('{"__proto__":{}}')])
    assert.equal(copyAsJson({ value: value as unknown }), undefined);
});

test("a big integer is found at every offset, also after a long run of digits", () => {
  const big = -(2n ** 53n) - 1n;
  for (let length = 0; length < 50; length++) {
    for (const text of ["1".repeat(length), "x".repeat(length)])
      assert.deepEqual(fromJson(`["${text}",${big}]`, ""), [text, big]);
    assert.equal(fromJson(`${" ".repeat(length)}${-big}`, ""), -big);
  }
});

test("durations have the spellings of the shared table", () => {
  const table = readFileSync("../../testenv/cases/durations.json", "utf8");
  for (const { text, ms, ambiguous } of JSON.parse(table) as { text: string; ms?: number; ambiguous?: boolean }[]) {
    let warned = false;
    const read = () => toMillis(text, "it", () => (warned = true));
    if (ms === undefined || ambiguous) assert.throws(read, { code: "invalid" }, text);
    // Only in this library does a number mean milliseconds, so the text of one gets a warning.
    else assert.deepEqual([read(), warned], [ms, Number(text) > 0], text);
    if (ambiguous) assert.equal(parseDuration(text), ms);
  }
  assert.equal(toMillis("1h2d", "it"), 49 * 3_600_000);
});

test("an ambiguous duration is rejected", async () => {
  const task = setUp().queue.task("t");
  await assert.rejects(task.enqueue(undefined, { ttl: "3M" as never }), /ttl "3M" is ambiguous/);
});

test("a retention of less than an hour needs a unit", () => {
  for (const value of ["7", 86_400, 3_599_999]) assert.throws(() => toRetention(value, "history"), /has no unit/);
  assert.deepEqual([toRetention("7s", "history"), toRetention(3_600_000, "history")], [7000, 3_600_000]);
});

test("the test client rejects the ambiguous patterns of the shared table", () => {
  const table = readFileSync("../../testenv/cases/patterns.json", "utf8");
  for (const { pattern, ambiguous } of JSON.parse(table) as { pattern: string; ambiguous?: string }[]) {
    if (ambiguous) assert.throws(() => parsePattern(pattern, undefined), /ambiguous/, pattern);
    else assert.ok(parsePattern(pattern, undefined)(0) < Infinity, pattern);
  }
});

test("a value arrives unchanged as argument, step and result, or a test client rejects it", async () => {
  const task = setUp(true).queue.workflow("t", async (value: unknown, job) => {
    const saved = await job.step("save", () => value);
    await job.sleep("reload", 1);
    return saved;
  });
  const kept = [
    null,
    true,
    -1.5,
    2 ** 60,
    1e21,
    2n ** 63n + 1n,
    -(10n ** 30n),
    '": 12345678901234567891\\',
    "\ud800",
    {},
    { 0: 1 },
  ];
  const lost = [
    NaN,
    Infinity,
    1n,
    new Map(),
    new Set(),
    /a/,
    new Error("e"),
    new Date(NaN),
    new Uint8Array(1),
    new Blob([]),
  ];
  let seed = 1;
  const pick = <T>(items: T[]) => items[(seed = (seed * 48271) % 2147483647) % items.length]!;
  const nest = (leaf: unknown, depth: number): unknown =>
    depth === 0 ? leaf : nest(pick<unknown>([[pick(kept), leaf], { a: leaf, b: pick(kept) }]), depth - 1);
  for (let i = 0; i < 200; i++) {
    const value = nest(pick(kept), i % 4);
    assert.deepEqual(await (await task.enqueue(value)).result(), value);
    await assert.rejects(task.enqueue(nest(pick(lost), i % 4)), { code: "invalid" });
  }
});

test("the 64-bit integers of other languages are not rounded", () => {
  const text = '{"id":9007199254740993,"ratio":0.12345678901234568}';
  assert.deepEqual(fromJson(text, "it"), { id: 9007199254740993n, ratio: 0.12345678901234568 });
  assert.equal(toJson(fromJson(text, "it"), "it"), text);
});

test("new input that JSON would change is rejected", async () => {
  const { queue } = setUp();
  const task = queue.task<unknown>("t");
  const parent = queue.workflow("parent", (_: void, job) => job.map("children", task, [Uint8Array.of(1)]));
  const job = await task.enqueue(1);
  for (const value of [Uint8Array.of(1), new Float32Array(0), new Date(NaN), new Error("e"), new Response()]) {
    await assert.rejects(task.enqueue({ value }), { code: "invalid", message: /"value" is an? \w+/ });
    await assert.rejects(task.outboxRow({ value }), { code: "invalid" });
    await assert.rejects(job.signal("go", { value }), { code: "invalid" });
    await assert.rejects(job.send("chat", { value }), { code: "invalid" });
  }
  await assert.rejects((await parent.enqueue()).result(), /Uint8Array/);
});

test("a map that has begun still sends a typed array", async () => {
  let item: unknown = "refused";
  const holdfast = new Holdfast({
    logger: { warn() {}, error() {} },
    middleware: [{ enqueue: (job, next) => (job.args === "refused" ? Promise.reject(new PermanentError("no")) : next()) }],
  });
  new TestClient(holdfast);
  const queue = acceptChangedValues(holdfast, "Q");
  const echo = queue.task("echo", (value: unknown) => value);
  const parent = queue.workflow("parent", (_: void, job) => job.map("children", echo, [item]));
  const job = await parent.enqueue();
  await assert.rejects(job.result(), { code: "dead" });
  item = Uint8Array.of(7);
  await job.redrive();
  assert.deepEqual(await job.result(), [{ 0: 7 }]);
});

test("a handler may return a Response in passing", async () => {
  const task = setUp().queue.task("t", () => new Response());
  assert.deepEqual(await (await task.enqueue()).result(), {});
});

test("a bare number names no job", async () => {
  const { queue } = setUp();
  await queue.task("t").enqueue(undefined, { id: "2" });
  const { seq } = await queue.task("t").enqueue();
  assert.throws(() => queue.job(seq as never), { code: "invalid", message: /\{ id: "2" \}.*\{ seq: 2 \}/ });
  const found = await Promise.all(["2", { id: 2 }, { seq: 2 }].map((ref) => queue.job(ref).info()));
  assert.deepEqual(
    found.map(({ seq }) => seq),
    [1, 1, 2],
  );
  assert.throws(() => queue.job({ id: "1", seq: 1 } as never), { code: "invalid" });
});

test("a task name has at most 255 bytes", async () => {
  const { queue } = setUp();
  await queue.task("x".repeat(255)).enqueue();
  await assert.rejects(queue.task("é".repeat(128), () => {}).enqueue(), { code: "invalid", message: /255/ });
});

test("the failures of a bulk enqueue are thrown with all outcomes", async () => {
  const { queue } = setUp();
  const task = queue.task<number>("t");
  const jobs = [1, NaN, NaN].map((args) => ({ args }));
  const message = /^.*2 of 3 jobs of task t were not enqueued.*NaN.*$/;
  const statuses = (outcomes: unknown) => (outcomes as { status: string }[]).map(({ status }) => status);
  const wanted = ["fulfilled", "rejected", "rejected"];
  assert.deepEqual(await task.enqueueMany(jobs).catch((error: Error) => statuses(error.cause).join()), wanted.join());
  await assert.rejects(task.enqueueAll(jobs), { code: "invalid", message });
  assert.equal((await task.enqueueAll([{ args: 1 }]))[0]?.seq, 3);
});

test("text in a log entry cannot control a terminal or forge an entry", () => {
  assert.equal(toLogEntry("é\x1b[2J\r\x9b\nholdfast: x"), "holdfast: é\\u001b[2J\\u000d\\u009b\n    holdfast: x");
});

test("the test client gives each run a fresh context", async () => {
  const { queue, jobs } = setUp();
  const user = new AsyncLocalStorage<string>();
  const seen: unknown[] = [];
  const task = queue.task("t", (name: string) => {
    seen.push(user.getStore());
    user.enterWith(name);
  });
  await user.run("caller", () => task.enqueueAll([{ args: "a" }, { args: "b" }]).then(() => jobs.drain()));
  assert.deepEqual(seen, [undefined, undefined]);
});

test("a big integer is found at every position", () => {
  for (let padding = 0; padding < 40; padding++) {
    for (const big of [9007199254740993n, -9007199254740993n]) {
      const before = ["7".repeat(padding), 123456789012345];
      assert.deepEqual(fromJson(`[${JSON.stringify(before)},${big}]`, "it"), [before, big]);
      assert.equal(fromJson(`${" ".repeat(padding)}${big}`, "it"), big);
    }
  }
});

test("a null hides no value that JSON changes", () => {
  const ordinary = { none: null, empty: {}, at: new Date(0), list: [1, undefined] };
  assert.equal(toJson(ordinary, "it"), JSON.stringify(ordinary));
  for (const value of [NaN, new Date(NaN), new Map(), [].values(), new Uint8Array(1), { toJSON: () => new Set() }]) {
    assert.throws(() => toJson({ ...ordinary, deep: [{ value }] }, "it"), /"value" is/);
  }
});
