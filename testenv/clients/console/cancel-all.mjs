// Cancels the jobs of a search, among others that must stay.
import assert from "node:assert/strict";

import { confirm, inspectBoth, options, press, sees } from "./page.mjs";

/**
 * @param {import("node:test").TestContext} t
 * @param {import("./defaults.mjs").Cluster} cluster
 */
export async function cancelAll(t, { page, nc, js, addQueue, call, visit, changeLeader }) {
  const dialog = page.getByRole("dialog");
  await addQueue("PAY", "--ack-wait", "1h");
  const pull = '{"batch":1,"holdfast_workflows":true}';
  const next = () => nc.request("$JS.API.CONSUMER.MSG.NEXT.PAY.workers", pull, { noMux: true, timeout: 30_000 });
  const counts = async () => (await call("JOB.LIST.PAY", { view: "counts" })).counts;
  /**
   * Adds a job, and answers each of its runs.
   * @param {...string} replies
   */
  async function add(...replies) {
    const { seq } = await js.publish("pay.charge", "{}");
    for (const reply of replies) {
      await call("JOB.RUN.PAY", { seq });
      assert.doesNotMatch((await nc.request((await next()).reply ?? "", reply, options({ "Holdfast-Retry-After": "1h" }))).string(), /^-ERR/);
    }
    return seq;
  }

  await t.test("a cancel by text takes only current errors, and is counted again after an outage", async () => {
    for (let i = 0; i < 3; i++) await add("-NAK HTTP 503");
    await add("-NAK HTTP 503", "-NAK HTTP 404");
    const sleeps = `+AWAIT {"suspend":true,"waits":[{"name":"nap","until":${Date.now() + 3600_000}}]}`;
    await add("-NAK HTTP 503", `+JOURNAL {"at":0,"count":1,"progress":true}\n{"kind":"step","name":"charge","state":"done"}\n${sleeps}`);
    await js.publish("pay.mail", '"Sorry for the HTTP 503"', options({ "Holdfast-Delay": "1h" }));
    await visit("queue?stream=PAY&text=HTTP+503");
    await page.route("**/api/matches?*", (route) => route.abort(), { times: 1 });
    await press(page, "Cancel all");
    await sees(dialog, "Cannot reach the node");
    await changeLeader();
    await press(dialog, "Try again");
    await sees(dialog, "3 jobs with the text in the current error (3 retrying)");
    const earlier = dialog.getByLabel("2 jobs with the text only in an earlier error (1 retrying, 1 delayed)");
    await earlier.check();
    await sees(dialog, "Cancel 5 jobs");
    await earlier.uncheck();
    await sees(dialog, "Cancel 3 jobs");
    await inspectBoth(page, "cancel-all");
    await changeLeader();
    await confirm(page, "Cancel 3 jobs", "Cancelled");
    assert.deepEqual(await counts(), { delayed: 3 });
    await visit("queue?stream=PAY&text=Sorry");
    await press(page, "Cancel all");
    await sees(dialog, "1 job with the text only in the arguments (1 delayed)");
    assert.ok(await dialog.getByRole("button", { name: "Cancel", exact: true }).isDisabled());
  });

  await t.test("a cancel of retrying jobs names those that have escaped it, and is repeated", async () => {
    const [running, due, changed] = [await add("-NAK timeout"), await add("-NAK timeout"), await add("-NAK timeout"), await add("-NAK timeout")];
    await call("JOB.RUN.PAY", { seq: running });
    await next();
    await visit("queue?stream=PAY&state=retrying&text=timeout");
    await press(page, "Cancel all");
    await sees(dialog, "Cancel 3 retrying jobs");
    await call("JOB.RUN.PAY", { seq: changed });
    await nc.request((await next()).reply ?? "", "-NAK HTTP 404", options({ "Holdfast-Retry-After": "1h" }));
    await call("JOB.RUN.PAY", { seq: due });
    await changeLeader();
    await press(dialog, "Cancel 3 retrying jobs");
    for (const text of ["2 jobs are still alive", `jobs ${running}, ${due}.`, `Not cancelled: job ${changed}.`]) await sees(dialog, text);
    await inspectBoth(page, "cancel-rest");
    await confirm(page, "Repeat for 2 jobs", "Cancelled 2 jobs.");
    assert.deepEqual(await counts(), { delayed: 4 });
  });
}
