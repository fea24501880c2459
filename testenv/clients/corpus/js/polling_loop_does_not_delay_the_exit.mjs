// An idle worker beside a polling loop exits within the 10 s of `docker stop`.
// Since: 0.5.0
// Broken: 0.6.0
// Compat: quick-exit
// Output:
// stopped
import { setTimeout as sleep } from "node:timers/promises";
import { Holdfast } from "@holdfast-mq/client";

void (async () => {
  for (;;) await sleep(700);
})();
const queue = new Holdfast().queue(process.env.QUEUE);
const stop = queue.task("stop", () => {
  process.kill(process.pid, "SIGTERM");
  setTimeout(() => process.kill(process.pid, "SIGKILL"), 10_000).unref();
});
await stop.enqueue();
await queue.work();
console.log("stopped");
