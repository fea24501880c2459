// Flow control and the producer, on a simulated link and virtual time.
import assert from "node:assert/strict";
import { test, type TestContext } from "node:test";
import { toBytes } from "../src/codec/wire.js";
import { Flow } from "../src/transport/flow.js";
import { Producer } from "../src/transport/producer.js";
import type { Request } from "../src/transport/transport.js";
import { virtualTime } from "./clock.js";

function setUp(t: TestContext, bytesPerSecond: number) {
  const advance = virtualTime(t);
  const link = { written: 0, received: 0, busyUntil: 0, longestDelay: 0, frozen: false, answers: true, dead: false };
  const carry = (bytes: number) => {
    link.written += bytes;
    link.busyUntil = Math.max(link.busyUntil, Date.now()) + (1000 * bytes) / bytesPerSecond;
    link.longestDelay = Math.max(link.longestDelay, link.busyUntil - Date.now());
    return new Promise((resolve) => link.frozen || setTimeout(() => resolve(link.received++), link.busyUntil - Date.now()));
  };
  const flow: Flow = new Flow({
    async send({ data, headers }) {
      await carry(data.length);
      if (!link.answers) await new Promise(() => {});
      return {
        data: toBytes(JSON.stringify({ seqs: Array(Number(headers?.["Holdfast-Jobs"] ?? 0)).fill(1) })),
        coalesced: false,
      };
    },
    ping: () => carry(6),
    bytesReceived: () => link.received,
    patience: () => 2000,
    dead() {
      link.dead = true;
      flow.close("dead");
    },
  });
  const transport = {
    get messageSize() {
      return flow.messageSize;
    },
    request: (request: Request) => flow.request(request),
    problem: () => Promise.resolve(undefined),
    close: () => Promise.resolve(),
  };
  const producer = new Producer({ name: "Q", transport, patience: 15_000, declare: () => assert.fail(), storedIn() {} });
  const request = (bytes: number) => flow.request({ subject: "s", data: new Uint8Array(bytes), bulk: true, timeout: 2000 });
  return { advance, link, flow, producer, request };
}

for (const [jobs, size, subjects] of [
  [1000, 2000, 1],
  [1000, 2000, 500],
  [2, 1_000_000, 2],
] as const) {
  test(`${jobs} jobs for ${subjects} subjects pass a slow link once, at its rate`, async (t) => {
    const { advance, link, producer } = setUp(t, 50_000);
    let stored = 0;
    for (let i = 0; i < jobs; i++) void producer.store(`q.${i % subjects}`, "", "x".repeat(size)).then(() => stored++);
    await advance(44_000);
    assert.deepEqual([stored, link.dead], [jobs, false]);
    assert.ok(link.written < 1.02 * jobs * size);
    assert.ok(link.longestDelay < 1500 + size / 50, "a renewal would wait too long");
  });
}

test("a frozen connection is dead at the first timeout, and queued requests were not sent", async (t) => {
  const { advance, link, request } = setUp(t, Infinity);
  link.frozen = true;
  const replies = Promise.all([request(100), request(100_000)]);
  await advance(2400);
  assert.ok(link.dead);
  assert.deepEqual(
    (await replies).map((reply) => reply.failure),
    ["no_reply", "offline"],
  );
});

test("a slow download is no dead connection", async (t) => {
  const { advance, link, request } = setUp(t, Infinity);
  link.busyUntil = Date.now() + 20_000;
  setInterval(() => link.received++, 500);
  const reply = request(100);
  await advance(20_100);
  assert.deepEqual([(await reply).failure, link.dead], [undefined, false]);
});

test("a request that a live server ignores keeps the connection", async (t) => {
  const { advance, link, request } = setUp(t, Infinity);
  link.answers = false;
  const reply = request(100);
  await advance(3000);
  assert.deepEqual([(await reply).failure, link.dead], ["ignored", false]);
});

test("a reply that is behind a slow download outlasts the limit of its call", async (t) => {
  const { advance, link, flow } = setUp(t, Infinity);
  link.answers = false;
  let failure: string | undefined;
  void flow.request({ subject: "s", data: new Uint8Array(), timeout: 2000, limit: 5000 }).then((r) => (failure = r.failure));
  await advance(1000); // It has arrived.
  link.busyUntil = Date.now() + 20_000;
  setInterval(() => link.received++, 500);
  await advance(19_000);
  assert.equal(failure, undefined);
  await advance(2000);
  assert.equal(failure, "ignored");
});
