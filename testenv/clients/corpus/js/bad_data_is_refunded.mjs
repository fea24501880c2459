// A workflow whose deadline passes during a sleep dies, and its failure task refunds it.
// Since: 0.5.0
// Broken: 0.6.0
// Compat: bad-data
// Output:
// refund p1
import { Holdfast } from "@holdfast-mq/client";
import { z } from "zod";

const queue = new Holdfast().queue(process.env.QUEUE);
const stop = new AbortController();
let today = 1;
const schema = z.object({ deadline: z.number().refine((day) => day >= today) });
const refund = queue.task("refund", (_, job) => {
  console.log("refund", job.failure.steps.charge);
  stop.abort();
});
const order = queue.workflow("order", { schema, onFailure: refund }, async (_, job) => {
  await job.step("charge", () => "p1");
  today = 3;
  await job.sleep("cooling off", "1s");
});

await order.enqueue({ deadline: 2 });
setTimeout(() => stop.abort(), 20_000).unref();
await queue.work({ signal: stop.signal });
