// The relatives of a redriven job, on the test client.
import assert from "node:assert/strict";
import { test } from "node:test";
import "../src/runtime/context.js";
import { Holdfast, PermanentError } from "../src/index.js";
import { TestClient } from "../src/testing.js";

/** Lets an order die. Its children 2, 3 and 4 are done, cancelled and dead. */
async function killOrder(withFailureTask: boolean) {
  const logged: string[] = [];
  const log = (line: string) => logged.push(line);
  const holdfast = new Holdfast({ logger: { warn: log, error: log } });
  const jobs = new TestClient(holdfast);
  const queue = holdfast.queue("Q");
  const labels: number[] = [];
  let fixed = false;
  const options = withFailureTask ? { onFailure: queue.task("undo", (n: number) => n) } : {};
  const ship = queue.workflow("ship", options, async (n: number, job) => {
    await job.step("label", () => labels.push(n));
    if (n === 1) await job.sleep("pickup", "1h");
    if (n === 2 && !fixed) throw new PermanentError("bug");
    return n;
  });
  const order = queue.workflow("order", { children: "cancel" }, async (_: number, job) => {
    const invoice = async () => {
      await job.sleep("invoice", "1m");
      if (!fixed) throw new PermanentError("bug");
    };
    return (await Promise.all([job.map("parcels", ship, [0, 1, 2]), invoice()]))[0];
  });
  const handle = await order.enqueue(0);
  await assert.rejects(jobs.drain(), /bug/);
  await assert.rejects(jobs.drain(), /bug/);
  fixed = true;
  return { handle, deadChild: ship.job({ seq: 4 }), labels, logged };
}

test("a redrive resumes the dead and the cancelled children, in any order", async () => {
  for (const parentFirst of [true, false]) {
    const { handle, deadChild, labels, logged } = await killOrder(false);
    for (const job of parentFirst ? [handle, deadChild] : [deadChild, handle]) await job.redrive();
    assert.deepEqual(await handle.result(), [0, 1, 2]);
    assert.deepEqual(labels, [0, 1, 2]);
    assert.equal(/job 1, an ancestor of a redriven job, is still dead/.test(logged.join()), !parentFirst);
  }
});

test("a parent whose cancelled child has a failure job stays dead, with a warning", async () => {
  const { handle, logged } = await killOrder(true);
  await handle.redrive();
  assert.equal((await handle.info()).state, "dead");
  assert.match(logged.join(), /queue Q: job 1 was not redriven: its death cancelled job 3.*failure task/);
});
