// Repairs a queue after an outage. console_test.go starts three nodes that hide payloads from the read-only token and trust
// loopback as their proxy, whose headers the browser sends. OUTAGE is one node, and PIDS has the others by name.
import assert from "node:assert/strict";
import { test } from "node:test";
import { setTimeout as sleep } from "node:timers/promises";

import { chromium } from "playwright-core";

import { hiddenPayloads } from "./hidden.mjs";
import { confirm, env, inspect, markup, open, options, press, sees, times } from "./page.mjs";

/** @typedef {Awaited<ReturnType<typeof open>>} Session */

/** This many jobs are retrying, and as many are ready. */
const half = process.env.SOAK ? 50_000 : 30;
const count = half.toLocaleString("en");

/** @param {Session} session */
async function fill({ nc, js, addQueue }) {
  await addQueue("ORDERS", "--ack-wait", "1h");
  await times(2 * half, (i) =>
    js.publish("orders.charge", JSON.stringify({ order: i + 1, note: i === 2 * half - 1 ? `Müller ${markup}` : "" }), options({})));
  await times(half, async () => {
    const job = await nc.request("$JS.API.CONSUMER.MSG.NEXT.ORDERS.workers", "1", { noMux: true, timeout: 30_000 });
    await nc.request(job.reply ?? "", "-NAK Error: HTTP 503\n    at charge (pay.js:7:3)", options({ "Holdfast-Retry-After": "1h" }));
  });
}

/**
 * Offers 100 jobs a second to another queue of the same group. The result reports their pace since its previous call.
 * @param {import("node:test").TestContext} t
 * @param {Session} session
 */
async function startNeighbour(t, { nc, js, addQueue }) {
  await addQueue("MAIL");
  /** @type {number[]} */
  const waits = [];
  let since = performance.now();
  await (await js.consumers.get("MAIL", "workers")).consume({
    callback(job) {
      waits.push(performance.now() - Number(job.string()));
      job.ack();
    },
  });
  let due = performance.now();
  setInterval(() => {
    for (; due < performance.now() && !nc.isClosed(); due += 10) nc.publish("mail.send", String(performance.now()));
  }, 10).unref();
  await sleep(3000);
  return (/** @type {string} */ phase) => {
    const [sorted, seconds] = [waits.splice(0).sort((a, b) => a - b), (performance.now() - since) / 1000];
    const [median, p99] = [0.5, 0.99].map((share) => sorted[Math.floor(sorted.length * share)]?.toFixed(1));
    t.diagnostic(`${phase}: ${seconds.toFixed(1)} s; the neighbour ran ${Math.round(sorted.length / seconds)} jobs/s, median ${median} ms, p99 ${p99} ms`);
    since = performance.now();
  };
}

/**
 * Returns the process of the queue's leader, once that is not the node of the console.
 * @param {Session} session
 */
async function otherLeader({ nc }) {
  for (const pids = JSON.parse(env("PIDS")); ; await sleep(50)) {
    const info = JSON.parse((await nc.request("$JS.API.STREAM.INFO.ORDERS", "", options({}))).string());
    if (info.error?.code === 503) continue; // the leadership is still moving
    const pid = pids[info.cluster.leader];
    if (pid) return Number(pid);
    await nc.request("$JS.API.STREAM.LEADER.STEPDOWN.ORDERS", "", options({}));
  }
}

test("the console after an outage", async (t) => {
  const browser = await chromium.launch({ executablePath: env("CHROMIUM") });
  t.after(() => browser.close());
  /** @type {(token: string, user: string) => Promise<Session>} */
  const signIn = (token, user) => open(t, browser, "OUTAGE", { Authorization: `Bearer ${env(token)}`, "X-Forwarded-User": user });
  const [session, second] = [await signIn("TOKEN", "on-call@example.com"), await signIn("TOKEN", "colleague@example.com")];
  const { page, nc } = session;
  for (const tab of [page, second.page]) tab.setDefaultTimeout(90_000);
  const queue = `${page.url()}#/queue?stream=ORDERS`;
  /** @type {(verb: string, body: object) => Promise<Record<string, unknown>>} */
  async function call(verb, body) {
    for (; ; await sleep(50)) {
      const reply = JSON.parse((await nc.request(`$JS.API.JOB.${verb}.ORDERS`, JSON.stringify(body), options({}))).string());
      if (reply.error?.code !== 503) return reply; // otherwise the survivors are still sharing out the leaderships
    }
  }
  /** @type {(tab: typeof page, text: string, where: string) => Promise<void>} */
  async function findLastJob(tab, text, where) {
    await tab.getByLabel("Text in arguments or errors").fill(text);
    await press(tab, "Find");
    await sees(tab.getByLabel(where), `#${2 * half}`);
    await tab.locator(".searching").first().waitFor({ state: "detached" });
    assert.equal(await tab.getByRole("listitem").count(), 1);
  }

  await t.test("a token without payloads", async () => hiddenPayloads(session, await signIn("READ_ONLY_TOKEN", "support@example.com")));

  await fill(session);
  await page.goto(queue);
  await second.page.goto(queue);
  const report = process.env.SOAK ? await startNeighbour(t, session) : () => {};
  report("idle");

  await t.test("a job is found by its arguments", async () => {
    await findLastJob(page, `MÜLLER ${markup}`, "In the queue");
    report("search");
    await press(page, "Cancel all");
    await page.getByLabel("1 job with the text only in the arguments").check();
    await sees(page.getByRole("dialog"), "Cancel 1 job");
    await inspect(page, "search");
  });

  await t.test("a schedule shows its skips, and is paused, run and resumed", async () => {
    await session.addQueue("CRON", "--schedules");
    await nc.request("$JS.API.JOB.SCHEDULE.CRON", '{"name":"tick","pattern":"@every 1s","subject":"cron.tick"}', options({}));
    await page.goto(`${queue.replace("ORDERS", "CRON")}&tab=schedules`);
    await sees(page, "job 2 had not finished");
    await press(page, "Pause tick");
    await confirm(page, "Pause", "Paused the schedule.");
    await sees(page.getByRole("table", { name: "Schedules" }), "Resume");
    await inspect(page, "schedule-skips");
    await press(page, "Run now tick");
    await press(page.getByRole("dialog"), "Run now");
    await sees(page.getByRole("dialog"), "Its job 2 has not finished");
    await nc.request("$JS.API.JOB.CANCEL.CRON", '{"seq":2}', options({}));
    await confirm(page, "Run now", "is due.");
    await press(page, "Resume tick");
    await confirm(page, "Resume", "Resumed the schedule.");
  });

  await t.test("all retrying jobs run, and a search ends, although the leader dies", async () => {
    const leader = await otherLeader(session);
    await page.goto(`${queue}&state=retrying`);
    await sees(page, /^Error: HTTP 503$/);
    await press(page, "Run all now");
    await sees(page.getByRole("dialog"), `Run ${count} retrying jobs`);
    /** @type {Promise<void> | undefined} */
    let search;
    let requests = 0;
    await page.route("**/api/matches", async (route) => {
      if (++requests !== Math.ceil(half * 0.95 / 1000)) return route.continue();
      report("run all");
      await inspect(page, "run-all");
      const searching = second.page.waitForRequest(/api\/jobs.*text=/);
      search = findLastJob(second.page, `"order":${2 * half},`, "In the queue");
      await searching;
      await route.continue();
      process.kill(leader, "SIGKILL");
    });
    report("browsing");
    await confirm(page, `Run ${count} retrying jobs`, "jobs due.");
    await (search ?? assert.fail("the leader is alive"));
    await page.reload();
    await sees(page, "No retrying jobs");
    assert.deepEqual((await call("LIST", { view: "counts" })).counts, { ready: 2 * half });
    report("leader change");
  });

  await t.test("only the jobs that match are cancelled, and the history is searched", async () => {
    await call("CANCEL", { seq: 2 * half });
    await page.goto(`${queue}&state=ready&text=http+503`);
    await press(page, "Cancel all");
    await confirm(page, `Cancel ${count} ready jobs`, "Cancelled");
    report("cancel all");
    assert.deepEqual((await call("LIST", { view: "counts" })).counts, { ready: half - 1 });
    await page.goto(queue);
    await page.reload();
    await findLastJob(page, "müller", "In the history");
    report("search with history");
  });

  await t.test("a time that passes on an open page is not shown as still to come", async () => {
    await call("RUN", { seq: half + 1, delay: "1h" });
    await second.page.goto(`${queue}&state=delayed`);
    await sees(second.page, "Due in");
    await second.page.clock.setFixedTime(Date.now() + 2 * 3600_000);
    await second.page.getByLabel("Select the page").first().click();
    await sees(second.page, /Became due .* ago/);
  });
  await second.close();
  await session.close();
});
