// Purges and cancels the jobs of a queue without a worker, and undoes that.
import assert from "node:assert/strict";

import { confirm, inspectBoth, open, options, press, sees, times } from "./page.mjs";

/**
 * @param {import("node:test").TestContext} t
 * @param {import("playwright-core").Browser} browser
 */
export async function removals(t, browser) {
  const { page, nc, js, addQueue, close } = await open(t, browser, "BILLING");
  const [queue, dialog, status] = [`${page.url()}#/queue?stream=TOURS`, page.getByRole("dialog"), page.getByRole("status")];
  /** @type {(verb: string, body: object) => Promise<{ counts?: Record<string, number> }>} */
  const call = async (verb, body) => JSON.parse((await nc.request(`$JS.API.JOB.${verb}.TOURS`, JSON.stringify(body), options({}))).string());
  const counts = async () => (await call("LIST", { view: "counts" })).counts ?? {};
  /** @type {(...choices: string[]) => Promise<void>} */
  async function openPurge(...choices) {
    await page.goto(queue);
    await press(page, "Purge all");
    assert.equal(await dialog.locator("input:checked").count(), 0);
    for (const choice of choices) await dialog.getByLabel(`${choice}:`).check();
    await page.getByLabel("Type the name").fill("TOURS");
  }
  /** @type {(number: number, result: string) => Promise<void>} */
  async function undo(number, result) {
    await press(status, `removal ${number}`, "link");
    await press(page, `Undo removal ${number}`);
    await confirm(page, "Undo", result);
  }
  await addQueue("TOURS", "--schedules");
  await call("DECLARE", { failure_tasks: { book: { task: "refund" } } });
  await call("SCHEDULE", { name: "nightly", pattern: "@every 24h", subject: "tours.sweep" });
  for (const id of ["a", "b"]) await js.publish("tours.book", "{}", options({ "Holdfast-Id": id }));
  await times(1000, () => js.publish("tours.mail", "{}"));

  await t.test("a purge leaves schedules and starts no failure task, and its undo reports the omissions", async () => {
    await openPurge();
    for (const text of ["This leaves 1 schedule.", "The failure task refund will not run."]) await sees(dialog, text);
    await inspectBoth(page, "purge");
    await confirm(page, "Purge 1,002 jobs", "Purged 1,002 jobs. You can undo removal 1 until");
    assert.deepEqual(await counts(), { schedule: 1 });
    await js.publish("tours.book", "{}", options({ "Holdfast-Id": "a" }));
    await undo(1, "Resumed 1,001 of 1,002 jobs.");
    for (const place of [status, page.getByRole("list", { name: "Removals" })]) await sees(place, "Omitted 1: another job or schedule has taken its ID");
    await inspectBoth(page, "removals");
    assert.deepEqual(await counts(), { ready: 1002, schedule: 1 });
  });

  await t.test("a cancel starts failure tasks, which its undo deletes", async () => {
    await page.goto(`${queue}&filter=tours.book`);
    await press(page, "Cancel all");
    await sees(dialog, "The failure task refund will run.");
    await confirm(page, "Cancel 2 jobs", "Cancelled 2 jobs. You can undo removal 2");
    assert.deepEqual(await counts(), { ready: 1002, schedule: 1 });
    await undo(2, "Resumed 2 of 2 jobs.");
    await page.goto(`${queue}&filter=tours.refund`);
    await sees(page, "No jobs match");
  });

  await t.test("a permanent cancel of a selection says so, and only Everything purges failure jobs and schedules", async () => {
    await page.goto(`${queue}&filter=tours.book`);
    await page.getByLabel("Select the page").first().check();
    await press(page, "Cancel 2 selected");
    await dialog.getByLabel("Permanent:").check();
    await confirm(page, "Cancel jobs", "Cancelled 2 jobs. This cannot be undone, because");
    await openPurge();
    await confirm(page, "Purge 1,002 jobs", "Purged 1,000 jobs. Left 2 failure jobs");
    await openPurge("Everything");
    await confirm(page, "Purge 2 jobs and 1 schedule", "Purged 2 jobs and 1 schedule. You can undo");
    assert.deepEqual(await counts(), {});
  });

  await t.test("a permanent purge of everything resets the queue", async () => {
    await js.publish("tours.mail", "{}");
    await openPurge("Everything", "Permanent");
    await confirm(page, "Purge everything", "This cannot be undone");
    await press(page, "Removals");
    await sees(page, "Nothing to undo");
  });

  await t.test("the dialog says beforehand that the queue would keep nothing", async () => {
    await addQueue("UNKEPT", "--keep-removed", "0s");
    await js.publish("unkept.mail", "{}");
    await page.goto(queue.replace("TOURS", "UNKEPT"));
    await press(page, "Purge all");
    await sees(dialog, "This is permanent, because the queue's setting");
  });
  await close();
}
