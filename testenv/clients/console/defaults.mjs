// Presses the obvious buttons on a cluster whose leader changes. defaults_test.go starts three nodes, of which AGENCY is one,
// and the worker of the queue AGENCY.
import assert from "node:assert/strict";
import { test } from "node:test";
import { setTimeout as sleep } from "node:timers/promises";

import { chromium } from "playwright-core";

import { cancelAll } from "./cancel-all.mjs";
import { labels } from "./labels.mjs";
import { confirm, env, open, options, press, sees } from "./page.mjs";
import { redrives } from "./redrives.mjs";
import { findTenants } from "./tenants.mjs";

/**
 * @typedef {{ state?: string, seq?: number, seqs?: number[], error?: { code: number }, counts?: Record<string, number> }} Reply
 * @typedef {Awaited<ReturnType<typeof open>> & { call: (subject: string, body?: object) => Promise<Reply>,
 *   visit: (hash: string) => Promise<unknown>, changeLeader: () => Promise<unknown> }} Cluster
 */

test("the default choices, during leader changes", async (t) => {
  const browser = await chromium.launch({ executablePath: env("CHROMIUM") });
  t.after(() => browser.close());
  const session = await open(t, browser, "AGENCY");
  const { page, nc, addQueue } = session;
  const home = page.url();
  /** @type {Cluster["call"]} */
  async function call(subject, body) {
    for (; ; await sleep(20)) {
      const reply = JSON.parse((await nc.request(`$JS.API.${subject}`, JSON.stringify(body) ?? "", options({}))).string());
      if (reply.error?.code !== 503) return reply; // otherwise the leadership is still moving
    }
  }
  /** @type {Cluster} */
  const cluster = {
    ...session, call,
    visit: (hash) => page.goto(`${home}#/${hash}`),
    changeLeader: async () => assert.equal((await call("STREAM.LEADER.STEPDOWN.AGENCY")).error, undefined),
  };

  await redrives(t, cluster);
  await cancelAll(t, cluster);
  await labels(t, cluster);
  await findTenants(t, cluster);

  await t.test("a slash in a field is no shortcut", async () => {
    await cluster.visit("");
    await page.getByRole("searchbox").waitFor();
    await page.getByLabel("Find a job by ID").focus();
    await page.keyboard.type("tenant/42/welcome");
    assert.equal(await page.getByLabel("Find a job by ID").inputValue(), "tenant/42/welcome");
  });

  await t.test("a job with a mistyped task says that no worker knows it", async () => {
    await cluster.visit("queue?stream=AGENCY");
    await press(page, "Add job");
    await page.getByRole("dialog").getByLabel("Task").fill("sned");
    await confirm(page, "Add job", "Added job");
    await page.getByRole("status").getByRole("link").click();
    await sees(page.locator(".verdict"), "No worker knows its task");
    await cluster.changeLeader();
    await cluster.visit("queue?stream=AGENCY&state=delayed");
    await sees(page.locator(".messages"), "No worker knows its task");
  });

  await t.test("the page of a schedule is still there after a resume", async () => {
    await addQueue("CRON", "--schedules");
    await call("JOB.SCHEDULE.CRON", { name: "nightly", pattern: "@every 24h", subject: "cron.tick" });
    await call("JOB.SCHEDULE.CRON", { name: "nightly", action: "pause" });
    const seq = (await call("JOB.SEARCH.CRON", { state: "schedule" })).seqs?.[0];
    await cluster.visit(`job?stream=CRON&seq=${seq}`);
    await press(page, "Run, pause or resume it", "link");
    await press(page, "Resume nightly");
    await confirm(page, "Resume", "Resumed the schedule.");
    await cluster.changeLeader();
    await page.goBack();
    await sees(page.locator(".verdict"), /^Fires/);
    await sees(page.getByRole("heading", { level: 1 }), "nightly");
  });
  await session.close();
});
