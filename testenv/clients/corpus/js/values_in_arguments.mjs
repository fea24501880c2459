// Arguments and signals may hold an Error, a typed array or an invalid Date beside the data that the handler reads.
// Output:
// {"order":7,"cause":{},"digest":{"0":1,"1":2},"due":null} {"by":"ada","response":{}}
import { Holdfast } from "@holdfast-mq/client";

const holdfast = new Holdfast();
const queue = holdfast.queue(process.env.QUEUE);
const report = queue.workflow("report", async (args, job) => [args, await job.waitFor("seen")]);
const job = await report.enqueue({
  order: 7,
  cause: new Error("declined"),
  digest: Uint8Array.of(1, 2),
  due: new Date(NaN),
});
await job.signal("seen", { by: "ada", response: new Response() });
const working = queue.work();
console.log(...(await job.result()).map((value) => JSON.stringify(value)));
await Promise.all([holdfast.close(), working]);
