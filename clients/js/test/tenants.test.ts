// A tenant that a call cannot use is rejected.
import assert from "node:assert/strict";
import { test } from "node:test";
import { Holdfast, type Middleware, PermanentError } from "../src/index.js";
import { TestClient } from "../src/testing.js";

function setUp(...middleware: Middleware[]) {
  const holdfast = new Holdfast({ middleware, logger: { warn() {}, error() {} } });
  new TestClient(holdfast);
  const queue = holdfast.queue("Q");
  const child = queue.task("child", { tenant: "acme" }, (_: number, job) => job.tenant);
  const parent = queue.workflow("parent", (_: void, job) => job.map("children", child, [1, 2]));
  return { queue, child, parent };
}

test("a child of another tenant is rejected, also after a redrive", async () => {
  const { queue, parent } = setUp();
  for (const tenant of ["globex", undefined]) {
    const handle = await parent.enqueue(undefined, { tenant });
    await assert.rejects(handle.result(), /tenant "acme", but its parent has/);
    await handle.redrive();
    await assert.rejects(handle.result(), /tenant "acme", but its parent has/);
  }
  assert.equal((await queue.jobs({ task: "child", state: "done" })[Symbol.asyncIterator]().next()).done, true);
  assert.deepEqual(await (await parent.enqueue(undefined, { tenant: "acme" })).result(), ["acme", "acme"]);
});

test("a map that has begun gives its children the parent's tenant", async () => {
  const { queue, parent } = setUp({
    enqueue: (job, next) => (job.task === "first" ? Promise.reject(new PermanentError("the map is starting")) : next()),
  });
  const deployed = parent.definition.handler!;
  const before = parent.handle((_, job) => job.map("children", queue.task<number>("first"), [1, 2]) as never);
  const handle = await before.enqueue(undefined, { tenant: "globex" });
  await assert.rejects(handle.result(), /the map is starting/);
  queue.workflow("parent", deployed);
  await handle.redrive();
  assert.deepEqual(await handle.result(), ["globex", "globex"]);
});

test("a fan-out rejects members of another tenant than its join", async () => {
  const { queue, child } = setUp();
  await assert.rejects(child.fanOut([1], queue.task("join"), undefined, { tenant: "globex" }), { code: "invalid" });
  assert.equal((await queue.counts()).ready, 0);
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
  await assert.rejects((await parent.enqueue(undefined, { tenant: "acme" })).result(), /tenant "globex"/);
});

test("an erase names the jobs whose handlers do not stop", async (t) => {
  const { queue } = setUp();
  const tenant = queue.tenant("acme");
  const times = [59_900, 60_000];
  let now = 0;
  t.mock.method(performance, "now", () => now);
  t.mock.method(tenant, "info", () => ((now = times.shift()!), Promise.resolve({ running: 1 })));
  let failure: unknown;
  const stuck = queue.task("stuck", { tenant: "acme" }, () => tenant.erase().catch((error: unknown) => (failure = error)));
  await assert.rejects((await stuck.enqueue()).result());
  assert.match(String(failure), /among the jobs 1 still run/);
  assert.deepEqual([times, (await queue.tenant("acme").info()).paused], [[], true]);
});

test("a tenant in a job's reference confines the handle", async () => {
  const { queue } = setUp();
  const task = queue.task<string>("t");
  const { seq } = await task.enqueue("secret", { tenant: "acme", id: "a", unique: "u" });
  for (const name of [{ seq }, { id: "a" }, { unique: "u" }]) {
    assert.equal((await task.job({ ...name, tenant: "acme" }).info()).args, "secret");
    for (const tenant of ["other", undefined])
      await assert.rejects(task.job({ ...name, tenant }).info(), { code: "unknown_job" });
  }
  await assert.rejects(queue.job({ seq, tenant: "other" }).info(), { code: "unknown_job" });
  assert.throws(() => queue.job({ seq, tenant: "acme" }, { tenant: "other" }), /give the tenant only once/);
});

test("references and nested options reject unknown keys, but the library's own objects are references", async () => {
  const { queue } = setUp();
  const task = queue.task<string>("t");
  const job = await task.enqueue("secret", { tenant: "acme" });
  const info = { ...(await job.info()), id: undefined };
  await job.cancel();
  const error = (await job.result().catch((cause: unknown) => cause)) as { seq: number };
  for (const ref of [job, info, error]) assert.equal((await task.job(ref).info()).seq, job.seq);

  const typo = { tenat: "acme" };
  const message = /unknown option "tenat"; use /;
  assert.throws(() => task.job({ seq: job.seq, ...typo }), message);
  assert.throws(() => task.job({ seq: job.seq, unique: "u" }), /name a job either by/);
  await assert.rejects(job.result({ timeout: "1s", ...typo }), message);
  await assert.rejects(task.enqueueMany([{ args: "", ...typo }]), message);
  await assert.rejects(task.enqueue("", { backoff: { base: "1s", max: "1m", ...typo } }), message);
  await assert.rejects(task.enqueue("", { debounce: { name: "n", delay: "1s", ...typo } }), message);
  await assert.rejects(task.fanOut([], task, "", { after: ["b"] } as object), /remove yours/);
});
