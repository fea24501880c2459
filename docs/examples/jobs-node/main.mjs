// Creates a job queue, publishes webhooks for two customers, and works until they have ended. Each customer's
// webhooks are sent in order, also when one has to be retried. It connects to NATS_URL, or else to 127.0.0.1:4222.
import { setTimeout } from "node:timers/promises";

import { AckPolicy, DiscardPolicy, jetstream, jetstreamManager, RetentionPolicy } from "@nats-io/jetstream";
import { connect, headers } from "@nats-io/transport-node";

import { PermanentError, Snooze, work } from "./worker.mjs";

const nc = await connect({ servers: process.env.NATS_URL, maxReconnectAttempts: -1 });
const js = jetstream(nc);
const jsm = await jetstreamManager(nc);

// A smaller `holdfast queue add WEBHOOKS --subjects 'webhooks.>'`. The calls succeed again if the queue exists.
await jsm.streams.add({
  name: "WEBHOOKS",
  subjects: ["webhooks.>"],
  retention: RetentionPolicy.Workqueue,
  discard: DiscardPolicy.New,
  metadata: { "holdfast.jobs": "true", "holdfast.dead_letter": "WEBHOOKS_DEAD", "holdfast.history": "WEBHOOKS_HISTORY" },
});
await jsm.streams.add({
  name: "WEBHOOKS_DEAD",
  discard: DiscardPolicy.New,
  metadata: { "holdfast.dead_letter_for": "WEBHOOKS" },
});
await jsm.streams.add({ name: "WEBHOOKS_HISTORY", max_age: 3600e9, metadata: { "holdfast.history_for": "WEBHOOKS" } });
await jsm.consumers.add("WEBHOOKS", {
  durable_name: "workers",
  ack_policy: AckPolicy.Explicit,
  max_deliver: 5,
  metadata: { "holdfast.retry_base": "200ms" },
});

/**
 * @param {string} customer
 * @param {string} event
 */
async function publish(customer, event) {
  const h = headers();
  h.set("Holdfast-Key", customer);
  return (await js.publish("webhooks.send", event, { headers: h })).seq;
}

/**
 * Sends a request about one job, and returns the job's info.
 * @param {"INFO" | "CANCEL"} verb
 * @param {{seq: number, wait?: string}} fields
 * @returns {Promise<{state: string, attempts: number, progress?: string, result?: string, errors?: {text: string}[]}>}
 */
async function request(verb, fields) {
  return (await nc.request(`$JS.API.JOB.${verb}.WEBHOOKS`, JSON.stringify(fields), { timeout: 35_000 })).json();
}

/** @type {Record<string, string[]>} */
const sent = {};

/**
 * Stands for the real work.
 * @type {import("./worker.mjs").Handler}
 */
async function sendWebhook(job, { signal, progress, setProgress }) {
  const event = job.string();
  if (event === "malformed") throw new PermanentError("no URL");
  if (event === "paid" && job.info.deliveryCount < 3) throw new Error("503 Service Unavailable");
  if (event === "shipped" && !progress) {
    await setProgress("throttled");
    throw new Snooze(100);
  }
  while (event === "endless") {
    await setProgress("waiting");
    await setTimeout(100, undefined, { signal });
  }
  (sent[job.headers?.get("Holdfast-Key") ?? ""] ??= []).push(`${event} (attempt ${job.info.deliveryCount})`);
  return "200 OK";
}

await publish("acme", "created");
const paid = await publish("acme", "paid");
const shipped = await publish("acme", "shipped");
await publish("globex", "malformed");
const unwanted = await publish("globex", "endless");
await publish("globex", "created");
const unfinished = await publish("globex", "endless");

// A service would abort on SIGTERM, and keep the default grace period.
const stop = new AbortController();
const working = work(nc, { queue: "WEBHOOKS", name: "sender", concurrency: 4, graceMillis: 500, signal: stop.signal }, sendWebhook);
while (!(await request("INFO", { seq: unwanted })).progress) await setTimeout(100);
await request("CANCEL", { seq: unwanted }); // the customer's next job starts when its handler has stopped
while (!(await request("INFO", { seq: unfinished })).progress) await setTimeout(100);
await request("INFO", { seq: shipped, wait: "30s" });
stop.abort();
await working;

for (const [customer, events] of Object.entries(sent)) console.log(`${customer}: ${events.join(", ")}`);
for (const [name, seq] of Object.entries({ paid, unwanted, unfinished })) {
  const { state, attempts, result = "", errors = [] } = await request("INFO", { seq });
  console.log(`${name}: ${state}, attempts ${attempts}, result "${atob(result)}", errors [${errors.map((e) => e.text)}]`);
}
const letter = await jsm.streams.getMessage("WEBHOOKS_DEAD", { last_by_subj: "webhooks.send" });
console.log(`dead: ${letter?.string()} (${letter?.header.get("Holdfast-Dead-Detail")})`);
await request("CANCEL", { seq: unfinished }); // so that the next run starts with an empty queue
await nc.drain();
