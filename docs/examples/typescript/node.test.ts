import assert from "node:assert/strict";
import { test } from "node:test";
import { TestNode } from "@holdfast-mq/client/testing";
import { expense, flows, holdfast } from "./workflows.js";

test("an expense is approved on a real node", async () => {
  await using node = await TestNode.start(holdfast);
  flows.worker();
  const request = await expense.enqueue({ amount: 120 });
  await request.signal("approve", "Ada");
  assert.equal(await request.result(), "approved by Ada");
});
