// With a concurrency of 1, no job starts beside a handler that ignores its timeout.
// Since: 0.4.0
// Broken: 0.5.0
// Compat: abandon
// Slow: 20 s
// Output:
// the slow job has returned
// the next job starts
import { setTimeout as sleep } from "node:timers/promises";
import { Holdfast } from "@holdfast-mq/client";

const holdfast = new Holdfast();
const queue = holdfast.queue(process.env.QUEUE);
const slow = queue.task("slow", async () => console.log(await sleep(19_000, "the slow job has returned")));
await slow.enqueue(undefined, { timeout: "1s", maxAttempts: 1 });
const next = await queue.task("next", () => console.log("the next job starts")).enqueue();
const working = queue.work({ concurrency: 1 });
await next.result();
await Promise.all([holdfast.close(), working]);
