import assert from "node:assert/strict";
import { getEventListeners } from "node:events";
import { test } from "node:test";
import { HoldfastError } from "../src/errors.js";
import { Waits } from "../src/transport/waits.js";

const settled = () => new Promise(setImmediate).then(() => new Promise(setImmediate));

function setUp() {
  const sent: { seqs: number[]; signal?: AbortSignal; end: (...seqs: number[]) => void; fail: (error: Error) => void }[] =
    [];
  const waits = new Waits(
    (body, { signal }) =>
      new Promise((resolve, fail) => {
        const end = (...seqs: number[]) => resolve({ outcomes: seqs.map((seq) => ({ for: seq, seq, state: "done" })) });
        sent.push({ seqs: (body as { seqs: number[] }).seqs, signal: signal!, end, fail });
      }),
  );
  return { sent, waits };
}

test("waits share requests through an outage, until they are aborted", async () => {
  const { sent, waits } = setUp();
  const stop = new AbortController();
  const all = Array.from({ length: 300 }, (_, i) => waits.share(i + 1, stop.signal));
  await settled();
  assert.equal(getEventListeners(stop.signal, "abort").length, 1);
  sent[1]!.end(300);
  assert.equal((await all[299])?.seq, 300);
  await settled();
  sent[0]!.fail(new HoldfastError("unconfirmed", "no answer"));
  await settled();
  assert.deepEqual(
    sent.map(({ seqs }) => seqs.length),
    [256, 44, 43, 256],
  );
  stop.abort();
  assert.equal(await all[0], undefined);
  assert.ok(sent.slice(2).every(({ signal }) => signal?.aborted));
});

test("a wait asks by itself after its shared request is rejected", async () => {
  const { sent, waits } = setUp();
  waits.alone = 16;
  assert.equal(waits.shouldShare, true);
  const wait = waits.share(1, undefined);
  await settled();
  sent[0]!.fail(new HoldfastError("rejected", "invalid request"));
  assert.equal(await wait, undefined);
});
