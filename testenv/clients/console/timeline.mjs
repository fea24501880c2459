// Inspects and repairs a workflow on the page of its job. The test plays the library.
import assert from "node:assert/strict";

import { confirm, inspectBoth, markup, open, options, press, sees } from "./page.mjs";

/** @type {(head: object, value: unknown) => string} */
const entry = (head, value) => `${JSON.stringify(head)}\t${JSON.stringify(value)}`;

/**
 * @param {import("node:test").TestContext} t
 * @param {import("playwright-core").Browser} browser
 */
export async function timeline(t, browser) {
  const { page, js, jsm, nc, addQueue, close } = await open(t, browser, "WORKFLOWS");
  const home = page.url();
  /** @type {(at: number, entries: string[], reply: string) => Promise<void>} */
  async function run(at, entries, reply) {
    const job = await nc.request("$JS.API.CONSUMER.MSG.NEXT.TRIPS.workers", '{"batch":1,"holdfast_workflows":true}',
      { noMux: true, timeout: 30_000 });
    const append = [`+JOURNAL ${JSON.stringify({ at, count: entries.length })}`, ...entries, reply].join("\n");
    assert.equal((await nc.request(job.reply ?? "", append, options({}))).string(), "");
  }
  await addQueue("TRIPS", "--ack-wait", "1h");
  await js.publish("trips.book", '{"city":"Lisbon"}', options({ "X-Holdfast-Failure-Task": "true" }));
  const waits = [{ name: "decision", signals: ["approve"], topics: ["chat"] }, { name: "hotel", timeout: 7_200_000, retry: true }];
  await run(0, [
    entry({ kind: "step", name: "quote", state: "done" }, "the first value"),
    ...Array.from({ length: 50 }, (_, i) => entry({ kind: "step", name: "flight", state: "retrying", tries: i + 1 }, { message: "busy" })),
    entry({ kind: "step", name: "flight", state: "done", tries: 51, took: 1200 }, { seat: markup }),
    entry({ kind: "step", name: "hotel", state: "retrying", tries: 3 }, { type: "Error", message: markup }),
    entry({ kind: "quarantined", name: "decision", topic: "chat", error: "not JSON" }, btoa("yes")),
  ], `+AWAIT ${JSON.stringify({ suspend: true, waits })}`);
  const [events, pending, dialog] = [page.getByLabel("Timeline"), page.getByLabel("Waits and messages"), page.getByRole("dialog")];

  await t.test("the newest steps and all waits are shown, and earlier steps in pages", async () => {
    await page.goto(`${home}#/job?stream=TRIPS&seq=1`);
    for (const text of ["Entries 5–54 of 54", "Done at try 51", "Earlier error: busy", `Error: ${markup}`]) await sees(events, text);
    await press(events, "Unfold flight");
    for (const text of ["took 1.2s", JSON.stringify({ seat: markup })]) await sees(events, text);
    for (const text of ["the signal approve or a message on chat", "the next try of hotel"]) await sees(pending, text);
    await sees(page.getByLabel("Details"), /^hotel: 3 failed$/);
    assert.equal(await page.getByLabel("Details").getByText("Attempts").count(), 0);
    const box = await page.getByLabel("Arguments").getByText("Lisbon").boundingBox();
    assert.ok(box && box.y < 400, "the arguments are on the first screen");
    await inspectBoth(page, "timeline");
    await press(events, "Previous");
    await sees(events, "the first value");
    await press(events, "Next");
  });

  await t.test("a quarantined message is corrected and sent again", async () => {
    await press(events, "Send again");
    assert.equal(await dialog.getByRole("textbox").inputValue(), "yes");
    await press(dialog, "Send");
    await sees(dialog, "The value is not JSON");
    await dialog.getByRole("textbox").fill('"yes"');
    await confirm(page, "Send", "Sent it.");
    await sees(pending, "1 unread message on chat");
  });

  await t.test("only a step that the job has is forgotten", async () => {
    await press(page, "Repeat a step");
    await dialog.getByRole("textbox").fill("quota");
    await press(dialog, "Repeat");
    await sees(dialog, 'has no step "quota"');
    await dialog.getByRole("textbox").fill("quote");
    await confirm(page, "Repeat", "The step runs again.");
    await sees(events, "Forget quote");
  });

  await t.test("a dead job and its failure job link to each other, and a redrive needs a choice", async () => {
    await run(55, [], "+TERM no rooms");
    await press(page.getByLabel("Details"), "job 2", "link");
    await press(page.getByLabel("Details"), "job 1", "link");
    await press(page, "Redrive");
    await sees(dialog, "may undo the saved steps");
    assert.equal(await dialog.locator("input[type=radio]:invalid").count(), 2);
    await page.goto(`${home}#/queue?stream=TRIPS&tab=dead`);
    await sees(page, "Dead letter 1");
    assert.equal(await page.locator(".messages .facts").getByText("Attempts").count(), 0);
    await press(page, "#1", "link");
    await jsm.streams.purge("TRIPS_HISTORY"); // dead letters outlive records
    await page.reload();
    await sees(events, "Done at try 51");
    for (const text of ["Terminated by its worker: no rooms", "job 2"]) await sees(page, text);
    await press(events, "Repeat flight");
    await dialog.getByLabel("Continue").check();
    await inspectBoth(page, "timeline-redrive");
    await confirm(page, "Redrive", "The new job is 3.");
    await page.waitForURL(/seq=3/);
    await sees(events, "Forget flight");
  });

  await t.test("a Celery retry counts the failure that it has inherited", async () => {
    await addQueue("CELERY", "--max-deliver", "5", "--ack-wait", "1h");
    const publish = () => js.publish("celery.add", "{}", options({ "X-Holdfast-Alias": "task-1" }));
    await publish();
    const first = await nc.request("$JS.API.CONSUMER.MSG.NEXT.CELERY.workers", '{"batch":1}', { noMux: true, timeout: 30_000 });
    await publish();
    await nc.request(first.reply ?? "", "+ACK no stock", options({ "X-Holdfast-Outcome": "replaced" }));
    await page.goto(`${home}#/job?stream=CELERY&seq=1`);
    await sees(page.getByLabel("Details"), /^1 of 5$/);
    await page.goto(`${home}#/job?stream=CELERY&seq=2`);
    await sees(page.getByLabel("Details"), "0 of 5, after at least 1 earlier failure");
  });
  await close();
}
