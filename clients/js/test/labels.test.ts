// Labels and limits on the test client. The shared suite runs them on a server.
import assert from "node:assert/strict";
import { test } from "node:test";
import { type Job, LinkSigner, PermanentError, RetryError } from "../src/index.js";
import { collect, setUp } from "./harness.js";

const labels = { order: "17" };
const ownLabels = (_: void, job: Job) => job.labels;
const INVALID = { code: "invalid" };

test("invalid labels are rejected", async () => {
  const { queue } = setUp();
  const task = queue.task("t", ownLabels);
  const values = ["", "é".repeat(128), "x\ny", "\x85", "\ud800", 17, undefined].map((a) => ({ a }));
  const names = ["", "a".repeat(33), "a b", "a\n"].map((name) => ({ [name]: "x" }));
  for (const invalid of [{ a: "x", b: "x", c: "x", d: "x", e: "x" }, new Map([["a", "x"]]), ...names, ...values]) {
    await assert.rejects(task.enqueue(undefined, { labels: invalid as never }), { ...INVALID, message: /label/ });
    await assert.rejects(queue.cancel({ labels: invalid as never }), { ...INVALID, message: /label/ });
  }
});

test("labels add to those of the task and the parent", async () => {
  const { queue } = setUp();
  const longest = { ["n".repeat(32)]: ` "é${"x".repeat(251)}` };
  const child = queue.task("child", { labels: { order: "18", kind: "page" } }, (_: string, job) => job.labels);
  const parent = queue.workflow("parent", { labels: longest }, (_: void, job) =>
    job.map("children", child, ["a"], { labels: (site) => ({ site }) }),
  );
  const fits = await parent.enqueue(undefined, { labels });
  assert.deepEqual(await fits.result(), [{ ...longest, order: "18", kind: "page", site: "a" }]);
  assert.deepEqual((await fits.info()).labels, { ...longest, ...labels });
  await assert.rejects((await parent.enqueue(undefined, { labels: { depth: "1" } })).result(), /5 labels/);
});

test("the jobs of a fan-out get the labels of their join", async () => {
  const { queue } = setUp();
  await queue.task("member", ownLabels).fanOut([undefined], queue.task("join", ownLabels), undefined, { labels });
  assert.equal(await queue.cancel({ labels }), 2);
});

test("a failure job and a redrive keep the labels", async () => {
  const { queue, jobs } = setUp();
  const fail = queue.task("fail", { tenant: "acme", onFailure: queue.task("undo", ownLabels) }, () => {
    throw new PermanentError("no");
  });
  for (const options of [{ labels }, {}]) await assert.rejects((await fail.enqueue(undefined, options)).result(), /no/);
  await jobs.advance("1s");
  const [done, ...others] = await collect(queue.jobs({ state: "done", labels }));
  assert.deepEqual([done?.task, others, (await queue.counts({ labels })).dead], ["undo", [], 1]);
  await assert.rejects(queue.redrive({ labels }), INVALID);
  assert.equal((await queue.tenant("acme").redrive({ labels })).redriven, 1);
  assert.deepEqual((await collect(queue.jobs()))[0]?.labels, labels);
});

test("a cancel by label needs a tenant, and spares its caller", async () => {
  const { queue } = setUp();
  const stop = queue.task("stop", { tenant: "acme", labels }, () => queue.cancel({ tenant: "acme", labels }));
  const later = queue.task("later", { delay: "forever", labels }, ownLabels);
  const [own, other] = [
    await later.enqueue(undefined, { tenant: "acme" }),
    await later.enqueue(undefined, { tenant: "globex" }),
  ];
  for (const mistake of [{ labels }, { labels: {} }, { labels: undefined }, { allTenants: true }])
    await assert.rejects(queue.cancel(mistake), INVALID);
  assert.equal(await (await stop.enqueue()).result(), 1);
  assert.deepEqual([(await own.info()).state, (await other.info()).state], ["cancelled", "delayed"]);
  assert.equal(await queue.purge({ labels, allTenants: true }), 1);
});

test("a schedule, a row and a link carry labels", async () => {
  const { queue, jobs } = setUp();
  const task = queue.task("t", { labels }, ownLabels);
  await task.schedule("hourly", "@every 1h", undefined);
  await jobs.advance("90m");
  assert.deepEqual((await collect(queue.jobs({ state: "done" })))[0]?.labels, labels);
  assert.deepEqual((await task.outboxRow()).headers, { "Holdfast-Labels": '{"order":"17"}' });
  const signer = new LinkSigner("https://jobs.example.com", "s".repeat(32));
  const links = [await signer.signTask(task, "1h"), await signer.signTask(task, "1h", { labels: { order: "18" } })];
  const signed = links.map((link) => new URL(link).searchParams.get("labels"));
  assert.deepEqual(signed, ['{"order":"17"}', '{"order":"18"}']);
});

test("a limit is stored and checked", async () => {
  const { queue } = setUp();
  const [sites, slow] = [queue.limit("sites"), queue.limit("sites", "example.com")];
  await sites.configure({ tasks: [queue.task("fetch", ownLabels)], by: "site", maxRunning: 3, rate: "10/s" });
  await sites.configure({ rate: null });
  await slow.configure({ maxRunning: "unlimited" });
  await slow.pause();
  assert.partialDeepStrictEqual(await sites.info(), { tasks: ["fetch"], by: "site", maxRunning: 3, rate: undefined });
  assert.partialDeepStrictEqual(await slow.info(), { maxRunning: "unlimited", paused: true });
  for (const mistake of [{ tasks: "fetch" }, { tasks: [] }, { by: "a b" }, { maxRunning: 0 }, { weight: 1 }])
    await assert.rejects(sites.configure(mistake as never), INVALID);
  await assert.rejects(slow.configure({ by: "host" }), INVALID);
  assert.throws(() => queue.limit("sites", undefined), INVALID);
  await assert.rejects(queue.limit("other").configure({ tasks: ["fetch"] }), /at most one/);
  await sites.remove();
  await assert.rejects(sites.info(), /no limit sites/);
});

test("the hold of a limit is the tenant's without one", async () => {
  for (const [limited, state] of Object.entries({ busy: "done", unrelated: "ready" })) {
    const { queue, jobs } = setUp();
    const busy = queue.task("busy", () => {
      throw new RetryError("busy", { after: "10m", hold: "limit" });
    });
    await queue.limit("sites").configure({ tasks: [limited] });
    await busy.enqueue();
    await jobs.advance("1s");
    const other = await queue.task("other", ownLabels).enqueue();
    await jobs.advance("1s");
    assert.equal((await other.info()).state, state);
  }
});
