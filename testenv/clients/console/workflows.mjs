// Follows a workflow in the console, from its fan-out through a failure and an approval to its end.
import assert from "node:assert/strict";

import { confirm, inspect, inspectBoth, markup, open, options, press, sees } from "./page.mjs";

/**
 * @param {import("node:test").TestContext} t
 * @param {import("playwright-core").Browser} browser
 */
export async function workflows(t, browser) {
  const { page, js, jsm, nc, addQueue, close } = await open(t, browser, "WORKFLOWS");
  const home = page.url();
  const encode = "<i>encode</i>&x=#17";
  await addQueue("VIDEO", "--subjects", "video.>", "--ack-wait", "1h");
  const workers = await js.consumers.get("VIDEO", "workers");
  const next = async () => (await workers.next()) ?? assert.fail("no job");
  /** @type {(id: string, fields: Record<string, string>) => Promise<number>} */
  async function publish(id, fields) {
    const named = Object.entries({ Id: id, Tenant: "acme", ...fields }).map(([field, value]) => [`Holdfast-${field}`, value]);
    return (await js.publish("video.step", "{}", options(Object.fromEntries(named)))).seq;
  }
  await publish("download", { Batch: "source" });
  for (const size of ["480p", "720p", markup]) await publish(size, { Batch: encode, After: "source" });
  const approval = await publish("approval", { Batch: "review", Delay: "forever" });
  const last = await publish("publish", { After: `${encode},review` });
  await (await next()).ackAck();
  await (await next()).ackAck();
  const [failing, running] = [await next(), await next()];

  const graph = page.getByLabel("Dependencies");
  const node = (/** @type {string} */ id) => graph.locator(".box-row").filter({ has: page.getByText(id, { exact: true }) });

  await t.test("a waiting job leads to its batch and the graph", async () => {
    await page.reload();
    await press(page, "1 waiting in VIDEO", "link");
    await press(page.locator(".messages > li").filter({ hasText: `#${last}` }), encode, "link");
    await sees(page, "1 of 3 done");
    for (const [id, state] of [["download", "done"], [markup, "running"], ["approval", "delayed"], ["publish", "waiting"]]) {
      await sees(node(id), state);
    }
    const arrows = await graph.locator("path").evaluateAll((all) => all.map((path) => path.getBoundingClientRect().width));
    assert.deepEqual([arrows.length, arrows.filter((width) => width > 240).length], [4, 1]); // one passes a layer, in two parts
    await sees(page.getByLabel("Jobs", { exact: true }), "480p");
    await inspectBoth(page, "batch");
  });

  await t.test("a job is finished with a result", async () => {
    await press(graph, "approval", "link");
    await press(page, "Finish");
    await page.getByLabel("Result").fill("approved ✓");
    await confirm(page, "Finish", "Finished 1 job.");
    const info = await nc.request("$JS.API.JOB.INFO.VIDEO", JSON.stringify({ seq: approval }));
    assert.equal(Buffer.from(JSON.parse(info.string()).result, "base64").toString(), "approved ✓");
  });

  await t.test("a failed workflow is found by name and resumed", async () => {
    failing.term("codec missing");
    await running.ackAck();
    while ((await jsm.streams.info("VIDEO")).state.messages > 0); // until both dead jobs have their letters
    await page.goto(`${home}#/queue?stream=VIDEO&tenant=acme`);
    await page.getByLabel("Batch", { exact: true }).fill(encode);
    await page.keyboard.press("Enter");
    await sees(node("publish"), "not run");
    await inspectBoth(page, "batch-failed");
    await press(page, "Redrive dead jobs");
    await confirm(page, "Redrive", "Redrove 2 dead letters.");
    await sees(node("publish"), "waiting");
    assert.equal(await node("720p").count(), 1);
    await press(graph, "publish", "link");
    await page.getByLabel("Details").getByRole("link", { name: "review" }).waitFor();
    await inspectBoth(page, "job-waiting");
  });

  await t.test("a large batch is drawn in part with its dead job, redriven and cancelled", async () => {
    await Promise.all(Array.from({ length: 199 }, (_, i) => publish(`frame-${i}`, { Batch: "frames", Delay: "1h" })));
    await (await next()).ackAck(); // the redriven job
    await (await next()).ackAck(); // its dependent
    await publish("last-frame", { Batch: "frames" });
    (await next()).term("corrupt");
    await page.goto(`${home}#/batch?stream=VIDEO&batch=frames`);
    await sees(page, "Search with its tenant");
    await page.goto(`${page.url()}&tenant=acme`);
    await sees(graph, "the first jobs of each");
    assert.equal(await graph.locator(".box-row").count(), 6);
    await sees(node("last-frame"), "dead");
    await inspect(page, "batch-large");
    await press(page, "Redrive dead jobs");
    await confirm(page, "Redrive", "Redrove 1 dead letter.");
    await press(page, "Cancel batch");
    await confirm(page, "Cancel batch", "Cancelled the batch.");
    await sees(page, "200 dead or cancelled");
  });
  await close();
}
