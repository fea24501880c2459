import { Holdfast, PermanentError } from "@holdfast-mq/client";

type Order = { number: number; items: string[] };

/** Stands for a payment provider. */
async function charge(order: Order) {
  console.log(`charging order ${order.number}`);
  return { payment: `pay-${order.number}` };
}

const holdfast = new Holdfast();
const orders = holdfast.queue("ORDERS");
const printLabel = orders.task("print-label", (item: string) => `label for ${item}`);

const ship = orders.task("ship", async (order: Order, job) => {
  const { payment } = await job.step("charge", () => charge(order));
  await job.sleep("cooling-off", "1s");
  const approval = await job.waitFor<{ by: string }>("approved", "72h");
  if (!approval) throw new PermanentError("nobody approved the order");
  const labels = await job.map("labels", printLabel, order.items);
  return { payment, approvedBy: approval.by, labels };
});

const worker = orders.work();
const number = Number(process.argv[2] ?? Date.now());
const job = await ship.enqueue({ number, items: ["lamp", "desk"] }, { id: `order-${number}` });
await ship.job(`order-${number}`).signal("approved", { by: "Ada" }); // usually in another process
console.log(JSON.stringify(await job.result()));
await holdfast.close();
await worker;
