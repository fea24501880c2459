// Middleware gives each job a scheduledAt of its own.
// Output:
// noon
import { Holdfast } from "@holdfast-mq/client";

const stamp = {
  run(job, next) {
    job.scheduledAt = "noon";
    return next();
  },
};
const queue = new Holdfast({ middleware: [stamp] }).queue(process.env.QUEUE);
const handle = await queue.task("report", (_, job) => job.scheduledAt).enqueue(null, { maxAttempts: 1 });
const stop = new AbortController();
const working = queue.work({ signal: stop.signal });
console.log(await handle.result().finally(() => stop.abort()));
await working;
