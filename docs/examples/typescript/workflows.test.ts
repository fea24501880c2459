import assert from "node:assert/strict";
import { test } from "node:test";
import { TestClient } from "@holdfast-mq/client/testing";
import { agent, expense, holdfast, order, say, subscription, trip } from "./workflows.js";

test("an expense is approved after a reminder", async () => {
  const jobs = new TestClient(holdfast);
  const request = await expense.enqueue({ amount: 120 });
  await jobs.advance("25h");
  const { steps } = await request.info();
  assert.equal(steps.find((step) => step.name === "remind")?.state, "done");
  await request.signal("approve", "Ada");
  assert.equal(await request.result(), "approved by Ada");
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

test("empty and false values count as answers", async (t) => {
  t.mock.method(console, "log", () => {});
  for (const value of ["", false, 0, null]) {
    new TestClient(holdfast);
    const plan = await subscription.enqueue({ customer: "ada", month: 1 });
    await plan.signal("cancel", value);
    assert.equal(await plan.result(), 1);
    const request = await expense.enqueue({ amount: 0 });
    await request.signal("reject", value);
    assert.equal(await request.result(), `rejected by ${value}`);
  }
  assert.deepEqual(await (await say("ada", "", "m1")).result(), ["", "you said "]);
});

test("a message for a chat that has just ended starts another", async (t) => {
  const jobs = new TestClient(holdfast);
  const ended = await agent.enqueue(undefined, { unique: "ada" });
  await jobs.drain();
  t.mock.method(agent, "enqueue", async () => ended, { times: 1 });
  assert.deepEqual(await (await say("ada", "hello", "m1")).result(), ["hello", "you said hello"]);
});
