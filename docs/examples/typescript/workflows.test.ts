import assert from "node:assert/strict";
import { test } from "node:test";
import { TestClient } from "@holdfast-mq/client/testing";
import { approveAll, expense, flows, holdfast, notify, order, subscription, trip } from "./workflows.js";

test("the director approves after a day", async () => {
  const jobs = new TestClient(holdfast);
  const request = await expense.enqueue({ amount: 120 });
  await jobs.advance("25h");
  for await (const ask of flows.asks()) assert.equal(ask.name, "director");
  await approveAll();
  assert.equal(await request.result(), "paid");
});

test("a rejection is no timeout", async () => {
  const jobs = new TestClient(holdfast);
  const rejected = await expense.enqueue({ amount: 120 });
  await jobs.advance("1h");
  for await (const ask of flows.asks()) await ask.answer(false);
  const ignored = await expense.enqueue({ amount: 80 });
  assert.deepEqual([await rejected.result(), await ignored.result()], ["rejected", "expired"]);
});

test("a subscription charges each month until it is cancelled", async (t) => {
  const log = t.mock.method(console, "log", () => {});
  const jobs = new TestClient(holdfast);
  const plan = await subscription.enqueue({ customer: "ada", month: 1 });
  await jobs.advance("75d");
  await plan.signal("cancel");
  assert.equal(await plan.result(), 3);
  const lines = log.mock.calls.flatMap((call) => call.arguments);
  assert.deepEqual(lines, ["charged ada-1", "charged ada-2", "charged ada-3"]);
});

test("a cancelled trip gives its flight back", async (t) => {
  const log = t.mock.method(console, "log", () => {});
  const jobs = new TestClient(holdfast);
  const booking = await trip.enqueue({ id: "T3", city: "Venice" });
  await jobs.advance("1s");
  await booking.cancel();
  await jobs.drain();
  const lines = log.mock.calls.flatMap((call) => call.arguments);
  assert.deepEqual(lines, ["cancelled flight T3"]);
});

test("an order that fails recalls its parcels and is refunded", async (t) => {
  const log = t.mock.method(console, "log", () => {});
  const jobs = new TestClient(holdfast);
  const purchase = await order.enqueue({ id: "O2", items: ["piano", "book"] });
  await assert.rejects(purchase.result(), /too heavy/);
  await jobs.drain();
  const lines = log.mock.calls.flatMap((call) => call.arguments);
  assert.deepEqual(lines, ["screened O2", "charged O2", "recalled parcel with book", "refunded O2"]);
});

test("empty and false values count as signals", async (t) => {
  t.mock.method(console, "log", () => {});
  for (const value of ["", false, 0, null]) {
    new TestClient(holdfast);
    const plan = await subscription.enqueue({ customer: "ada", month: 1 });
    await plan.signal("cancel", value);
    assert.equal(await plan.result(), 1);
  }
});

test("alerts within five minutes share a mail", async (t) => {
  const log = t.mock.method(console, "log", () => {});
  const jobs = new TestClient(holdfast);
  for (const alert of ["one", "two", "three"]) {
    await notify("ada", alert);
    await jobs.advance("3m");
  }
  await jobs.drain();
  const lines = log.mock.calls.flatMap((call) => call.arguments);
  assert.deepEqual(lines, ["to ada: one, two", "to ada: three"]);
});
