import assert from "node:assert/strict";
import { test } from "node:test";
import { Holdfast, PermanentError } from "../src/index.js";
import { TestClient } from "../src/testing.js";

function setUp(handle: (events: unknown[]) => void = () => {}) {
  const warnings: string[] = [];
  const logger = { ...console, warn: (text: string) => void warnings.push(text), error: () => {} };
  const holdfast = new Holdfast({ logger });
  const lists: unknown[][] = [];
  const digest = holdfast.queue("Q").workflow("digest", async (_: null, job) => {
    const events = await job.receiveAll("collect", "alerts", "5m");
    await job.step("mail", () => {
      handle(events);
      lists.push(events);
    });
  });
  const notify = (value: unknown) => digest.enqueue(null, { unique: "ada", message: { topic: "alerts", value } });
  return { jobs: new TestClient(holdfast), digest, notify, lists, warnings };
}

test("a full list ends the wait, and a full mailbox rejects the enqueue", async () => {
  const { jobs, notify, lists } = setUp();
  const events = Array.from({ length: 1001 }, (_, index) => index);
  for (const event of events.slice(0, 1000)) await notify(event);
  await assert.rejects(notify(1000), /1,000 unread messages/);
  await jobs.advance(0);
  await notify(1000);
  await jobs.advance("4m");
  assert.deepEqual(lists, [events.slice(0, 500), events.slice(500, 1000)]);
  await jobs.advance("1m");
  assert.deepEqual(lists[2], [1000]);
});

test("a list leaves out a message that is not JSON", async () => {
  const { jobs, digest, notify, lists, warnings } = setUp();
  await notify(1);
  await digest.enqueue(null, { unique: "ada", headers: { "Holdfast-Message": `alerts base64:${btoa("2,3")}` } });
  await notify(4);
  await jobs.drain();
  assert.deepEqual(lists, [[1, 4]]);
  assert.match(warnings.join(), /quarantined/);
});

test("a dead digest is redriven beside its successor", async () => {
  let broken = true;
  const { jobs, notify, lists } = setUp(() => {
    if (broken) throw new PermanentError("no mail");
  });
  const dead = await notify(1);
  await assert.rejects(jobs.drain(), /no mail/);
  broken = false;
  await notify(2);
  await dead.redrive();
  await jobs.drain();
  assert.deepEqual(lists, [[1], [2]]);
});

test("an invalid message is rejected before it is sent", async () => {
  const { digest, notify } = setUp();
  await assert.rejects(notify(NaN), /the message for topic alerts/);
  await assert.rejects(digest.enqueue(null, { unique: "ada", message: { topic: "a b", value: 1 } }), /without spaces/);
});
