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
  const order = queue.workflow("order", async (_: number, job) => {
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

test("a redrive can be the callback for an error", async () => {
  const { handle } = await killOrder(false);
  await handle.result().catch(handle.redrive.bind(handle));
  assert.deepEqual(await handle.result(), [0, 1, 2]);
});

test("a redrive resumes the dead and the cancelled children, in any order", async () => {
  for (const parentFirst of [true, false]) {
    const { handle, deadChild, labels, logged } = await killOrder(false);
    for (const job of parentFirst ? [handle, deadChild] : [deadChild, handle]) await job.redrive();
    assert.deepEqual(await handle.result(), [0, 1, 2]);
    assert.deepEqual(labels, [0, 1, 2]);
    assert.equal(/job 1, an ancestor of a redriven job, is still dead/.test(logged.join()), !parentFirst);
  }
});

test("a dead child stays dead once a redrive has restarted its parent", async () => {
  const { handle, deadChild } = await killOrder(false);
  await handle.redrive({ restart: true });
  assert.deepEqual(await handle.result(), [0, 1, 2]);
  await assert.rejects(deadChild.redrive(), /restarted its ancestor/);
});

test("a parent whose cancelled child has a failure job stays dead, with a warning", async () => {
  const { handle, logged } = await killOrder(true);
  await handle.redrive();
  assert.equal((await handle.info()).state, "dead");
  assert.match(logged.join(), /queue Q: job 1 was not redriven: its death cancelled job 3.*failure task/);
});

test("a redrive can leave the relatives dead", async () => {
  for (const relatives of [false, undefined, true]) {
    const { handle, deadChild } = await killOrder(false);
    await handle.redrive({ relatives });
    assert.equal((await deadChild.info()).state === "dead", relatives === false);
  }
});

test("retryFailed repeats only what a job dies of", async () => {
  const logged: string[] = [];
  const holdfast = new Holdfast({ logger: { warn: (line: string) => logged.push(line), error: () => {} } });
  const jobs = new TestClient(holdfast);
  const queue = holdfast.queue("Q");
  const ranAgain: string[] = [];
  let fixed = false;
  const work = (name: string) => {
    if (fixed) ranAgain.push(name);
    else if (name !== "sent" && name !== "mail") throw new PermanentError("bug");
  };
  const ship = queue.task("ship", work);
  const order = queue.workflow("order", async (_: number, job) => {
    const errors: unknown[] = [];
    await job.map("parcels", ship, ["sent", "lost"]).catch((error) => errors.push(error));
    for (const name of ["coupon", "invoice", "mail"]) {
      await job.step(name, () => work(name)).catch((error) => name === "coupon" || errors.push(error));
    }
    if (errors.length > 0) throw new Error("no order", { cause: errors[0] });
  });
  const handle = await order.enqueue(0);
  while ((await handle.info()).state !== "dead") await assert.rejects(jobs.drain());
  fixed = true;
  await assert.rejects(handle.redrive(), /retryFailed, restart or replay/);
  assert.match(logged.join(), /died of the failure of map "parcels".*\["mail"\].*retryFailed/);
  await handle.redrive({ replay: true });
  await assert.rejects(jobs.drain(), /no order/);
  assert.deepEqual(await queue.redrive({ task: order, retryFailed: true }), { redriven: 2, skipped: 0 });
  await handle.result();
  assert.deepEqual(ranAgain, ["lost", "invoice"]);
});

test("a restart runs a refunded order from its first step", async () => {
  const holdfast = new Holdfast({ logger: { warn: () => {}, error: () => {} } });
  const jobs = new TestClient(holdfast);
  const effects: string[] = [];
  const order = holdfast.queue("Q").workflow("order", async (_: number, job) => {
    await job.step("charge", () => effects.push("charge"));
    try {
      await job.step("ship", () => {
        if (effects.length === 1) throw new PermanentError("bug");
      });
    } catch (error) {
      await job.step("refund", () => effects.push("refund"));
      throw error;
    }
  });
  const handle = await order.enqueue(0);
  await assert.rejects(jobs.drain());
  await assert.rejects(handle.redrive({ restart: true, replay: true }), /exclude each other/);
  await handle.redrive({ restart: true });
  await handle.result();
  assert.deepEqual(effects, ["charge", "refund", "charge"]);
});

test("a redrive skips a letter whose ID a later job has taken", async () => {
  const holdfast = new Holdfast({ logger: { warn: () => undefined, error: () => undefined } });
  const jobs = new TestClient(holdfast);
  const queue = holdfast.queue("Q");
  const charged: boolean[] = [];
  const charge = queue.task("charge", (works: boolean) => {
    charged.push(works);
    if (!works) throw new PermanentError("outage");
  });
  await charge.enqueue(false, { id: "charge-17" });
  await assert.rejects(jobs.drain(), /outage/);
  await charge.enqueue(true, { id: "charge-17", reuseId: true });
  await jobs.drain();
  await queue.redrive();
  await jobs.drain();
  assert.deepEqual(charged, [false, true]);
});
