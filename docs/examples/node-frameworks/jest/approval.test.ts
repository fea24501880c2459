import { Holdfast } from "@holdfast-mq/client";
import { TestClient } from "@holdfast-mq/client/testing";

const holdfast = new Holdfast();
const expenses = holdfast.queue("EXPENSES");
const approval = expenses.workflow("approval", (_: void, job) => job.ask("manager", "Pay 120 EUR?", { timeout: "3d" }));

test("an approval may take two days", async () => {
  jest.useFakeTimers();
  const jobs = new TestClient(holdfast);
  const job = await approval.enqueue();
  await jobs.advance("2d");
  expect(await job.info()).toMatchObject({ state: "delayed", heldBy: "signal" });
  for await (const ask of expenses.asks()) await ask.answer(true);
  expect(await job.result()).toBe(true);
});
