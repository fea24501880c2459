// Makes an operator's mistakes on the jobs of billing_test.go, whose worker runs on the node BILLING.
import assert from "node:assert/strict";
import { test } from "node:test";
import { setTimeout as sleep } from "node:timers/promises";

import { chromium } from "playwright-core";

import { lists } from "./lists.mjs";
import { confirm, env, inspectBoth, open, options, press, sees } from "./page.mjs";
import { removals } from "./removals.mjs";

/** @typedef {{ seq: number, state: string, held_by?: string, result?: string, asks?: object[], waits?: { name: string }[], steps: string[], jobs: Info[] }} Info */

test("an operator's mistakes", { concurrency: 3 }, async (t) => {
  const browser = await chromium.launch({ executablePath: env("CHROMIUM") });
  t.after(() => browser.close());
  await Promise.all([
    t.test("on jobs", { concurrency: 1 }, (t) => jobs(t, browser)),
    t.test("in lists", { concurrency: 1 }, (t) => lists(t, browser)),
    t.test("in purges and cancels", { concurrency: 1 }, (t) => removals(t, browser)),
  ]);
});

/**
 * @param {import("node:test").TestContext} t
 * @param {import("playwright-core").Browser} browser
 */
async function jobs(t, browser) {
  const { page, nc, js, close } = await open(t, browser, "BILLING");
  const [home, dialog] = [page.url(), page.getByRole("dialog")];
  /** @type {(verb: string, body: object) => Promise<Info>} */
  const call = async (verb, body) => JSON.parse((await nc.request(`$JS.API.JOB.${verb}.BILLING`, JSON.stringify(body), options({}))).string());
  /** @type {(id: string, holds: (info: Info) => unknown) => Promise<Info>} */
  async function until(id, holds) {
    for (const deadline = Date.now() + 30_000; ; await sleep(20)) {
      const info = await call("INFO", { id });
      if (holds(info)) return info;
      assert.ok(Date.now() < deadline, `${id} stays ${JSON.stringify(info)}`);
    }
  }
  const inState = (/** @type {string} */ id, /** @type {string} */ state) => until(id, (info) => info.state === state);
  const resultOf = async (/** @type {string} */ id) => JSON.parse(atob((await inState(id, "done")).result ?? ""));
  const visit = (/** @type {Info} */ { seq }) => page.goto(`${home}#/job?stream=BILLING&seq=${seq}`);
  const deadChild = async (/** @type {string} */ id) => (await call("LIST", { batch: (await inState(id, "dead")).steps[0], state: "dead" })).jobs[0];
  /** @type {(job: Info, result: string) => Promise<void>} */
  async function replaceResult(job, result) {
    await visit(job);
    await press(page, "Replace result");
    await dialog.getByLabel("Result").fill(result);
    await confirm(page, "Replace", "Replaced the result.");
  }

  await t.test("a stale retry of a step does not time out the next ask", async () => {
    await visit(await until("refund-1", ({ waits }) => waits));
    await press(page, "Retry step now");
    await call("RUN", { id: "refund-1" });
    await until("refund-1", ({ waits }) => waits?.[0].name === "approve");
    await confirm(page, "Retry step now", 'The wait "charge" of job');
    await sees(page.getByRole("status"), "so nothing has changed");
    assert.equal((await call("INFO", { id: "refund-1" })).asks?.length, 1);
  });

  await t.test("an ask shows its text and its shape, and reports a rejected answer", async () => {
    await page.goto(`${home}#/queue?stream=BILLING&tab=asks`);
    await sees(page.getByRole("list", { name: "Asks" }), /^refund refund-1 #\d+$/);
    await press(page, /^Answer approve/);
    assert.equal(await dialog.locator("pre").textContent(), "Refund for Müller & Söhne:\namount > 100?");
    await sees(dialog, 'Expected: {"ok": boolean, "amount": number}');
    await dialog.getByRole("textbox").fill('{"ok":true,"amount":"all"}');
    await press(dialog, "Answer");
    await sees(dialog, /The worker has rejected this answer.*amount/);
    await inspectBoth(page, "answer-rejected");
    await dialog.getByRole("textbox").fill('{"ok":true,"amount":120}');
    await confirm(page, "Answer", "The job has the answer.");
    assert.equal(await resultOf("refund-1"), "120");
  });

  await t.test("a skipped member needs JSON, and its replaced result lets the join finish", async () => {
    await js.publish("billing.mail", '"nobody"', options({ "Holdfast-Id": "mail-1", "Holdfast-Batch": "b", "Holdfast-Position": "0" }));
    await js.publish("billing.report", '""', options({ "Holdfast-Id": "report-1", "Holdfast-After": "b" }));
    const [member, join] = [await inState("mail-1", "dead"), await inState("report-1", "dead")];
    await visit(member);
    await press(page, "Skip");
    assert.equal(await dialog.locator("input:invalid").count(), 1);
    await dialog.getByLabel("Result").fill("sent by hand");
    await press(dialog, "Skip");
    await sees(dialog, "reads its result as JSON");
    await dialog.getByLabel("Result").fill("42");
    await confirm(page, "Skip", "counts as done");
    await sees(page.getByRole("heading"), "Skipped by hand");
    await inspectBoth(page, "skipped");
    const again = await until("report-1", ({ seq, state }) => seq > join.seq && state === "dead");
    await replaceResult(member, '"sent by hand"');
    await visit(again);
    await press(page, "Redrive");
    await confirm(page, "Redrive", "Redrove 1 dead letter.");
    assert.equal(await resultOf("report-1"), "sent by hand");
  });

  await t.test("a replaced result continues a parent that the old one has put off", async () => {
    const child = await deadChild("statement-1");
    await call("SKIP", { seq: child.seq, result: btoa("42") });
    await until("statement-1", (info) => info.held_by === "unreadable");
    await replaceResult(child, '"posted"');
    assert.equal(await resultOf("statement-1"), "sent, posted");
  });

  await t.test("a workflow that has handled a dead child does not lead with it", async () => {
    await visit(await until("lenient-1", ({ waits }) => waits?.[0].name === "later"));
    await sees(page.getByLabel("Timeline"), "no such user");
    assert.equal(await page.getByText(/^Its child/).count(), 0);
  });

  await t.test("the redrive of a workflow with a failure task begins with the choice, also from its child", async () => {
    const order = await inState("order-1", "dead");
    await visit(order);
    await sees(page, /^Its child mail/);
    await visit(await deadChild("order-1"));
    await sees(page, "no such user");
    await page.getByRole("heading", { level: 1 }).getByText("mail").waitFor();
    await press(page, "Redrive");
    await sees(dialog, `Redrive job ${order.seq}?`);
    assert.equal(await dialog.locator("input[type=radio]:invalid").count(), 2);
    await inspectBoth(page, "redrive-failure-task");
    await dialog.getByLabel("Continue").check();
    await confirm(page, "Redrive", "Redrove 2 dead letters, including 1 relative.");
    await until("order-1", ({ seq, state }) => seq > order.seq && state === "dead");
  });

  await t.test("a redrive of all letters asks about those with failure tasks", async () => {
    await page.goto(`${home}#/queue?stream=BILLING&tab=dead`);
    await press(page, "Redrive all");
    await press(dialog, "Redrive");
    await sees(dialog, "How should 2 workflows continue?");
    await dialog.getByLabel("Restart").check();
    await confirm(page, "Redrive", "Redrove 2 dead letters.");
  });
  await close();
}
