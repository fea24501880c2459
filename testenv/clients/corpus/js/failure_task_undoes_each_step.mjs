// A failure task undoes each name in `steps`, and its workflow has a map.
// Since: 0.5.0
// Broken: 0.6.0
// Compat: failure-steps
// Output:
// refund p1
// undone
import { Holdfast, PermanentError } from "@holdfast-mq/client";

const queue = new Holdfast().queue(process.env.QUEUE);
const stop = new AbortController();
const undoers = { charge: (id) => console.log("refund", id) };
const undo = queue.task("undo", (_, job) => {
  stop.abort();
  for (const [name, value] of Object.entries(job.failure.steps)) undoers[name](value);
  console.log("undone");
});
const check = queue.task("check", (item) => item);
const order = queue.workflow("order", { onFailure: undo }, async (_, job) => {
  await job.step("charge", () => "p1");
  await job.map("checks", check, [1, 2]);
  throw new PermanentError("sold out");
});

await order.enqueue();
await queue.work({ signal: stop.signal });
