// Shows labels as text, and finds and cancels jobs by them.
import assert from "node:assert/strict";

import { confirm, inspectBoth, markup, options, press, sees } from "./page.mjs";

/**
 * @param {import("node:test").TestContext} t
 * @param {import("./defaults.mjs").Cluster} cluster
 */
export async function labels(t, { page, nc, js, addQueue, call, visit }) {
  await t.test("a label stays text, and leads to the other jobs that have it", async () => {
    await addQueue("CRAWLS");
    const site = `site=${markup}`;
    for (const value of [markup, "other", markup, markup, "other"]) {
      await js.publish("crawls.fetch", "{}", options({ "Holdfast-Labels": JSON.stringify({ site: value }) }));
    }
    for (let i = 0; i < 2; i++) {
      const job = await nc.request("$JS.API.CONSUMER.MSG.NEXT.CRAWLS.workers", "1", { noMux: true, timeout: 30_000 });
      await nc.request(job.reply ?? "", "+TERM", options({}));
    }
    await visit("job?stream=CRAWLS&seq=3");
    await press(page, site, "link");
    await press(page, /^Dead letters/);
    await page.getByRole("search").getByLabel("Label").fill(site);
    await press(page, "Find");
    await sees(page, "Redrive 1 found");
    await inspectBoth(page, "labels");

    await visit(`queue?${new URLSearchParams({ stream: "CRAWLS", label: site })}`);
    await press(page, "Cancel all");
    for (const text of [site, "in all tenants"]) await sees(page.getByRole("dialog"), text);
    await sees(page.getByRole("dialog"), "Cancel 2 jobs");
    await js.publish("crawls.fetch", "{}", options({ "Holdfast-Labels": JSON.stringify({ site: markup }) }));
    await confirm(page, "Cancel 2 jobs", "Cancelled 2 jobs. Also cancelled 1 job that got the label meanwhile.");
    assert.deepEqual((await call("JOB.LIST.CRAWLS", { view: "counts" })).counts, { ready: 1 });
  });
}
