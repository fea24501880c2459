// A failure task gets the saved steps of a workflow that has died.
// Output:
// dead {"charge":"p1"}
import { Holdfast, PermanentError } from "@holdfast-mq/client";

const queue = new Holdfast().queue(process.env.QUEUE);
const stop = new AbortController();
const refund = queue.task("refund", async (_, job) => {
  console.log(job.failure.state, JSON.stringify(job.failure.steps));
  stop.abort();
});
const order = queue.workflow("order", { onFailure: refund }, async (_, job) => {
  await job.step("charge", () => "p1");
  throw new PermanentError("sold out");
});

await order.enqueue();
await queue.work({ signal: stop.signal });
