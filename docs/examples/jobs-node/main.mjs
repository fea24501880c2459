// Creates a job queue, publishes webhooks for two customers, and works until the queue is empty. Each customer's
// webhooks are sent in order, also when one has to be retried. It connects to NATS_URL, or else to 127.0.0.1:4222.
import { setTimeout } from "node:timers/promises";

import { AckPolicy, DiscardPolicy, jetstream, jetstreamManager, RetentionPolicy } from "@nats-io/jetstream";
import { connect, headers } from "@nats-io/transport-node";

import { PermanentError, work } from "./worker.mjs";

const nc = await connect({ servers: process.env.NATS_URL });
const js = jetstream(nc);
const jsm = await jetstreamManager(nc);

// A smaller `holdfast queue add WEBHOOKS --subjects 'webhooks.>'`. The calls succeed again if the queue exists.
await jsm.streams.add({
  name: "WEBHOOKS",
  subjects: ["webhooks.>"],
  retention: RetentionPolicy.Workqueue,
  discard: DiscardPolicy.New,
  metadata: { "holdfast.jobs": "true", "holdfast.dead_letter": "WEBHOOKS_DEAD" },
});
await jsm.streams.add({
  name: "WEBHOOKS_DEAD",
  discard: DiscardPolicy.New,
  metadata: { "holdfast.dead_letter_for": "WEBHOOKS" },
});
await jsm.consumers.add("WEBHOOKS", {
  durable_name: "workers",
  ack_policy: AckPolicy.Explicit,
  max_deliver: 5,
  metadata: { "holdfast.retry_base": "200ms" },
});

for (const [customer, event] of [
  ["acme", "created"],
  ["acme", "paid"],
  ["acme", "shipped"],
  ["globex", "malformed"],
  ["globex", "created"],
]) {
  const h = headers();
  h.set("Holdfast-Key", customer);
  await js.publish("webhooks.send", event, { headers: h });
}

/** @type {Record<string, string[]>} */
const sent = {};

/**
 * Stands for the real work.
 * @param {import("@nats-io/jetstream").JsMsg} job
 */
async function sendWebhook(job) {
  const event = job.string();
  if (event === "malformed") throw new PermanentError("no URL");
  if (event === "paid" && job.info.deliveryCount < 3) throw new Error("503 Service Unavailable");
  (sent[job.headers?.get("Holdfast-Key") ?? ""] ??= []).push(`${event} (attempt ${job.info.deliveryCount})`);
}

// A service would work until it is stopped. This program stops when no job is left.
const stop = new AbortController();
const consumer = await js.consumers.get("WEBHOOKS", "workers");
const working = work(consumer, { concurrency: 4, signal: stop.signal }, sendWebhook);
while ((await jsm.streams.info("WEBHOOKS")).state.messages > 0) await setTimeout(100);
stop.abort();
await working;

for (const [customer, events] of Object.entries(sent)) console.log(`${customer}: ${events.join(", ")}`);
const letter = await jsm.streams.getMessage("WEBHOOKS_DEAD", { last_by_subj: "webhooks.send" });
console.log(`dead: ${letter?.string()} (${letter?.header.get("Holdfast-Dead-Detail")})`);
await nc.drain();
