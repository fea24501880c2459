// A worker for a job queue. This is the part to copy into a service.
import { setTimeout } from "node:timers/promises";

/** @typedef {import("@nats-io/jetstream").JsMsg} Job */

/** A failure that no retry can fix. */
export class PermanentError extends Error {}

/**
 * Runs up to `concurrency` jobs at a time until `signal` aborts. It resolves when the running jobs have finished.
 * @param {import("@nats-io/jetstream").Consumer} consumer
 * @param {{concurrency: number, signal: AbortSignal}} options
 * @param {(job: Job) => Promise<void>} handle
 */
export async function work(consumer, { concurrency, signal }, handle) {
  const { config } = await consumer.info(true);
  const ackWaitMillis = (config.ack_wait ?? 30e9) / 1e6;

  // Each loop asks for a job only when it is free. consume() would prefetch jobs, which count as running while they wait.
  async function loop() {
    while (!signal.aborted) {
      try {
        const job = await consumer.next({ expires: 2000 });
        if (job) await runJob(job, ackWaitMillis, handle);
      } catch (err) {
        console.error(`trying again: ${err}`); // for example during a leader change
        await setTimeout(250);
      }
    }
  }
  await Promise.all(Array.from({ length: concurrency }, loop));
}

/**
 * Keeps the lease of a job while `handle` runs, and reports the result.
 * @param {Job} job
 * @param {number} ackWaitMillis
 * @param {(job: Job) => Promise<void>} handle
 */
async function runJob(job, ackWaitMillis, handle) {
  const renew = setInterval(() => job.working(), ackWaitMillis / 3);
  try {
    await handle(job);
    job.ack();
  } catch (err) {
    if (err instanceof PermanentError) {
      job.term(err.message); // moves it to the dead-letter stream
    } else {
      job.nak(); // the server chooses the delay
    }
  } finally {
    clearInterval(renew);
  }
}
