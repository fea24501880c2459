// Searches and changes the lists of queues that have no worker.
import assert from "node:assert/strict";

import { confirm, inspect, inspectBoth, open, options, press, sees, times } from "./page.mjs";

/**
 * @param {import("node:test").TestContext} t
 * @param {import("playwright-core").Browser} browser
 */
export async function lists(t, browser) {
  const { page, nc, js, addQueue, close } = await open(t, browser, "BILLING");
  const [home, dialog] = [page.url(), page.getByRole("dialog")];
  const call = (/** @type {string} */ subject, /** @type {object} */ body) => nc.request(`$JS.API.JOB.${subject}`, JSON.stringify(body), options({}));
  /** @type {(label: string, text: string) => Promise<void>} */
  async function search(label, text) {
    await page.getByLabel(label, { exact: true }).fill(text);
    await page.keyboard.press("Enter");
  }

  await t.test("an error is found as the list shows it", async () => {
    await addQueue("ERRORS", "--retry-base", "1h", "--ack-wait", "1h");
    for (const reply of ["-NAK RuntimeError: HTTP 503", "+TERM no rooms"]) {
      await js.publish("errors.a", "{}");
      const job = await nc.request("$JS.API.CONSUMER.MSG.NEXT.ERRORS.workers", "1", { noMux: true, timeout: 30_000 });
      await nc.request(job.reply ?? "", reply, options({}));
    }
    await page.goto(`${home}#/queue?stream=ERRORS`);
    await search("Text in arguments or errors", "Failed: RuntimeError: HTTP 503");
    await sees(page.getByLabel("In the queue"), "#1");
    await search("Text in arguments or errors", "Terminated by its worker: no rooms");
    for (const list of ["In the history", "In the dead letters"]) await sees(page.getByLabel(list), "#2");
    await page.goto(`${home}#/queue?stream=ERRORS&tab=dead&error=Terminated+by+its+worker`);
    await sees(page, "#2");
    await addQueue("FORGETFUL", "--no-history");
    await page.goto(`${home}#/queue?stream=FORGETFUL&text=503`);
    await sees(page, "keeps no history, so it stores no errors");
  });

  await t.test("schedules are listed, found and cancelled by tenant and name", async () => {
    await addQueue("REPORTS", "--schedules");
    const nameOf = (/** @type {number} */ i) => `report-${String(i).padStart(2, "0")}`;
    const fields = {
      pattern: "0 0,5,10,15,20,25,30,35,40,45,50,55 8 1,2,3,4,5,6 1 *", time_zone: "America/Argentina/Buenos_Aires",
      subject: "reports.send_monthly_statement", headers: { "Holdfast-Tenant": "acme" },
    };
    await times(45, (i) => call("SCHEDULE.REPORTS", { name: nameOf(i), ...fields }));
    await page.goto(`${home}#/queue?stream=REPORTS&tab=schedules`);
    await press(page, "Pause report-02 of the tenant acme");
    await confirm(page, "Pause", "Paused the schedule.");
    const rows = page.getByRole("table", { name: "Schedules" }).locator("tbody tr");
    await sees(rows.nth(2), "paused");
    const word = await rows.nth(2).getByText("acme", { exact: true }).boundingBox();
    assert.ok((word?.height ?? Infinity) < 30, "a short word is broken");
    await press(page, "Next");
    await sees(rows.first(), "report-20");
    await search("Name", "REPORT-03");
    await sees(rows.first(), "report-03");
    await inspectBoth(page, "schedules-by-name");
    await page.setViewportSize({ width: 980, height: 760 });
    await inspect(page, "schedules-narrow");
    await press(page, "Cancel schedule report-03 of the tenant acme");
    await sees(dialog, "Cancel the schedule report-03 of the tenant acme?");
    await call("SCHEDULE.REPORTS", { name: nameOf(3), action: "pause" });
    await confirm(page, "Cancel schedule", "Cancelled 1 schedule.");
    await sees(page, "No schedules match");
    await page.goto(`${home}#/queue?stream=REPORTS&text=report-02`);
    await sees(page.getByLabel("In the schedules"), "paused");
  });

  await t.test("the jobs of a paused tenant are explained, and found after a search of the tenants", async () => {
    await addQueue("SHARED");
    await js.publish("shared.a", "{}", options({ "Holdfast-Tenant": "Zeta-Corp" }));
    await call("CONFIGURE.SHARED", { tenants: { "Zeta-Corp": { paused: true } } });
    await page.goto(`${home}#/queue?stream=SHARED&tab=tenants&tenant=zeta`);
    await sees(page, "The ready jobs belong to a paused tenant");
    await sees(page, "Zeta-Corp");
    await press(page, /^Jobs/);
    await sees(page, "Its tenant is paused");
  });

  await t.test("a job whose reply was lost counts as added", async () => {
    await press(page, "Add job");
    await dialog.getByLabel("Task").fill("b");
    await page.route(/api\/add/, (route) => route.fetch().then(() => route.abort()), { times: 1 });
    await press(dialog, "Add job");
    await sees(dialog, "No reply from the node");
    await confirm(page, "Add job", "Added job 2.");
  });

  await t.test("a list that has failed loads again", async () => {
    await page.route(/api\/records/, (route) => route.abort());
    await press(page, /^History/);
    await sees(page, "Cannot reach the node");
    await page.unrouteAll();
    await sees(page, "No job has ended yet");
  });

  await t.test("the groups that a node leads are no count", async () => {
    await press(page, "Cluster", "link");
    await sees(page.locator("[data-label=Leads]"), /^groups? 0/);
    await inspect(page, "cluster-leads");
  });
  await close();
}
