// A step or a handler may return a reply with parts that JSON drops. Its work is saved, and is not repeated.
// Output:
// {"payment":"p1","receipt":{},"pattern":{}} after 1 charge
import { Holdfast } from "@holdfast-mq/client";

const holdfast = new Holdfast();
const queue = holdfast.queue(process.env.QUEUE);
let charges = 0;
const pay = queue.workflow("pay", async (_, job) => {
  const reply = await job.step("charge", () => ({ payment: `p${++charges}`, receipt: new Blob(["pdf"]) }));
  await job.sleep("pause", 1);
  return { ...reply, pattern: /p\d/ };
});
const job = await pay.enqueue();
const working = queue.work();
try {
  console.log(JSON.stringify(await job.result()), `after ${charges} charge`);
} finally {
  await Promise.all([holdfast.close(), working]);
}
