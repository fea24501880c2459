import assert from "node:assert/strict";
import { test } from "node:test";
import { decodeFields, toBytes } from "../src/codec/wire.js";
import { HoldfastError } from "../src/errors.js";
import { Producer } from "../src/transport/producer.js";
import type { Reply, Request } from "../src/transport/transport.js";
import { virtualTime } from "./clock.js";

const json = (body: object): Reply => ({ data: toBytes(JSON.stringify(body)), coalesced: false });
const stored = (payloads: string[]) => json({ seqs: payloads.map(Number) });
const SILENCE: Reply = { failure: "no_reply", detail: "timeout" };

function setUp(answer: (payloads: string[], count: number, request: Request) => Reply, denial?: Error) {
  const sent: { id: string | undefined; payloads: string[] }[] = [];
  const transport = {
    request(request: Request) {
      const payloads = decodeFields(request.data).filter((_, i) => i % 2 === 1);
      sent.push({ id: request.headers?.["Nats-Msg-Id"], payloads });
      return Promise.resolve(answer(payloads, sent.length, request));
    },
    problem: () => Promise.resolve(undefined),
    close: () => Promise.resolve(),
  };
  const declare = () =>
    denial ? Promise.reject(denial) : Promise.resolve({ subjects: ["q.>"], consumer: "workers", ack_wait: 0 });
  const producer = new Producer({ name: "Q", transport, patience: 15_000, declare, storedIn() {} });
  const store = (count: number, headers = "") =>
    Promise.all(Array.from({ length: count }, (_, i) => producer.store("q.t", headers, String(i)).then(({ seq }) => seq)));
  return { sent, producer, store };
}

test("waiting jobs share messages of at most 1,000", async () => {
  const { sent, store } = setUp(stored);
  assert.deepEqual(await store(2500), [...Array(2500).keys()]);
  assert.deepEqual(
    sent.map(({ payloads }) => payloads.length),
    [1000, 1000, 500],
  );
});

test("a message is split to fit max_payload", async () => {
  const { store } = setUp((payloads, _, { data }) =>
    data.length > 1024 ? { failure: "too_large", detail: "", limit: 1024 } : stored(payloads),
  );
  assert.deepEqual(await store(500), [...Array(500).keys()]);
});

test("a retry has the same ID, and later jobs with keys wait for it", async (t) => {
  const advance = virtualTime(t);
  const { sent, store } = setUp((payloads, count) => (count === 1 ? SILENCE : stored(payloads)));
  const all = store(1001, "Holdfast-Key: k\r\n");
  await advance(500);
  await all;
  assert.deepEqual(sent[1], sent[0]);
  assert.deepEqual(sent[2]?.payloads, ["1000"]);
});

test("a job with a transient error is sent again in a new message", async (t) => {
  const advance = virtualTime(t);
  const errors = [{ index: 1, err_code: 10167, description: "busy" }];
  const { sent, store } = setUp((payloads, count) => (count === 1 ? json({ seqs: [0, 0], errors }) : stored(payloads)));
  const all = store(2);
  await advance(500);
  assert.deepEqual(await all, [0, 1]);
  assert.deepEqual(sent[1]?.payloads, ["1"]);
  assert.notEqual(sent[1]?.id, sent[0]?.id);
});

test("each enqueue of an outage fails after about 15 s, and is not sent afterwards", async (t) => {
  const advance = virtualTime(t);
  const { sent, producer } = setUp(() => SILENCE);
  const waits: number[] = [];
  for (let i = 0; i < 40; i++) {
    const start = Date.now();
    producer.store("q.t", "", String(i)).catch(() => waits.push(Date.now() - start));
    await advance(400);
  }
  await advance(16_000);
  assert.equal(waits.filter((wait) => wait >= 15_000 && wait <= 16_200).length, 40);
  const count = sent.length;
  await advance(5000);
  assert.equal(sent.length, count);
});

test("an enqueue declares a queue that has just been deleted", async (t) => {
  const advance = virtualTime(t);
  const deleted = json({ error: { err_code: 10059, description: "stream not found" } });
  const declared = setUp((payloads, count) => (count === 1 ? deleted : stored(payloads))).store(1);
  const denied = setUp(() => deleted, new HoldfastError("permission", "denied")).store(1);
  await Promise.all([assert.rejects(denied, { code: "no_queue" }), advance(16_000)]);
  assert.deepEqual(await declared, [0]);
});

test("a message is split if the node behind the server rejects its size", async () => {
  const error = { err_code: 10054, description: "message size exceeds maximum allowed" };
  const { store } = setUp((payloads, _, { data }) => (data.length > 2048 ? json({ error }) : stored(payloads)));
  assert.deepEqual(await store(2500), [...Array(2500).keys()]);
});

test("a job is reported as not stored only if no try was written", async (t) => {
  const advance = virtualTime(t);
  const offline: Reply = { failure: "offline", detail: "maximum connections exceeded" };
  const never = setUp(() => offline).store(1);
  const once = setUp((_, count) => (count === 1 ? SILENCE : offline)).store(1);
  await Promise.all([
    assert.rejects(never, { code: "unconfirmed", notStored: true, message: /not stored: maximum connections/ }),
    assert.rejects(once, (error: Error) => !("notStored" in error) && error.message.includes("may be stored")),
    advance(16_000),
  ]);
});

test("a user who may only publish is told that the queue may be unavailable", async (t) => {
  const advance = virtualTime(t);
  const { store } = setUp(() => ({ failure: "no_responders", detail: "" }), new HoldfastError("permission", "denied"));
  const message = /missing or unavailable.*\/readyz.*holdfast queue add Q.*denied/;
  await Promise.all([assert.rejects(store(1), { code: "no_queue", message }), advance(16_000)]);
});
