// A worker for a job queue. This is the part to copy into a service.
import { setTimeout } from "node:timers/promises";

import { jetstream } from "@nats-io/jetstream";
import { headers } from "@nats-io/transport-node";

/**
 * @typedef {import("@nats-io/transport-node").NatsConnection} Connection
 * @typedef {import("@nats-io/jetstream").JsMsg} Job Its headers include the publisher's traceparent.
 *
 * @typedef {object} Run
 * @property {AbortSignal} signal Aborts if the job is cancelled or loses its lease, and after the grace period.
 * @property {string} progress The last progress of an earlier run.
 * @property {(text: string) => Promise<void>} setProgress Reports one line of up to 512 bytes.
 *
 * @typedef {(job: Job, run: Run) => Promise<string | void>} Handler It resolves to the job's result.
 */

/** A failure that no retry can fix. */
export class PermanentError extends Error {}

/** Thrown to run the job again later, without using an attempt. */
export class Snooze extends Error {
  /** @param {number} millis */
  constructor(millis) {
    super("snoozed");
    this.millis = millis;
  }
}

const maxResult = 64 * 1024;
const retryMillis = 250;

/**
 * Runs up to `concurrency` jobs at a time until `signal` aborts. Jobs that still run `graceMillis` later are aborted, and go
 * back to the queue. It resolves when all handlers have ended.
 * @param {Connection} nc
 * @param {{queue: string, consumer?: string, name?: string, concurrency?: number, graceMillis?: number, signal: AbortSignal}} options
 * @param {Handler} handle
 */
export async function work(nc, { queue, consumer = "workers", name = "", concurrency = 1, graceMillis = 25_000, signal }, handle) {
  const source = await jetstream(nc).consumers.get(queue, consumer);
  const { config } = await source.info(true);
  const leaseMillis = (config.ack_wait ?? 30e9) / 1e6;
  const renewMillis = Math.min(leaseMillis / 3, 5000);
  // A job stops before its lease can end without renewals, but an election may take 15 s.
  const cutOffMillis = Math.max(leaseMillis - 10_000, 15_000);

  /** @type {Set<AbortController>} */
  const running = new Set();
  let graceOver = false;
  signal.addEventListener("abort", async () => {
    await setTimeout(graceMillis, undefined, { ref: false });
    graceOver = true;
    for (const run of running) run.abort();
  });

  /**
   * Keeps the lease of a job while its handler runs, and reports the outcome.
   * @param {Job} job
   */
  async function runJob(job) {
    const lease = new Lease(nc, job, name, () => graceOver);
    const renewal = setInterval(() => lease.renew(renewMillis), renewMillis);
    const guard = setInterval(() => {
      if (performance.now() - lease.renewed > cutOffMillis) lease.stop.abort(new Error("the lease was not renewed"));
    }, retryMillis);
    const { signal } = lease.stop;
    running.add(lease.stop);
    if (graceOver) lease.stop.abort();
    try {
      signal.throwIfAborted();
      const progress = job.headers?.get("Holdfast-Progress") ?? "";
      await lease.succeed(await handle(job, { signal, progress, setProgress: (text) => lease.setProgress(text) }));
    } catch (err) {
      await lease.fail(err);
    } finally {
      clearInterval(renewal);
      clearInterval(guard);
      running.delete(lease.stop);
    }
  }

  // Each loop asks for a job only when it is free. consume() would prefetch jobs, which count as running while they wait.
  // The last pull is left to expire, so that no job is on its way when the loop ends.
  async function loop() {
    while (!signal.aborted) {
      try {
        const job = await source.next({ expires: 2000 });
        if (job) await runJob(job);
      } catch (err) {
        if (nc.isClosed()) throw err;
        console.error(`trying again: ${err}`); // for example during a leader change
        await setTimeout(retryMillis);
      }
    }
  }
  await Promise.all(Array.from({ length: concurrency }, loop));
}

/** The replies to one delivery. They are requests, because ack() and working() do not show the server's answer. */
class Lease {
  stop = new AbortController();
  progress = "";
  renewed = performance.now();

  /**
   * @param {Connection} nc
   * @param {Job} job
   * @param {string} worker
   * @param {() => boolean} graceOver
   */
  constructor(nc, job, worker, graceOver) {
    this.nc = nc;
    this.subject = /** @type {Job & {reply: string}} */ (job).reply; // missing from the type only
    this.worker = worker;
    this.graceOver = graceOver;
  }

  /** @param {number} timeout */
  async renew(timeout) {
    const sent = performance.now();
    const answer = await this.send("+WPI", timeout);
    if (answer === "") this.renewed = sent;
    if (answer === "-ERR cancelled" || answer === "-ERR lease lost") this.stop.abort(new Error(answer));
  }

  /** @param {string} text */
  async setProgress(text) {
    if (Buffer.byteLength(text) > 512 || /[\r\n]/.test(text)) throw new Error("progress must be one line of up to 512 bytes");
    this.progress = text;
    await this.renew(2000);
  }

  /** @param {string | void} result */
  async succeed(result) {
    const whole = Buffer.from(`+ACK ${result}`);
    const body = whole.subarray(0, "+ACK ".length + maxResult);
    const extra = { "Holdfast-Result-Truncated": body.length < whole.length ? "true" : "" };
    // A queue without history rejects the result, and the job still needs its ack.
    if (!result || (await this.confirm(body, extra))) await this.confirm("+ACK");
  }

  /** @param {unknown} err */
  async fail(err) {
    const text = (err instanceof Error ? err.message : String(err)).slice(0, 1024).replace(/\s+/g, " ");
    if (err instanceof Snooze) {
      await this.confirm(`+SNOOZE ${Math.round(err.millis)}ms`);
    } else if (this.stop.signal.aborted) {
      await this.confirm("+SNOOZE 0s"); // a job that was cancelled, or lost its lease, is not affected by the snooze
    } else if (err instanceof PermanentError) {
      await this.confirm(`+TERM ${text}`); // moves it to the dead-letter stream
    } else {
      await this.confirm("-NAK", { "Holdfast-Error": text }); // the server chooses the delay
    }
  }

  /**
   * Repeats a reply until the server answers. After the grace period it gives up, and the lease expires.
   * @param {string | Uint8Array} body
   * @param {Record<string, string>} extra Further headers.
   */
  async confirm(body, extra = {}) {
    for (;;) {
      const answer = await this.send(body, 2000, extra);
      if (answer !== undefined) return answer;
      if (this.graceOver() || this.nc.isClosed()) return console.error("a reply was not confirmed, so its job may run again");
      await setTimeout(retryMillis);
    }
  }

  /**
   * Sends one reply. Resolves to the server's answer, or to undefined if the reply may not have arrived.
   * @param {string | Uint8Array} body
   * @param {number} timeout
   * @param {Record<string, string>} extra
   */
  async send(body, timeout, extra = {}) {
    const h = headers();
    const values = { "Holdfast-Worker": this.worker, "Holdfast-Progress": this.progress, ...extra };
    for (const [key, value] of Object.entries(values)) if (value) h.set(key, value);
    const answer = await this.nc.request(this.subject, body, { timeout, headers: h }).catch(() => undefined);
    return answer?.headers?.hasError ? undefined : answer?.string();
  }
}
