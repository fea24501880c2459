import assert from "node:assert/strict";
import { test } from "node:test";
import { TestNode } from "@holdfast-mq/client/testing";
import { flows, holdfast, trip } from "./workflows.js";

test("a trip is booked on a real node", async () => {
  await using node = await TestNode.start(holdfast);
  flows.worker();
  const booking = await trip.enqueue({ id: "T1", city: "Lisbon" });
  assert.equal(await booking.result(), "flight T1, hotel in Lisbon");
});
