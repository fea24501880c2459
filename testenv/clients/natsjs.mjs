// Tests nats.js against the new cluster of NODES nodes at NATS_URL. OBJECT_BYTES is the size of the test object.
import assert from "node:assert/strict";
import { randomBytes } from "node:crypto";
import { test } from "node:test";
import { setTimeout } from "node:timers/promises";

import { AckPolicy, jetstream, jetstreamManager, RetentionPolicy } from "@nats-io/jetstream";
import { startFastIngest } from "@nats-io/jetstream/internal";
import { Kvm } from "@nats-io/kv";
import { Objm } from "@nats-io/obj";
import { connect } from "@nats-io/transport-node";

const replicas = Number(process.env.NODES);
const objectBytes = Number(process.env.OBJECT_BYTES);

/**
 * Declares a test that has its own connection.
 * @param {string} name
 * @param {(nc: import("@nats-io/transport-node").NatsConnection) => Promise<void>} body
 */
function withConnection(name, body) {
  test(name, { timeout: 120_000 }, async (t) => {
    const nc = await connect({ servers: process.env.NATS_URL });
    t.after(() => nc.close());
    await body(nc);
  });
}

/**
 * Reads `count` items, or all of them.
 * @template T
 * @param {AsyncIterable<T>} items
 */
async function take(items, count = Infinity) {
  const taken = [];
  for await (const item of items) {
    if (taken.push(item) === count) break;
  }
  return taken;
}

/** @param {() => Promise<boolean>} condition */
async function until(condition) {
  while (!(await condition())) await setTimeout(50);
}

/** @param {import("@nats-io/kv").KvEntry} entry */
const summary = (entry) => `${entry.operation} ${entry.key} ${entry.string()}`.trim();

withConnection("pull and push workers drain a work queue", async (nc) => {
  const js = jetstream(nc);
  const jsm = await jetstreamManager(nc);
  await jsm.streams.add({ name: "JOBS", subjects: ["jobs.*"], retention: RetentionPolicy.Workqueue });
  const ack_policy = AckPolicy.Explicit;
  await jsm.consumers.add("JOBS", { durable_name: "pull", filter_subject: "jobs.pull", ack_policy });
  await jsm.consumers.add("JOBS", { durable_name: "push", filter_subject: "jobs.push", ack_policy, deliver_subject: "work" });
  for (const consumer of [await js.consumers.get("JOBS", "pull"), await js.consumers.getPushConsumer("JOBS", "push")]) {
    const { name } = await consumer.info();
    await js.publish(`jobs.${name}`, name, { msgID: name });
    assert.ok((await js.publish(`jobs.${name}`, name, { msgID: name })).duplicate);
    for await (const job of await consumer.consume()) {
      assert.equal(job.string(), name);
      if (job.redelivered) {
        assert.ok(await job.ackAck());
        break;
      }
      job.nak();
    }
  }
  assert.equal((await jsm.streams.info("JOBS")).state.messages, 0);
});

withConnection("ordered consumers and direct gets read a stream", async (nc) => {
  const js = jetstream(nc);
  const jsm = await jetstreamManager(nc);
  await jsm.streams.add({ name: "LOG", subjects: ["log.*"], allow_direct: true });
  for (const [i, subject] of ["log.a", "log.b", "log.a"].entries()) await js.publish(subject, `${i}`);
  /** @param {{string(): string}[]} messages */
  const bodies = (messages) => messages.map((m) => m.string()).join("");
  assert.equal(bodies(await take(await (await js.consumers.get("LOG")).consume(), 3)), "012");
  assert.equal(bodies(await take(await jsm.direct.getBatch("LOG", { seq: 1, batch: 2 }))), "01");
  assert.equal(bodies(await take(await jsm.direct.getLastMessagesFor("LOG", { multi_last: ["log.*"] }))), "12");
  await jsm.streams.add({ name: "COPY", mirror: { name: "LOG" } });
  assert.equal(bodies(await take(await (await js.consumers.get("COPY")).consume(), 3)), "012");
});

withConnection("a bucket has compare-and-set, history, watch and purge", async (nc) => {
  const kv = await new Kvm(nc).create("config", { history: 3, replicas });
  assert.deepEqual(await take(await kv.keys()), []);
  const first = await kv.create("color", "red");
  const watch = await kv.watch();
  await assert.rejects(kv.create("color", "green"), /wrong last sequence/);
  assert.equal((await take(await kv.watch(), 1))[0].string(), "red");
  await kv.update("color", "blue", first);
  await assert.rejects(kv.update("color", "green", first), /wrong last sequence/);
  assert.equal((await kv.get("color"))?.string(), "blue");
  assert.equal((await kv.get("color", { revision: first }))?.string(), "red");
  await kv.put("size", "10");
  await kv.delete("color");
  const changes = ["PUT color red", "PUT color blue", "PUT size 10", "DEL color"];
  assert.deepEqual((await take(await kv.history())).map(summary), changes);
  assert.deepEqual((await take(watch, changes.length)).map(summary), changes);
  assert.deepEqual(await take(await kv.keys()), ["size"]);

  await kv.purge("color");
  assert.deepEqual((await take(await kv.history({ key: "color" }))).map(summary), ["PURGE color"]);
  const opened = await new Kvm(nc).open("config"); // reads without direct get
  assert.equal((await opened.get("size"))?.string(), "10");
  assert.equal(await opened.get("missing"), null);
  assert.equal((await opened.status()).values, 2);
  assert.ok(await kv.destroy());
});

withConnection("keys expire by the TTL of the bucket or their own", async (nc) => {
  const cache = await new Kvm(nc).create("cache", { ttl: 1000 });
  await cache.put("page", "text");
  const locks = await new Kvm(nc).create("locks", { markerTTL: 60_000 });
  await locks.put("kept", "forever");
  const watch = await locks.watch({ key: "lock" });
  await locks.create("lock", "mine", "1s");
  for await (const entry of watch) {
    if (entry.operation === "PURGE") break;
  }
  await locks.create("lock", "yours");
  assert.equal((await locks.get("kept"))?.string(), "forever");
  await until(async () => (await cache.get("page")) === null);
});

withConnection("atomic and fast batches are stored", async (nc) => {
  const js = jetstream(nc);
  const jsm = await jetstreamManager(nc);
  await jsm.streams.add({ name: "BATCHES", subjects: ["batches"], allow_atomic: true, allow_batched: true });
  const publishAtomically = async () => {
    const batch = await js.startBatch("batches", "first", { msgID: "once" });
    batch.add("batches", "second");
    return batch.commit("batches", "third");
  };
  assert.equal((await publishAtomically()).count, 3);
  await assert.rejects(publishAtomically()); // a duplicate; nats.js drops the server's error

  const fast = await startFastIngest(nc, "batches", "first", { allowGaps: false }, 60_000);
  for (let i = 0; i < 49; i++) await fast.add("batches", "next");
  const ack = await fast.end();
  assert.deepEqual([ack.count, ack.seq], [50, 53]);
});

withConnection("objects are stored, watched, replaced and deleted", async (nc) => {
  const store = await new Objm(nc).create("files", { replicas });
  assert.deepEqual(await store.list(), []);
  const watch = await store.watch();
  const data = randomBytes(objectBytes);
  const info = await store.putBlob({ name: "large" }, data);
  assert.equal((await take(watch, 1))[0].name, "large");
  await store.link("alias", info);
  assert.ok(data.equals((await store.getBlob("alias")) ?? new Uint8Array()), "the object has other content");
  assert.deepEqual((await store.list()).map((o) => o.name), ["large", "alias"]);

  await store.putBlob({ name: "large" }, Buffer.from("small"));
  assert.equal(new TextDecoder().decode((await store.getBlob("large")) ?? undefined), "small");
  assert.ok((await store.status()).size < 4096, "the replaced chunks are still stored");
  await store.delete("large");
  assert.equal(await store.get("large"), null);
  await store.seal();
  await assert.rejects(store.putBlob({ name: "late" }, Buffer.from("late")), /sealed/);
});
