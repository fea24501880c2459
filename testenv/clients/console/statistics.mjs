// The on-call questions that a queue's statistics and its list of workers answer.
import assert from "node:assert/strict";

import { inspectBoth, markup, open, options, questions, sees } from "./page.mjs";

const [good, bad] = ["thumbnail", "<i>resize</i>"];

/**
 * @param {import("node:test").TestContext} t
 * @param {import("playwright-core").Browser} browser
 */
export async function statistics(t, browser) {
  const { page, nc, js, jsm, addQueue, close } = await open(t, browser, "STATISTICS");
  const { ask, click, accept, link, button } = questions(t, page);
  const pull = () => nc.request("$JS.API.CONSUMER.MSG.NEXT.IMAGES.workers", JSON.stringify({ batch: 1, holdfast_worker: markup }),
    { noMux: true, timeout: 30_000 }); // a delivery has the job's subject
  /** @type {(task: string, reply: string) => Promise<void>} */
  async function run(task, reply) {
    await js.publish(`images.${task}`, "{}");
    await nc.request((await pull()).reply ?? "", reply, options({}));
  }
  await addQueue("IMAGES", "--subjects", "images.>", "--ack-wait", "1h"); // one job runs until the last question
  await addQueue("REPORTS", "--subjects", "reports.>");
  for (const reply of ["+ACK", "+ACK", "+ACK"]) await run(good, reply);
  for (const reply of ["+ACK", "+TERM corrupt", "+TERM corrupt", "+TERM corrupt"]) await run(bad, reply);
  const running = await js.publish(`images.${bad}`, "{}");
  await pull();
  await js.publish("reports.daily", "{}");
  nc.publish("reports.<i>x</i>", "{}", options({ "Holdfast-Priority": "10" }));
  const task = (/** @type {string} */ name) => page.getByRole("table", { name: "Tasks" }).getByRole("row").filter({ hasText: name });

  await ask("which task fails?", async () => {
    await link("1 rejected publish").waitFor();
    await inspectBoth(page, "marks");
    await click(link("3 failed attempts"));
    await sees(task(bad), "75% of attempts fail");
    assert.equal(await task(good).locator("[data-label=Done]").textContent(), "3");
    assert.match(await task(good).locator('[data-label="Last run p95"]').textContent() ?? "", /\dm?s$/);
    await click(link(bad));
    await sees(page.getByRole("figure").filter({ hasText: "Jobs, total" }), "1 done");
  });

  await ask("which task became slow?", async () => {
    // A queue of this age has no earlier runs to compare with.
    await page.route(/api\/tasks/, async (route) => {
      const json = await (await route.fetch()).json();
      Object.assign(json.tasks.at(-1), { slower: true, earlier_run: { count: 99, p50: 1e8, p95: 2e8, p99: 3e8 } });
      await route.fulfill({ json });
    });
    await click(link("IMAGES"));
    await click(button("Tasks"));
    await sees(task(good), "slower: p95 was 200ms");
    await inspectBoth(page, "tasks");
    await page.unrouteAll({ behavior: "ignoreErrors" });
  });

  await ask("which workers are connected, and what does each run?", async () => {
    await click(link("IMAGES"));
    await click(button("Workers"));
    const worker = page.getByRole("list", { name: "Workers" }).getByRole("listitem").filter({ hasText: markup });
    await sees(worker, `#${running.seq} ${bad}`);
    await inspectBoth(page, "workers");
  });

  await ask("which queue has no worker?", async () => {
    await click(link("no worker"));
    await sees(page.getByRole("heading"), "REPORTS");
    await sees(page, "No worker is connected");
  });

  await ask("why was a publish rejected?", async () => {
    await click(link("REPORTS"));
    await sees(page, /1 publish was rejected in the last hour.*reports\.<i>x<\/i>.*Holdfast-Priority/);
    await inspectBoth(page, "rejected");
  });

  await ask("what happened last night?", async () => {
    await click(button("24 hours"));
    await page.reload();
    await sees(page.getByRole("figure").filter({ hasText: "Jobs, total" }), "9 added");
    await sees(page.getByRole("figure").filter({ hasText: "Failures, total" }), "3 dead");
    await inspectBoth(page, "day");
  });

  await ask("add a job by hand", async () => {
    await click(link("REPORTS"));
    await click(button("Add job"));
    await page.getByLabel("Task", { exact: true }).fill("weekly");
    await page.getByRole("textbox", { name: "Payload" }).fill(markup);
    await sees(page, "This is not JSON");
    await page.getByText("Options").press("Enter");
    await page.getByLabel("Priority").selectOption("High");
    await page.getByLabel("Delay", { exact: true }).fill("soon");
    await page.keyboard.press("Enter");
    await sees(page.getByRole("alert"), "Holdfast-Delay");
    await inspectBoth(page, "add");
    await page.getByLabel("Delay", { exact: true }).fill("2h");
    await accept("Add job", "Added job 2.");
    await sees(page.locator(".messages"), /Due in (1h 59m|2h)/);
    const job = await jsm.streams.getMessage("REPORTS", { seq: 2 });
    assert.deepEqual([job?.subject, job?.string(), job?.header.get("Holdfast-Priority")], ["reports.weekly", markup, "7"]);
  });
  await close();
}
