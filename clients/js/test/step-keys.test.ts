// The idempotency keys of steps.
import assert from "node:assert/strict";
import { test } from "node:test";
import { setUp } from "./harness.js";

test("a key is saved before its use, and is equal in every try", async () => {
  const env = setUp();
  const keys: string[] = [];
  const flow = env.queue.workflow("w", async (_: void, job) => {
    const charge = async () => {
      keys.push(...(await Promise.all([job.stepKey(), job.stepKey()])));
      assert.ok(env.server.jobs[0]!.journal.lines.join().includes(keys[0]!));
      assert.equal(keys.length, 6);
    };
    await job.step("charge", charge, { attempts: 3 });
    await job.sleep("rest", "1h");
  });
  await (await flow.enqueue()).result();
  assert.equal(new Set(keys).size, 1);
});

test("parallel and inner steps, tools and other jobs have their own keys", async () => {
  const env = setUp();
  const flow = env.queue.workflow("w", async (_: void, job) => {
    const key = () => job.stepKey();
    const nested = async () => [await job.step("inner", key), await key()];
    const keys = await Promise.all([job.step("first", key), job.step("outer", nested), job.nestingStep("tool", nested)]);
    await job.sleep("rest", "1h");
    return keys.flat();
  });
  const keys = [await (await flow.enqueue()).result(), await (await flow.enqueue()).result()];
  assert.deepEqual([new Set(keys.flat()).size, env.logged], [10, []]);
});

test("a key needs a step", async () => {
  const env = setUp();
  await env.queue.workflow("w", (_: void, job) => job.stepKey()).enqueue();
  await assert.rejects(env.jobs.drain(), /inside the step's function/);
});
