import { EventEmitter, once } from "node:events";
import { type Ask, Holdfast, PermanentError, StepFailedError } from "@holdfast-mq/client";

// These functions stand for other services.
const bookFlight = async (id: string) => `flight ${id}`;
const cancelFlight = async (flight: string) => console.log(`cancelled ${flight}`);
const pay = async (amount: number) => console.log(`paying ${amount}`);
const charge = async (idempotencyKey: string) => console.log(`charged ${idempotencyKey}`);
const billed = new Set<string>();
async function bill(invoice: string, idempotencyKey: string) {
  if (!billed.has(idempotencyKey)) await charge(invoice); // a provider drops a repeat
  billed.add(idempotencyKey);
}
const refund = async (idempotencyKey: string) => console.log(`refunded ${idempotencyKey}`);
const screenForFraud = async (id: string) => console.log(`screened ${id}`);
const mailAlerts = async (user: string, alerts: string[]) => console.log(`to ${user}: ${alerts.join(", ")}`);
const recall = async (parcel: string) => console.log(`recalled ${parcel}`);

const inbox = new EventEmitter();

function sendMail(ask: Ask) {
  console.log(`to the ${ask.name}: ${ask.question}`);
  inbox.emit("mail", ask);
}

async function sendParcel(item: string) {
  if (item === "piano") throw new PermanentError("too heavy");
  return `parcel with ${item}`;
}

async function bookHotel(city: string) {
  if (city === "Atlantis") throw new PermanentError("no such city");
  if (city === "Venice") throw new Error("the booking service is busy");
  return `hotel in ${city}`;
}

export const holdfast = new Holdfast();
export const flows = holdfast.queue("FLOWS");

type Trip = { id: string; city: string };

const undoTrip = flows.task("undo-trip", async (_: Trip, { failure }) => {
  if (!failure) return;
  const { steps } = failure;
  if ("flight" in steps && !("cancel-flight" in steps)) await cancelFlight(steps.flight as string);
});

export const trip = flows.workflow("trip", { onFailure: undoTrip }, async ({ id, city }: Trip, job) => {
  const flight = await job.step("flight", () => bookFlight(id));
  try {
    const hotel = await job.step("hotel", () => bookHotel(city), { attempts: 3, backoff: "10s" });
    return `${flight}, ${hotel}`;
  } catch (error) {
    if (!(error instanceof StepFailedError)) throw error;
    await job.step("cancel-flight", () => cancelFlight(flight));
    return `no hotel in ${city}`;
  }
});

type Order = { id: string; items: string[] };

const ship = flows.task("ship", (item: string) => sendParcel(item));

const undoOrder = flows.task("undo-order", async ({ id }: Order, { failure }) => {
  if (!failure) return;
  const parcels = failure.steps.parcels ?? failure.children.parcels ?? []; // all of them, or the finished ones
  for (const parcel of Object.values(parcels)) await recall(parcel as string);
  if ("charge" in failure.steps) await refund(id);
});

export const order = flows.workflow(
  "order",
  { version: 1, onFailure: undoOrder },
  async ({ id, items }: Order, job) => {
    if (job.version >= 1) await job.step("screen", () => screenForFraud(id)); // version 1 added this step
    await job.step("charge", () => charge(id));
    return job.map("parcels", ship, items);
  },
);

export const expense = flows.workflow("expense", async ({ amount }: { amount: number }, job) => {
  const question = `Pay ${amount} EUR?`;
  let approved = await job.ask("manager", question, { timeout: "1d", notify: sendMail });
  approved ??= await job.ask("director", question, { timeout: "2d", notify: sendMail });
  if (approved === undefined) return "expired";
  if (!approved) return "rejected";
  await job.step("pay", () => pay(amount));
  return "paid";
});

type Subscription = { customer: string; month: number };

export const subscription = flows.workflow("subscription", async ({ customer, month }: Subscription, job) => {
  await job.step("charge", async () => bill(`${customer}-${month}`, await job.stepKey()));
  if ((await job.waitFor("cancel", "30d")) !== undefined) return month;
  return job.restart({ customer, month: month + 1 });
});

export async function approveAll() {
  for await (const ask of flows.asks()) {
    console.log(ask.question, await ask.answer(true));
  }
}

async function main() {
  const worker = flows.work();

  console.log(await (await trip.enqueue({ id: "T1", city: "Lisbon" })).result());
  console.log(await (await trip.enqueue({ id: "T2", city: "Atlantis" })).result());

  const mail = once(inbox, "mail");
  const request = await expense.enqueue({ amount: 120 });
  const [ask] = (await mail) as [Ask];
  await ask.answer(true);
  console.log(await request.result());

  const plan = await subscription.enqueue({ customer: "ada", month: 1 });
  await plan.signal("cancel");
  console.log(await plan.result());

  console.log(await (await order.enqueue({ id: "O1", items: ["book", "lamp"] })).result());

  await holdfast.close();
  await worker;
}

// The tests only import this file.
if (/workflows\.[jt]s$/.test(process.argv[1] ?? "")) await main();

export const digest = flows.workflow("digest", async (user: string, job) => {
  const alerts = await job.receiveAll<string>("collect", "alerts", "5m");
  await job.step("mail", () => mailAlerts(user, alerts));
});

export const notify = (user: string, alert: string) =>
  digest.enqueue(user, { unique: user, message: { topic: "alerts", value: alert } });
