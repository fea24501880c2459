// A signal that would kill the process starts the grace period, unless the application handles it.
// Output:
// reloaded, and the worker is ready
// the job has finished
// stopped
import { once } from "node:events";
import { setTimeout as sleep } from "node:timers/promises";
import { Holdfast } from "@holdfast-mq/client";

const holdfast = new Holdfast();
const queue = holdfast.queue(process.env.QUEUE);
const task = queue.task("t", async (_, job) => {
  await Promise.all([once(process, "SIGUSR2"), process.kill(process.pid, "SIGUSR2")]);
  while (!(await holdfast.health()).ok) await sleep(20);
  console.log("reloaded, and the worker is ready");
  process.kill(process.pid, "SIGHUP");
  while ((await holdfast.health()).ok);
  await sleep(1100);
  for (const signal of ["SIGHUP", "SIGQUIT", "SIGUSR2", "SIGTERM"]) process.kill(process.pid, signal);
  await sleep(300, undefined, { signal: job.abortSignal });
  console.log("the job has finished");
});
await task.enqueue();
await queue.work();
console.log("stopped");
