import { Holdfast } from "@holdfast-mq/client";
import { TestClient } from "@holdfast-mq/client/testing";

const holdfast = new Holdfast();
const approval = holdfast.queue("EXPENSES").workflow("approval", (_: void, job) => job.waitFor("approved", "3d"));

test("an approval may take two days", async () => {
  jest.useFakeTimers();
  const jobs = new TestClient(holdfast, { strict: true });
  const job = await approval.enqueue();
  await jobs.advance("2d");
  expect(await job.info()).toMatchObject({ state: "delayed", heldBy: "signal" });
  await job.signal("approved", "by Ada");
  expect(await job.result()).toBe("by Ada");
});
