// The questions of an on-call engineer.
import assert from "node:assert/strict";

import { liftHolds } from "./holds.mjs";
import { pauseValue } from "./limits.mjs";
import { confirm, inspectBoth, markup, open, options, questions, sees, times } from "./page.mjs";
import { pauseTenant } from "./tenants.mjs";

/** @import { JsMsg } from "@nats-io/jetstream" */

const size = process.env.SOAK ? { queues: 50, backlog: 1_000_000, dead: 3000 } : { queues: 2, backlog: 1500, dead: 60 };

/** The errors of six dead letters in a row. */
const errors = ["550 no mailbox user#", "550 no mailbox user#", "550 no mailbox user#", "template # missing", "template # missing", markup];

/**
 * Fills the queue EMAILS with jobs in every state, and returns their sequences.
 * @param {Awaited<ReturnType<typeof open>>} session
 */
async function fill({ nc, js, jsm, addQueue }) {
  await addQueue("EMAILS", "--subjects", "emails.>", "--schedules", "--max-deliver", "2", "--retry-base", "0s", "--ack-wait", "1h");
  await addQueue("CRON", "--subjects", "cron.>", "--schedules");
  for (let i = 2; i < size.queues; i++) await addQueue(`QUEUE_${i}`, "--subjects", `queue${i}.>`);
  await jsm.streams.add({ name: "results", subjects: ["results.>"] });
  await times(61, (i) => js.publish(`results.${i}`, "{}"));
  const workers = await js.consumers.get("EMAILS", "workers");
  /** @type {(fields: Record<string, string>, subject?: string) => Promise<number>} */
  const publish = async (fields, subject = "emails.send") =>
    (await js.publish(subject, '{"to":"ada@example.com","template":"receipt"}', options(fields))).seq;
  /** @type {(job: JsMsg, body: string, fields?: Record<string, string>) => Promise<void>} */
  const reply = async (job, body, fields = {}) =>
    assert.equal((await nc.request(Reflect.get(job, "reply"), body, options(fields))).string(), "");
  const next = async () => (await workers.next()) ?? assert.fail("no job");

  await times(size.dead, (i) => publish({ "Holdfast-Tenant": i % 2 ? "acme" : "globex", "Nats-Msg-Id": `bounce-${i}` }));
  /** @type {JsMsg[]} */
  const doomed = [];
  for await (const job of await workers.fetch({ max_messages: size.dead })) doomed.push(job);
  await times(size.dead, (i) => reply(doomed[i], `+TERM ${errors[(doomed[i].seq - 1) % errors.length].replace("#", String(i))}`));

  const done = await publish({ "Holdfast-Id": markup, "Holdfast-Tenant": "acme" });
  await reply(await next(), "-NAK smtp timeout");
  await reply(await next(), `+ACK sent ${markup}`);
  const failed = await publish({ "Holdfast-Id": "invoice-9" });
  await reply(await next(), "-NAK connection refused");
  await reply(await next(), "-NAK smtp timeout");
  const running = await publish({ "Holdfast-Key": "order-17", "Holdfast-Tenant": "initech" });
  await reply(await next(), "+WPI", { "Holdfast-Progress": `page 3 of 8 ${markup}` });
  const retrying = await publish({});
  await reply(await next(), '-NAK {"delay":3600000000000}', { "Holdfast-Error": "421 try again later" });

  await times(size.backlog, (i) => publish({ "Holdfast-Tenant": `tenant-${i % 5}` }));
  const blocked = await publish({ "Holdfast-Key": "order-17", "Holdfast-Tenant": "initech", "Nats-Msg-Id": "order-5070" });
  const delayed = [await publish({ "Holdfast-Delay": "72h" }), await publish({ "Holdfast-Delay": "2h" })];
  const schedule = { "Nats-Schedule": "0 0 8 1 1 *", "Nats-Schedule-Time-Zone": "Asia/Tokyo" };
  await publish({ ...schedule, "Nats-Schedule-Target": "emails.greeting" }, "emails.schedules.new-year");
  await publish({ "Nats-Schedule": "@every 1s", "Nats-Schedule-Target": "cron.tick", "Holdfast-Unique": "t" }, "cron.schedules.tick");
  return { done, failed, running, retrying, blocked, delayed };
}

/**
 * @param {import("node:test").TestContext} t
 * @param {import("playwright-core").Browser} browser
 */
export async function onCall(t, browser) {
  const session = await open(t, browser, "ONCALL");
  const { page, jsm } = session;
  const jobs = await fill(session);
  const home = page.url();
  const stored = async (/** @type {string} */ stream) => (await jsm.streams.info(stream)).state.messages;
  const rows = page.locator(".messages > li");
  const row = (/** @type {number} */ seq) => rows.filter({ has: page.getByText(`#${seq}`, { exact: true }) });
  const timeline = page.getByLabel("Timeline");
  const { ask, click, accept, search, link, button } = questions(t, page);

  await ask("why did this job fail?", async () => {
    await click(link(/ dead in EMAILS$/));
    await sees(rows.first(), "Failed: smtp timeout");
    await sees(page.getByLabel("Reasons"), "550 no mailbox *");
    assert.equal(await page.locator(".reason").count(), 4);
    await inspectBoth(page, "reasons");
    for (const text of [`Dead letter ${size.dead + 1}`, "Attempts 2"]) await sees(row(jobs.failed), text);
    await click(link(`#${jobs.failed}`));
    await sees(page.getByLabel("Details"), "2 of 2");
    await sees(timeline, "Attempt 1 failed");
    await sees(timeline, "connection refused");
    await button("Redrive").waitFor();
    await inspectBoth(page, "job-dead");
    await click(button("Redrive"));
    await sees(page.getByRole("dialog"), `This is the dead letter of job ${jobs.failed}.`);
    await page.keyboard.press("Escape");
  });

  await ask("why does this job wait for a retry?", async () => {
    await click(link("3 delayed in EMAILS"));
    await sees(row(jobs.retrying), "421 try again later");
    await sees(row(jobs.retrying), /Retries in (\d+m|1h)/);
    await sees(row(jobs.delayed[0]), /Due in (2d 23h|3d)/);
    await inspectBoth(page, "delayed");
  });

  await ask("what is being retried?", async () => {
    await click(link("EMAILS"));
    await click(button("Retrying"));
    await sees(row(jobs.retrying), "421 try again later");
    assert.equal(await rows.count(), 1);
    await inspectBoth(page, "retrying");
  });

  await ask("what is running, and on which worker?", async () => {
    await click(link("1 running in EMAILS"));
    await sees(row(jobs.running), "mailer-1");
    assert.equal(await rows.count(), 1);
  });

  await ask("which job holds this job's key?", async () => {
    await click(link("1 blocked in EMAILS"));
    await click(row(jobs.blocked).getByRole("link", { name: `job ${jobs.running}` }));
    await sees(timeline, `page 3 of 8 ${markup}`);
    await page.reload();
    await sees(timeline, "On mailer-1");
    await inspectBoth(page, "job-running");
  });

  await ask("what happened to the job with this ID?", async () => {
    await click(link("EMAILS"));
    await search("Sequence or ID", markup);
    await click(page.getByLabel("In the history").getByRole("link", { name: `#${jobs.done}` }));
    await sees(timeline, "smtp timeout");
    assert.equal(await timeline.locator("pre").textContent(), `sent ${markup}`);
    await inspectBoth(page, "job-done");
  });

  await ask("where is the job with this message ID or sequence?", async () => {
    await click(link("EMAILS"));
    await search("Sequence or ID", "order-5070");
    await sees(row(jobs.blocked), "blocked");
    await search("Sequence or ID", "6");
    await page.reload();
    await sees(page.getByLabel("In the dead letters"), "bounce-5");
    await sees(page.getByLabel("In the queue"), "No jobs match");
    await inspectBoth(page, "found");
    await page.goto(`${home}#/job?stream=EMAILS&seq=9999999`);
    await sees(page, "The queue's last sequence is");
  });

  await ask("which jobs have this tenant or key?", async () => {
    await click(link("EMAILS"));
    await search("Tenant", "initech");
    await sees(row(jobs.blocked), "order-17");
    assert.equal(await rows.count(), 2);
    await click(row(jobs.blocked).getByRole("link", { name: "order-17" }));
    await page.waitForURL(/key=order-17/);
    // The page of the first search has the same rows, and stays until the second has loaded.
    const key = page.getByLabel("Key", { exact: true });
    for (const deadline = Date.now() + 30_000; await key.inputValue() === "" && Date.now() < deadline;) await page.waitForTimeout(10);
    assert.equal(await key.inputValue(), "order-17");
    await sees(row(jobs.running), "running");
  });

  await ask("which schedules exist, and when do they fire?", async () => {
    await click(link("EMAILS"));
    await click(button("Schedules"));
    const schedule = page.getByRole("table", { name: "Schedules" });
    for (const text of ["0 0 8 1 1 *", "Asia/Tokyo", "emails.greeting", /^1 Jan \d+, 08:00$/]) await sees(schedule, text);
    await inspectBoth(page, "schedules");
    await page.goto(`${home}#/queue?stream=CRON&tab=schedules`);
    await schedule.locator('[data-label="Last firing"] time').waitFor();
  });

  await ask("how long has the oldest ready job waited?", async () => {
    await sees(page.getByRole("row").filter({ hasText: "EMAILS" }).locator('[data-label="Oldest ready"]'), /[1-9].*[sm]/);
    await sees(page.getByRole("figure").filter({ hasText: "Oldest ready job" }), /^[1-9].*[sm]$/);
    await sees(page, `${size.queues} queues`); // without their history and dead-letter streams
    await inspectBoth(page, "overview");
  });

  await ask("how many jobs are there, without schedules and other streams?", async () => {
    const depth = (/** @type {string} */ stream) => page.getByRole("row").filter({ hasText: stream }).locator("[data-label=Depth]");
    await sees(page, `${size.queues} queues and 1 other stream`);
    await page.getByRole("figure").filter({ hasText: "Depth" }).getByText((size.backlog + 6).toLocaleString("en"), { exact: true }).waitFor();
    await sees(depth("CRON"), /^1$/);
    await click(link("CRON"));
    await button("Jobs 1").waitFor();
    await sees(rows.first(), "cron.tick");
    assert.equal(await rows.count(), 1);
    await click(button("Purge all"));
    await sees(page.getByRole("dialog"), "This leaves 1 schedule.");
    await page.keyboard.press("Escape");
  });

  await ask("run these jobs now", async () => {
    await click(link("3 delayed in EMAILS"));
    for (const seq of [jobs.retrying, jobs.delayed[0]]) await page.getByLabel(`Select job ${seq}`).check();
    await click(button("Run now 2 selected"));
    await accept("Run now", "Made 2 jobs due.");
    await row(jobs.retrying).waitFor({ state: "detached" });
    assert.equal(await rows.count(), 1);
  });

  await ask("cancel these jobs", async () => {
    await click(link("1 delayed in EMAILS"));
    await page.getByLabel("Select the page").check();
    await click(button("Cancel 1 selected"));
    await accept("Cancel job", "Cancelled 1 job.");
  });

  await ask("which jobs have ended?", async () => {
    await click(link("EMAILS"));
    await click(button(/^History/));
    await sees(rows.nth(0), `#${jobs.delayed[1]}`);
    await sees(rows.nth(1), `#${jobs.failed}`);
    await inspectBoth(page, "history");
    await click(button("Done"));
    await row(jobs.failed).waitFor({ state: "detached" });
    await sees(rows.first(), `sent ${markup}`.slice(0, 40));
  });

  await ask("retry the dead letters with this error", async () => {
    await click(link(/ dead in EMAILS$/));
    await click(button(/^Redrive [\d,]+: template \* missing$/));
    await accept("Redrive", `Redrove ${(size.dead / 3).toLocaleString("en")} dead letters.`);
    assert.equal(await stored("EMAILS_DEAD"), (size.dead * 2) / 3 + 1);
    await page.getByLabel("Reasons").getByText("template * missing").waitFor({ state: "detached" });
  });

  await ask("retry these three", async () => {
    await click(link(/ dead in EMAILS$/));
    const original = await rows.first().getByRole("link", { name: /^#/ }).getAttribute("href");
    for (const i of [0, 1, 2]) await rows.nth(i).getByRole("checkbox").check();
    await click(button("Redrive 3 selected"));
    await accept("Redrive", "Redrove 3 dead letters. The new jobs are between");
    assert.equal(await stored("EMAILS_DEAD"), (size.dead * 2) / 3 - 2);
    await page.goto(new URL(original ?? "", page.url()).href);
    await sees(page, /It was redriven as job \d+\./);
    assert.equal(await button("Run again").count(), 0);
  });

  await ask("run this finished job again", async () => {
    await click(link(/ done in EMAILS$/));
    await click(button(`Run again record ${jobs.done}`));
    await accept("Run again", "Added job");
    const again = await jsm.streams.getMessage("EMAILS", { last_by_subj: "emails.send" });
    assert.deepEqual([again?.json(), again?.header.get("Holdfast-Tenant")], [{ to: "ada@example.com", template: "receipt" }, "acme"]);
    assert.match(again?.header.get("Nats-Msg-Id") ?? "", /^console-/);
  });

  await t.test("a long search shows its progress, stops and continues", async () => {
    const { last_seq: last } = (await jsm.streams.info("EMAILS_HISTORY")).state;
    // The first reply ends early, and the second never arrives.
    const replies = [{ messages: [], partial: true, next: String(Math.floor(last / 2)) }];
    await page.route(/api\/records/, (route) => replies.length > 0 && route.fulfill({ json: replies.pop() }));
    await page.goto(`${home}#/queue?stream=EMAILS&tab=history&tenant=globex`);
    await sees(page, /^Searching: 5\d%/);
    await inspectBoth(page, "searching");
    await button("Stop").click();
    await page.unrouteAll({ behavior: "ignoreErrors" });
    await button("Search further").click();
    await sees(rows.first(), "globex");
  });

  await t.test("delete one tenant's dead letters", async () => {
    await page.goto(`${home}#/queue?stream=EMAILS&tab=dead&tenant=acme`);
    const n = Number((await button(/^Delete [\d,]+ found$/).textContent())?.replace(/\D/g, ""));
    await button(/^Delete [\d,]+ found$/).click();
    await confirm(page, "Delete", "Deleted");
    await sees(page, "No dead letters match");
    assert.ok(n >= size.dead / 3 - 2 && n <= size.dead / 3);
    assert.equal(await stored("EMAILS_DEAD"), (size.dead * 2) / 3 - 2 - n);
  });

  await t.test("see and lift holds", () => liftHolds(session));
  await t.test("see and pause tenants", () => pauseTenant(session));
  await t.test("see limits, and pause a value", () => pauseValue(session));
  await session.close();
}
