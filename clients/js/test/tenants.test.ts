// A tenant that a call cannot use is reported.
import assert from "node:assert/strict";
import { test } from "node:test";
import { Holdfast, type Middleware } from "../src/index.js";
import { TestClient } from "../src/testing.js";

function setUp(...middleware: Middleware[]) {
  const warnings: string[] = [];
  const holdfast = new Holdfast({ middleware, logger: { warn: (text) => warnings.push(text), error() {} } });
  new TestClient(holdfast);
  const queue = holdfast.queue("Q");
  const child = queue.task("child", { tenant: "acme" }, (_: number, job) => job.tenant);
  const parent = queue.workflow("parent", (_: void, job) => job.map("children", child, [1, 2]));
  return { warnings, queue, child, parent };
}

test("a map warns of the tenant that it ignores", async () => {
  const { warnings, parent } = setUp();
  const handle = await parent.enqueue(undefined, { tenant: "globex" });
  assert.deepEqual(await handle.result(), ["globex", "globex"]);
  assert.match(warnings.join(), /tenant "acme" of task child is ignored/);
});

test("the job of another tenant is unknown to a handle", async () => {
  const { queue, child } = setUp();
  const job = await child.enqueue(1, { tenant: "bolt", delay: "1h" });
  const ref = { seq: job.seq };
  for (const handle of [child.job(ref), ...["acme", "", undefined].map((tenant) => queue.job(ref, { tenant }))]) {
    for (const use of ["info", "result", "cancel", "runNow", "redrive"] as const) {
      await assert.rejects(handle[use](), { code: "unknown_job", message: /^(?!.*bolt)/ });
    }
    await assert.rejects(handle.signal("go"), { code: "unknown_job" });
    await assert.rejects(handle.follow().next(), { code: "unknown_job" });
    await handle.erase();
  }
  for (const handle of [queue.job(ref), child.job(ref, { tenant: "bolt" })]) {
    assert.equal((await handle.info()).state, "delayed");
  }
});

test("a filter without a value is rejected", async () => {
  const { queue, child } = setUp();
  await child.enqueue(1);
  for (const name of ["tenant", "task", "state"])
    await assert.rejects(queue.purge({ [name]: undefined }), { code: "invalid" });
  await assert.rejects(queue.redrive({ task: undefined }), { code: "invalid" });
  await assert.rejects(queue.jobs({ tenant: undefined })[Symbol.asyncIterator]().next(), { code: "invalid" });
  assert.equal(await queue.purge(), 1);
});

test("a parent dies if middleware changes the tenant of its children", async () => {
  const { parent } = setUp({
    enqueue(job, next) {
      if (job.task === "child") job.headers["Holdfast-Tenant"] = "globex";
      return next();
    },
  });
  await assert.rejects((await parent.enqueue()).result(), /tenant "globex"/);
});
