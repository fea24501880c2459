// A job that a blocked event loop keeps from starting returns to its queue, and does not wait for the rate again.
// Output:
// done
import { execFileSync } from "node:child_process";
import { setTimeout as sleep } from "node:timers/promises";
import { Holdfast } from "@holdfast-mq/client";

const holdfast = new Holdfast();
const queue = holdfast.queue(process.env.QUEUE);
await queue.configure({ rate: "10/1h" });
const task = queue.task("t", () => "done");
const working = queue.work();
while (!(await holdfast.health()).ok) await sleep(20);
execFileSync("sh", ["-c", `holdfast job add ${queue.name} t null && sleep 1`]);
try {
  console.log(await task.job({ seq: 1 }).result({ timeout: "20s" }));
} finally {
  await Promise.all([holdfast.close(), working]);
}
