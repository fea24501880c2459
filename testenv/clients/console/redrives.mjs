// The redrives of the workflows in defaults_test.go, most of which would replay their failure.
import assert from "node:assert/strict";

import { confirm, inspect, inspectBoth, options, press, sees } from "./page.mjs";

/**
 * @param {import("node:test").TestContext} t
 * @param {import("./defaults.mjs").Cluster} cluster
 */
export async function redrives(t, { page, nc, js, addQueue, call, visit, changeLeader }) {
  const dialog = page.getByRole("dialog");
  const endOf = (/** @type {string} */ id) => call("JOB.INFO.AGENCY", { id, wait: "25s" });
  const isDone = async (/** @type {string} */ id) => assert.equal((await endOf(id)).state, "done", id);
  /** @param {string} id */
  async function openDead(id) {
    const { seq, state } = await endOf(id);
    assert.equal(state, "dead");
    await visit(`job?stream=AGENCY&seq=${seq}`);
    await sees(page.getByRole("heading", { level: 1 }), id);
  }
  /** @param {string} id */
  async function openChild(id) {
    await openDead(id);
    await press(page.locator(".cause"), /^leg #/, "link");
    await sees(page.locator(".trail"), id);
  }
  /** @type {(mode: string, result: string) => Promise<void>} */
  async function choose(mode, result) {
    await sees(dialog, /^How should/);
    await dialog.getByLabel(mode).check();
    await changeLeader();
    await confirm(page, "Redrive", result);
  }

  await t.test("the redrive of a parent asks first if its child would die again, and the choices exclude each other", async () => {
    await openDead("album-1");
    await press(page, "Redrive");
    await press(dialog, "Redrive");
    assert.equal(await dialog.locator("input:invalid").count(), 3);
    await dialog.getByLabel("Restart").check();
    await dialog.getByLabel("Retry failed").check();
    assert.ok(!(await dialog.getByLabel("Restart").isChecked()));
    await inspectBoth(page, "redrive-choice");
    await changeLeader();
    await confirm(page, "Redrive", "Redrove 2 dead letters");
    await isDone("album-1");
  });

  await t.test("the redrive of a child asks for the choice of its parent, and does not advise force", async () => {
    await openChild("trip-1");
    await press(page, "Redrive");
    await press(dialog, "Redrive");
    await sees(dialog, 'Saved after the failure: step "notify"');
    assert.doesNotMatch((await dialog.textContent()) ?? "", /force/i);
    await inspectBoth(page, "redrive-child");
    await choose("Retry failed", "Redrove 2 dead letters");
    await isDone("trip-1");
  });

  await t.test("a repeated step of a child brings back the parent too", async () => {
    await openChild("tour-1");
    await press(page, "Repeat quote");
    await confirm(page, "Redrive", "Its ancestor: Redrove 1 dead letter");
    await isDone("tour-1");
    await openDead("trip-2");
    await press(page, "Repeat quote");
    await press(dialog, "Redrive");
    await choose("Retry failed", "Redrove 1 dead letter");
    await isDone("trip-2");
  });

  await t.test("after the restart of a parent, even force does not run its old child", async () => {
    await openChild("trip-3");
    await press(page, "Redrive");
    await press(dialog, "Redrive");
    await choose("Restart", "Redrove 1 dead letter");
    await isDone("trip-3");
    await press(page, "Redrive");
    await dialog.getByText("Options").click();
    await dialog.getByLabel("Force").check();
    await confirm(page, "Redrive", "a restarted ancestor does its work again");
  });

  await t.test("the list of dead letters asks too", async () => {
    const ids = ["album-2", "album-3", "trip-4"];
    for (const id of ids) assert.equal((await endOf(id)).state, "dead");
    await visit("queue?stream=AGENCY&tab=dead");
    await press(page, "Redrive all");
    await press(dialog, "Redrive");
    await sees(dialog, "How should 3 workflows continue?");
    await inspectBoth(page, "redrive-all");
    await choose("Retry failed", "Redrove 6 dead letters");
    for (const id of ids) await isDone(id);
  });

  await t.test("a long result shows its counts, and details that unfold and close", async () => {
    await addQueue("POOL");
    const entries = [{ kind: "step", name: "first", state: "failed" }, { kind: "acted", names: ["first"] }];
    const death = ['+JOURNAL {"at":0,"count":2}', ...entries.map((entry) => JSON.stringify(entry)), "+TERM no cause"].join("\n");
    for (let i = 0; i < 9; i++) {
      await js.publish("pool.resize", "{}");
      const job = await nc.request("$JS.API.CONSUMER.MSG.NEXT.POOL.workers", "1", { noMux: true, timeout: 30_000 });
      await nc.request(job.reply ?? "", death, options({}));
    }
    await page.setViewportSize({ width: 360, height: 740 });
    await visit("queue?stream=POOL&tab=dead");
    await sees(page.locator(".reason"), /^9$/);
    await press(page, "Redrive all");
    await confirm(page, "Redrive", "Redrove 9 dead letters.");
    const toast = page.getByRole("status");
    const share = async () => ((await toast.boundingBox())?.height ?? Infinity) / 740;
    assert.ok((await share()) < 0.2);
    await toast.getByText("Details").click();
    await sees(toast, "keeps the saved failure");
    assert.ok((await share()) < 0.5);
    await inspect(page, "toast-phone");
    await press(toast, "Close the message");
    assert.equal(await toast.textContent(), "");
    await page.setViewportSize({ width: 1200, height: 760 });
  });
}
