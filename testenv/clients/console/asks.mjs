// Lists and answers the asks of workflows. The test plays the library.
import assert from "node:assert/strict";

import { confirm, inspectBoth, markup, open, options, press, sees } from "./page.mjs";

/**
 * @param {import("node:test").TestContext} t
 * @param {import("playwright-core").Browser} browser
 */
export async function asks(t, browser) {
  const { page, js, nc, addQueue, close } = await open(t, browser, "WORKFLOWS");
  const home = page.url();
  await addQueue("INVOICES", "--ack-wait", "1h");
  const idOf = (/** @type {number} */ seq) => `${seq}-AAAAAAAAAAAAAAAA`;
  for (const seq of [1, 2, 3]) {
    await js.publish("invoices.pay", "{}");
    const job = await nc.request("$JS.API.CONSUMER.MSG.NEXT.INVOICES.workers", '{"batch":1,"holdfast_workflows":true}',
      { noMux: true, timeout: 30_000 });
    const ask = idOf(seq);
    const reply = [
      `+JOURNAL ${JSON.stringify({ at: 0, count: 1, asks: [{ id: ask, state: "open" }] })}`,
      `${JSON.stringify({ kind: "ask", name: "approve", state: "waiting", ask })}\t${JSON.stringify({ payee: markup })}`,
      `+AWAIT ${JSON.stringify({ suspend: true, waits: [{ name: "approve", ask }] })}`,
    ].join("\n");
    assert.equal((await nc.request(job.reply ?? "", reply, options({}))).string(), "");
  }
  const dialog = page.getByRole("dialog");
  /** @type {(scope: import("playwright-core").Locator, seq: number) => Promise<void>} */
  async function fillAnswer(scope, seq) {
    await press(scope, `Answer approve of job ${seq}`);
    await dialog.getByRole("textbox").fill("true");
  }

  await t.test("an ask is answered on the page of its job", async () => {
    await page.goto(`${home}#/job?stream=INVOICES&seq=1`);
    await fillAnswer(page.getByLabel("Waits and messages"), 1);
    await confirm(page, "Answer", "The answer is stored, and no worker has checked it yet.");
  });

  await t.test("the tab lists the open asks, and a second or late answer is told so", async () => {
    await page.goto(`${home}#/queue?stream=INVOICES&tab=asks`);
    const list = page.getByRole("list", { name: "Asks" });
    await sees(list, "pay #3");
    await inspectBoth(page, "asks");
    for (const [seq, verb, request, text] of /** @type {const} */ ([
      [2, "SIGNAL", { ask: idOf(2) }, "has an answer already"], [3, "CANCEL", { seq: 3 }, "is closed"],
    ])) {
      await fillAnswer(list, seq);
      await nc.request(`$JS.API.JOB.${verb}.INVOICES`, JSON.stringify(request), options({}));
      await press(dialog, "Answer");
      await sees(dialog, text);
      await page.keyboard.press("Escape");
    }
    await sees(page.getByLabel("Messages"), "No ask is open");
  });
  await close();
}
