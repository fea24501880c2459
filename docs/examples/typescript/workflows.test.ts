import assert from "node:assert/strict";
import { test } from "node:test";
import { TestClient } from "@holdfast-mq/client/testing";
import { expense, holdfast, subscription, trip } from "./workflows.js";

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
