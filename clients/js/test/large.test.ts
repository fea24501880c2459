// Large values, and the cache of journals.
import assert from "node:assert/strict";
import { test } from "node:test";
import type { NatsConnection } from "@nats-io/nats-core";
import { Flow } from "../src/transport/flow.js";
import { call } from "../src/transport/requests.js";
import { send, type Transport } from "../src/transport/transport.js";
import { JournalCache, Lines } from "../src/workflow/cache.js";
import { virtualTime } from "./clock.js";
import { setUp } from "./harness.js";

const MIB = 1 << 20;
/** Returns a string that has so many bytes as JSON. */
const textOf = (bytes: number) => "x".repeat(bytes - 2);

function linesOf(bytes: number): Lines {
  const lines = new Lines();
  lines.add(`${"x".repeat(bytes - 1)}\n`);
  return lines;
}

test("the bytes that a run reads do not grow with the turns", async () => {
  const { queue, server } = setUp();
  const readByRun: number[] = [];
  const ask = server.ask.bind(server);
  server.ask = async (lease, headers, body) => {
    const answer = await ask(lease, headers, body);
    const { runs } = server.jobs[0]!;
    if (body.startsWith("+READ")) readByRun[runs] = (readByRun[runs] ?? 0) + answer.length;
    return answer;
  };
  const flow = queue.workflow("w", async (_: void, job) => {
    let total = 0;
    for (let turn = 0; turn < 50; turn++) {
      total += (await job.step(`turn ${turn}`, () => textOf(20_000))).length + 2;
      await job.sleep(`pause ${turn}`, "1s");
    }
    return total;
  });
  assert.equal(await (await flow.enqueue()).result(), 50 * 20_000);
  const sizes = Object.values(readByRun);
  assert.deepEqual([sizes.length, sizes.filter((size) => size > 21_000)], [50, []]);
});

test("a cached journal is not used for a round that has begun elsewhere", async () => {
  const { holdfast, queue, jobs } = setUp();
  const flow = queue.workflow("w", async (round: number, job) => {
    const saved = await job.step("text", () => [round, textOf(20_000)]);
    for (const name of ["first", "second"]) await job.sleep(name, "1s");
    return round === 0 ? job.restart(1) : saved[0];
  });
  const job = await flow.enqueue(0);
  await jobs.advance("1s");
  const stale = holdfast.client.journals.take("Q 1")!;
  await jobs.advance("2s");
  holdfast.client.journals.put("Q 1", stale);
  assert.equal(await job.result(), 1);
  assert.equal(holdfast.client.journals.take("Q 1"), undefined);
});

test("the cache keeps journals above 16 KiB, for ten minutes, and 128 MiB of them", async (t) => {
  const advance = virtualTime(t);
  const cache = new JournalCache();
  const has = (...jobs: string[]) => jobs.map((job) => cache.take(job) !== undefined);
  cache.put("small", linesOf(16 << 10));
  for (const job of ["early", "late"]) cache.put(job, linesOf((16 << 10) + 1));
  await advance(599_900);
  assert.deepEqual(has("small", "early"), [false, true]);
  await advance(100);
  assert.deepEqual(has("late"), [false]);

  const quarter = linesOf(32 * MIB);
  for (const job of ["a", "b", "c", "d"]) cache.put(job, quarter);
  assert.deepEqual(has("a"), [true]);
  for (const job of ["e", "f"]) cache.put(job, quarter);
  assert.deepEqual(has("b", "c", "d", "e", "f"), [false, true, true, true, true]);
});

test("a bad message of 4 MiB is quarantined, and the job continues", async () => {
  const { queue, server } = setUp();
  const job = await queue.workflow("w", (_: void, job) => job.receive("next", "chat")).enqueue();
  server.jobs[0]!.journal.send({ topic: "chat", value: btoa("\xff".repeat(4 * MIB)) }, 0);
  await job.send("chat", "good");
  assert.equal(await job.result(), "good");
});

test("the test client has the server's limits for all signals and all messages", async () => {
  const job = await setUp()
    .queue.workflow("w", (_: void, job) => job.waitFor("end"))
    .enqueue();
  await job.signal("a", textOf(4 * MIB));
  await assert.rejects(job.signal("b", textOf(MIB / 4 + 1)), /4.25 MiB in all/);
  await job.signal("b", textOf(MIB / 4));
  for (let count = 0; count < 4; count++) await job.send("chat", textOf(4 * MIB));
  await assert.rejects(job.send("chat", textOf(MIB + 1)), /17 MiB in all/);
  await job.send("chat", textOf(MIB));
});

test("a large request waits longer for its reply, and pauses after an overload", async (t) => {
  const advance = virtualTime(t);
  /** Returns when a request is repeated whose first try gets this reply. */
  const repeatTime = async (bytes: number, first: object | undefined) => {
    const times: number[] = [];
    const started = Date.now();
    const respond = () => {
      const reply = times.push(Date.now() - started) === 1 ? first : {};
      return new Promise((resolve) => reply && resolve({ data: Buffer.from(JSON.stringify(reply)) }));
    };
    const newHeaders = () => assert.fail("the request has no headers");
    const flow = new Flow({
      send: (request) => send({ request: respond } as unknown as NatsConnection, newHeaders, request, "$JS.API."),
      ping: () => Promise.resolve(),
      bytesReceived: () => 0,
      patience: () => 2000,
      dead: () => assert.fail("the connection responds"),
    });
    const transport = flow as unknown as Transport;
    await Promise.all([call(transport, "SCHEDULE", "Q", { value: textOf(bytes) }), advance(40_000)]);
    return times[1]!;
  };
  const overloaded = { error: { code: 429, err_code: 10167 } };
  assert.ok((await repeatTime(MIB / 2, undefined)) < 3000);
  assert.ok((await repeatTime(4 * MIB, undefined)) >= 18_000);
  assert.ok((await repeatTime(MIB / 2, overloaded)) <= 200);
  t.mock.method(Math, "random", () => 0.5);
  assert.equal(Math.round((await repeatTime(4 * MIB, overloaded)) / 1000), 4);
});
