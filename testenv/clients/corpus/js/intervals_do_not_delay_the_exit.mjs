// A process with a heartbeat, a periodic report and a distant timer does not wait for its grace period at SIGTERM.
// Output:
// stopped
import { Holdfast } from "@holdfast-mq/client";

for (const period of [250, 2000, 15_000, 300_000]) setInterval(() => {}, period);
setTimeout(() => {}, 24 * 3_600_000);
const queue = new Holdfast().queue(process.env.QUEUE);
await queue.task("t", () => process.kill(process.pid, "SIGTERM")).enqueue();
setTimeout(() => process.exit(1), 40_000).unref();
await queue.work({ grace: "1h" });
console.log("stopped");
