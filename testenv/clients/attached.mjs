// Runs jobs with nats.js on the Holdfast cluster that is attached to the server at NATS_URL.
import assert from "node:assert/strict";
import { test } from "node:test";

import { AckPolicy, DiscardPolicy, jetstream, jetstreamManager, RetentionPolicy } from "@nats-io/jetstream";
import { connect } from "@nats-io/transport-node";

test("a job, a retry and a dead letter", { timeout: 120_000 }, async (t) => {
  const url = new URL(String(process.env.NATS_URL));
  const nc = await connect({ servers: url.host, user: url.username, pass: url.password });
  t.after(() => nc.close());
  const js = jetstream(nc, { domain: "holdfast" });
  const jsm = await jetstreamManager(nc, { domain: "holdfast" });
  await jsm.streams.add({
    name: "MAIL",
    subjects: ["mail.*"],
    retention: RetentionPolicy.Workqueue,
    discard: DiscardPolicy.New,
    metadata: { "holdfast.jobs": "true", "holdfast.dead_letter": "MAIL_DEAD" },
  });
  await jsm.streams.add({ name: "MAIL_DEAD", discard: DiscardPolicy.New, metadata: { "holdfast.dead_letter_for": "MAIL" } });
  await jsm.consumers.add("MAIL", {
    durable_name: "workers",
    ack_policy: AckPolicy.Explicit,
    max_deliver: 2,
    metadata: { "holdfast.retry_base": "10ms" },
  });
  for (const job of ["good", "flaky", "poison"]) assert.equal((await js.publish(`mail.${job}`, job)).domain, "holdfast");

  const attempts = [];
  for await (const job of await (await js.consumers.get("MAIL", "workers")).consume()) {
    const attempt = `${job.string()} ${job.info.deliveryCount}`;
    if (attempt === "good 1" || attempt === "flaky 2") assert.ok(await job.ackAck());
    else job.nak();
    if (attempts.push(attempt) === 5) break;
  }
  assert.deepEqual(attempts.sort(), ["flaky 1", "flaky 2", "good 1", "poison 1", "poison 2"]);
  const letter = await (await js.consumers.get("MAIL_DEAD")).next();
  assert.equal(letter?.string(), "poison");
  assert.equal(letter.headers?.get("Holdfast-Dead-Reason"), "nak");
  assert.equal((await jsm.streams.info("MAIL")).state.messages, 0);
});
