// A job's output: through the test client, and its buffer by itself.
import assert from "node:assert/strict";
import { AsyncResource } from "node:async_hooks";
import { test } from "node:test";
import { Holdfast, type Job, type JobHandle, type OutputEvent, Transcript } from "../src/index.js";
import "../src/runtime/context.js";
import { fromBase64, TOO_LARGE } from "../src/codec/wire.js";
import { TestClient } from "../src/testing.js";
import type { FakeServer } from "../src/testing/server.js";
import { OutputBuffer } from "../src/worker/output-buffer.js";

async function start(handler: (job: Job) => unknown, kind: "task" | "workflow" = "workflow") {
  const warnings: string[] = [];
  const holdfast = new Holdfast({ logger: { warn: (text) => warnings.push(text), error() {} } });
  new TestClient(holdfast);
  const task = holdfast.queue("Q")[kind]("t", (_: void, job) => handler(job));
  return { handle: await task.enqueue(), warnings, server: holdfast.client.fake as FakeServer };
}

async function read(handle: JobHandle<void>, options = {}) {
  const transcript = Object.assign(new Transcript(), { events: [] as OutputEvent[] });
  for await (const event of handle.follow(options)) {
    transcript.add(event);
    transcript.events.push(event);
  }
  return transcript;
}

const turn = () => new Promise<void>((resolve) => setImmediate(resolve));
const parseHeader = (header: string) =>
  JSON.parse(fromBase64(header.split(" ")[1])) as { at: number; lines: Record<string, unknown>[] };

test("the failed tries and replays of a workflow repeat no value", async () => {
  let tries = 0;
  const { handle } = await start(async (job) => {
    job.emit("status", "busy");
    job.emit("status", "busy");
    await job.step("answer", () => {
      job.emit("token", ++tries);
      job.log("asking", "warn");
      if (tries < 3) throw new Error("broken");
    });
    await job.sleep("nap", "1h");
    job.emit("status", "busy");
  });
  const all = await read(handle);
  assert.deepEqual([all.values("token"), all.text("status"), all.incomplete], [[3], "busybusybusy", false]);
  const log = await read(handle, { topics: ["log"] });
  assert.equal(log.lines.map(({ level, step }) => `${level} ${step};`).join(""), "warn answer;".repeat(3));
  for (const [i, { position }] of all.events.slice(0, -1).entries()) {
    assert.deepEqual((await read(handle, { after: position })).events, all.events.slice(i + 1));
  }
});

test("in a workflow, inner and parallel steps keep their values", async () => {
  let leaked: (() => void) | undefined;
  const { handle } = await start(async (job) => {
    const outer = job.step("outer", async () => {
      await job.step("inner", () => job.emit("token", "inner "));
      job.emit("token", "outer");
      const first = !leaked;
      leaked = AsyncResource.bind(() => job.emit("token", "from a try that has ended"));
      if (first) throw new Error("broken");
    });
    await Promise.all([outer, job.step("beside", () => job.emit("number", 2n ** 60n))]);
    leaked!();
  });
  const all = await read(handle);
  assert.deepEqual([all.text("token"), all.values("number")], ["inner outer", [2n ** 60n]]);
});

test("a replay logs nothing, and a restart emits again", async () => {
  let rounds = 0;
  const { handle } = await start(async (job) => {
    job.log("before");
    await job.sleep("nap", "1h");
    job.log("after");
    job.emit("status", "rested");
    if (++rounds === 1) await job.restart();
  });
  assert.equal((await read(handle)).lines.map(({ value }) => value).join(), "before,after,rested,before,after,rested");
});

test("a large backlog precedes the save and the outcome", async () => {
  const rows = Array.from({ length: 12 }, (_, i) => `${i}${"é".repeat(30_000)}`);
  const { handle } = await start(async (job) => {
    const send = () => rows.forEach((row) => job.emit("row", row));
    await job.step("export", send);
    send();
    return "x".repeat(65_000);
  });
  assert.deepEqual((await read(handle)).values("row"), [...rows, ...rows]);
});

test("bad values and bad names become gaps", async () => {
  let ended: Job | undefined;
  const { handle, warnings } = await start((job) => {
    for (const topic of ["", "a b", "log", "é".repeat(128)]) job.emit(topic, 1);
    for (const value of [NaN, "x".repeat(65_535), "x".repeat(65_534)]) job.emit("value", value);
    job.log("\0".repeat(100_000));
    ended = job;
  });
  await handle.result();
  ended!.log("after the end");
  const all = await read(handle);
  assert.equal(all.events.map(({ kind }) => kind).join(), `${"gap,".repeat(6)}line,line,end`);
  assert.ok(all.incomplete && all.text("log").endsWith("\0…"));
  assert.match(warnings.join(), /topic.*not JSON.*64 KiB/);
  for (const options of [{ after: "1" }, { after: NaN }, { topics: "token" }, { topics: [] }, { topic: "token" }]) {
    await assert.rejects(read(handle, options), { code: "invalid" });
  }
});

test("logging never fails a job", async () => {
  const cycle: unknown[] = [];
  cycle.push(cycle);
  const error = Object.assign(new Error("refused"), { stack: "", toJSON: () => "a request's headers" });
  const cases: [unknown[], string][] = [
    [["x", "WARNING"], "warn x"],
    [["x", null], "info x"],
    [["x", { id: 7n }], 'info x {"id":"7"}'],
    [[{ id: 7 }, "x"], 'info {"id":7} x'],
    [["x", "fatal", 1, Symbol("s")], "error x 1 Symbol(s)"],
    [["x", { error }], 'info x {"error":"Error: refused"}'],
    [[cycle], "info <unprintable object>"],
  ];
  const { handle, warnings } = await start((job) => {
    for (const [args] of cases) job.log(...(args as [string]));
  });
  const lines = (await read(handle)).lines.map(({ level, value }) => `${level} ${value as string}`);
  const expected = cases.map(([, line]) => line);
  assert.deepEqual(lines, expected);
  assert.equal(warnings.length, 1);
});

test("a follower sees a waiting job's lines, and stops at an abort or a cancel", async () => {
  const { handle } = await start(async (job) => {
    job.emit("question", 1);
    job.emit("question", 2);
    await job.waitFor("answer");
  });
  const stop = new AbortController();
  const events = handle.follow({ signal: stop.signal });
  assert.deepEqual((await events.next()).value, { kind: "line", position: 1, topic: "question", value: 1 });
  stop.abort();
  await assert.rejects(events.next(), { name: "AbortError" });
  await handle.cancel();
  const all = await read(handle, { after: 99 });
  assert.deepEqual(all.values("question"), [1, 2]);
  assert.deepEqual(all.events.at(-1), { kind: "end", position: 2, state: "cancelled", incomplete: true });
});

test("a value has the protocol's key, and a queue without a history causes a warning", async (t) => {
  const { handle, warnings, server } = await start((job) => job.emit("status", "started"));
  const ask = t.mock.method(Object.assign(server, { lacksHistory: true }), "ask");
  await handle.result();
  assert.equal(parseHeader(ask.mock.calls[0]!.arguments[1]).lines[0]!.once, "1r11xJK2GmAN");
  assert.match(warnings.join(), /no history/);
});

function bufferOnStoppedClock() {
  const flushes: unknown[][] = [];
  const timers: [number, () => void][] = [];
  const after = (...timer: [number, () => void]) => {
    timers.push(timer);
    return () => {};
  };
  const flush = (header: string) => {
    const { at, lines } = parseHeader(header);
    assert.ok(at === flushes.flat().length && header.length < 128 << 10);
    flushes.push(lines.map((line) => line.type ?? line.n));
    return Promise.resolve("");
  };
  const buffer = new OutputBuffer({ clock: { now: () => 0, after, turn }, maxPayload: 128 << 10, flush, overflowed() {} });
  return { buffer, flushes, timers };
}

test("the first line leaves at once, and later ones after 50 ms or with the outcome", async () => {
  const { buffer, flushes, timers } = bufferOnStoppedClock();
  for (const n of [1, 2, 3]) buffer.add(`{"n":${n}}`);
  await turn();
  assert.deepEqual([flushes, timers[0]![0]], [[[1]], 50]);
  timers[0]![1]();
  await turn();
  buffer.add('{"n":4}');
  assert.deepEqual(parseHeader(await buffer.finish("+ACK")), { at: 3, keep: [], lines: [{ n: 4 }] });
  assert.deepEqual(flushes, [[1], [2, 3]]);
});

test("a full buffer keeps voids, sent lines and the newest", async () => {
  const { buffer, flushes } = bufferOnStoppedClock();
  buffer.add('{"n":"first"}');
  buffer.add('{"type":"void"}', false);
  const numbers = Array.from({ length: 100 }, (_, n) => n);
  for (const n of numbers) buffer.add(JSON.stringify({ n, value: "x".repeat(60_000) }));
  await buffer.finish("+ACK");
  assert.deepEqual(flushes.flat(), ["first", "void", "gap", ...numbers.slice(31)]);
});

test("a save that fits only without its output succeeds, with a gap", async () => {
  const { buffer } = bufferOnStoppedClock();
  buffer.add('{"n":1}');
  assert.equal(await buffer.carry("+WPI", ["step"], (header) => Promise.resolve(header && TOO_LARGE)), "");
  assert.deepEqual(parseHeader(await buffer.finish("+ACK")).lines, [{ type: "gap" }]);
});
