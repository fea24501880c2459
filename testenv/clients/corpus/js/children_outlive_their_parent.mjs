// With `children: "keep"`, the children of a workflow continue after `holdfast job cancel --no-children`, and end with a cancel through its handle.
// Output:
// after the command: done
// after the handle: cancelled
import { execFileSync } from "node:child_process";
import { setTimeout } from "node:timers/promises";
import { Holdfast } from "@holdfast-mq/client";

const queue = new Holdfast().queue(process.env.QUEUE);
let started;
const ship = queue.workflow("ship", async (_, job) => {
  started(ship.job({ seq: job.seq }));
  await job.waitFor("go");
});
const order = queue.workflow("order", { children: "keep" }, (_, job) => job.map("parcels", ship, [1]));
const stop = new AbortController();
const working = queue.work({ signal: stop.signal });

async function stateAfter(cancel) {
  const starting = new Promise((resolve) => (started = resolve));
  const parent = await order.enqueue();
  const child = await starting;
  while ((await parent.info()).state === "running" || (await child.info()).state === "running") await setTimeout(20);
  await cancel(parent);
  await child.signal("go").catch(() => {});
  await child.result({ timeout: "60s" }).catch(() => {});
  return (await child.info()).state;
}

console.log("after the command:", await stateAfter(({ seq }) => execFileSync("holdfast", ["job", "cancel", process.env.QUEUE, `${seq}`, "--no-children"])));
console.log("after the handle:", await stateAfter((parent) => parent.cancel()));
stop.abort();
await working;
