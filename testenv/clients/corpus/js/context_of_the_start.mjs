// Handlers see the AsyncLocalStorage in which the application has started its worker.
// Since: 0.4.0
// Broken: 0.5.0
// Compat: context
// Output:
// eu eu
import { AsyncLocalStorage } from "node:async_hooks";
import { Holdfast } from "@holdfast-mq/client";

const settings = new AsyncLocalStorage();
await settings.run({ region: "eu" }, async () => {
  const holdfast = new Holdfast();
  const queue = holdfast.queue(process.env.QUEUE);
  const region = queue.task("region", { maxAttempts: 1 }, () => settings.getStore().region);
  const working = queue.work();
  const run = async () => (await region.enqueue()).result().catch(String);
  console.log(await run(), await run());
  await Promise.all([holdfast.close(), working]);
});
